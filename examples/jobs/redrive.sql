-- Gives every dead-lettered invoice job a fresh set of attempts.
UPDATE apalis.jobs
SET status = 'Pending', attempts = 0, run_at = now(), done_at = NULL
WHERE job_type = 'invoices'
  AND (status = 'Killed' OR (status = 'Failed' AND attempts >= max_attempts));
