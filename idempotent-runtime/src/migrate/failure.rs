//! Decides whether a start goes on after it could not read or write the records, and says so.

use std::io;
use std::time::Duration;

use tokio::time::timeout;

use super::records::TIMEOUT;
use crate::classify::transient::is_transient;
use crate::database::Database;
use crate::store::guard::ConnectionGuard;
use crate::store::schema::tables::not_migrated;

/// This is shorter than the limit of any reply, so that the error can name the table.
const REQUIRED_READ_TIMEOUT: Duration = Duration::from_secs(50);

const UNREADABLE: &str = "no handler was checked, because `migrate` cannot read the handlers' names";
const RIGHTS: &str = "give the account the rights under \"Accounts\" in `idempotent_runtime::guide::deploying`";

/// What a start does with the records.
#[derive(Clone, Copy)]
pub(super) enum Step {
    /// The first read in a program with a default name. Nothing else would notice a rename, so the start fails with it.
    RequiredRead,
    /// The first read in any other program.
    Read,
    /// Everything after the first check. A service must still start on a standby, or with an account that cannot write.
    Record,
}

impl Step {
    fn limit(self) -> Duration {
        match self {
            Self::RequiredRead => REQUIRED_READ_TIMEOUT,
            Self::Read | Self::Record => TIMEOUT,
        }
    }
}

/// Why the handlers were not checked and recorded.
pub(super) enum Failure {
    Refused(sqlx::Error),
    /// A locked table and a silent connection look the same.
    TimedOut(Step),
    Error(Step, sqlx::Error),
}

pub(super) async fn within_limit<T>(step: Step, work: impl Future<Output = sqlx::Result<T>>) -> Result<T, Failure> {
    let result = timeout(step.limit(), work).await.map_err(|_| Failure::TimedOut(step))?;
    result.map_err(|error| Failure::Error(step, error))
}

impl Failure {
    /// Fails for a refusal, a lost connection or a required read, and otherwise logs a warning. Releases the connection.
    pub(super) async fn report<DB: Database>(self, mut guard: ConnectionGuard<DB>) -> sqlx::Result<()> {
        let is_timeout = matches!(self, Self::TimedOut(_));
        let (step, error) = match self {
            Self::Refused(refusal) => return guard.finish(Err(refusal)).await,
            Self::TimedOut(step) => {
                // The statement may still be waiting, so the cleanup runs in the background.
                drop(guard);
                (step, format!("no reply within {:?}", step.limit()))
            }
            Self::Error(Step::RequiredRead, error) if is_transient(&error) => return guard.finish(Err(error)).await,
            Self::Error(_, error) if guard.is_dead(&error).await => return guard.finish(Err(error)).await,
            Self::Error(step, error) => {
                guard.clean_up().await;
                (step, error.to_string())
            }
        };
        match step {
            Step::RequiredRead if is_timeout => {
                let text =
                    format!("{UNREADABLE}: {error}. Start again once `processed_messages_positions` is not locked");
                return Err(io::Error::new(io::ErrorKind::TimedOut, text).into());
            }
            Step::RequiredRead => {
                return Err(not_migrated(format!("{UNREADABLE}: {error}. If it is denied, {RIGHTS}")));
            }
            Step::Read => tracing::warn!(
                %error,
                "{UNREADABLE}. This start may run old messages again. If `processed_messages_positions` is locked, \
                 restart once it is free. Otherwise {RIGHTS}"
            ),
            Step::Record => tracing::warn!(
                %error,
                "cannot record the handlers' names. This start was checked, but a later rename or edit can go unnoticed. \
                 A locked table causes that, and a standby or a read-only account records nothing. Otherwise {RIGHTS}"
            ),
        }
        Ok(())
    }
}
