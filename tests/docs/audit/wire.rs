//! Finds the SQL in the bytes that a client has sent to a server.
//!
//! Only the message that prepares a statement has its text, so the client's statement cache must be off.

/// A message is a type, a length that includes itself, and a payload.
pub(super) fn postgres_requests(mut bytes: &[u8]) -> Vec<String> {
    let mut requests = Vec::new();
    while let [kind, rest @ ..] = bytes {
        let length = u32::from_be_bytes(*rest.first_chunk().unwrap()) as usize;
        let mut strings = rest[4..length].split(|byte| *byte == 0);
        let sql = match kind {
            b'Q' => strings.next(),
            // The statement's name comes first.
            b'P' => strings.nth(1),
            _ => None,
        };
        requests.extend(sql.map(|sql| str::from_utf8(sql).unwrap().to_owned()));
        bytes = &rest[length..];
    }
    requests
}

/// A packet is a length of three bytes, a sequence number, and a payload that starts with the command.
pub(super) fn mysql_requests(mut bytes: &[u8]) -> Vec<String> {
    const QUERY: u8 = 0x03;
    const PREPARE: u8 = 0x16;
    let mut requests = Vec::new();
    while let [low, middle, high, _, rest @ ..] = bytes {
        let length = u32::from_le_bytes([*low, *middle, *high, 0]) as usize;
        if let [QUERY | PREPARE, sql @ ..] = &rest[..length] {
            requests.push(str::from_utf8(sql).unwrap().to_owned());
        }
        bytes = &rest[length..];
    }
    requests
}
