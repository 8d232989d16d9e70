//! A stand-in for a mail server.

use std::io::{self, BufRead as _, BufReader, Write as _};
use std::net::TcpStream;

/// Accepts mails on one SMTP connection and passes each body to `accept` before it confirms the mail.
///
/// # Errors
///
/// Fails if the client disconnects before a reply.
pub fn receive_mail(mut stream: &TcpStream, accept: impl Fn(String)) -> io::Result<()> {
    stream.write_all(b"220 ready\r\n")?;
    let mut lines = BufReader::new(stream).lines().map_while(Result::ok);
    while let Some(command) = lines.next() {
        if command == "DATA" {
            stream.write_all(b"354 go on\r\n")?;
            let mail = lines.by_ref().take_while(|line| line != ".");
            accept(mail.skip_while(|line| !line.is_empty()).collect());
        }
        stream.write_all(b"250 ok\r\n")?;
    }
    Ok(())
}
