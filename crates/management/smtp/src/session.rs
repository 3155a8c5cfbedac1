//! The commands and replies of one SMTP connection (RFC 5321).

use crate::Error;
use base64::prelude::{BASE64_STANDARD, Engine as _};
use smtp_proto::response::parser::ResponseReceiver;
use tokio::io::{AsyncRead, AsyncReadExt as _, AsyncWrite, AsyncWriteExt as _};

/// A connection with or without TLS.
pub(crate) trait Stream: AsyncRead + AsyncWrite + Unpin + Send {}

impl<T: AsyncRead + AsyncWrite + Unpin + Send> Stream for T {}

/// Nothing is buffered between replies, so no plain text carries over into TLS (RFC 3207 §4.2).
pub(crate) struct Session(Box<dyn Stream>);

impl Session {
    pub(crate) fn new(stream: Box<dyn Stream>) -> Self {
        Self(stream)
    }

    pub(crate) fn into_stream(self) -> Box<dyn Stream> {
        self.0
    }

    /// Reads the text of a reply whose code starts with the digit `class`. An error names `step`.
    pub(crate) async fn reply(&mut self, step: &'static str, class: u16) -> Result<String, Error> {
        let (mut parser, mut buffer) = (ResponseReceiver::default(), [0; 512]);
        loop {
            let length = self.0.read(&mut buffer).await?;
            if length == 0 {
                return Err(Error::Closed);
            }
            match parser.parse(&mut buffer[..length].iter()) {
                Ok(reply) if reply.code / 100 == class => return Ok(reply.message),
                Ok(reply) => return Err(Error::Reply { step, code: reply.code, text: reply.message }),
                Err(smtp_proto::Error::NeedsMoreData { .. }) => {}
                Err(_) => return Err(Error::NotSmtp),
            }
        }
    }

    /// Sends a line and reads its [reply](Self::reply). An error never quotes the line, which may hold a password.
    pub(crate) async fn command(&mut self, step: &'static str, line: &str, class: u16) -> Result<String, Error> {
        self.0.write_all(format!("{line}\r\n").as_bytes()).await?;
        self.0.flush().await?;
        self.reply(step, class).await
    }

    /// Logs in with PLAIN (RFC 4616) or else LOGIN, according to the `extensions` in the reply to EHLO (RFC 4954).
    pub(crate) async fn authenticate(&mut self, extensions: &str, username: &str, password: &str) -> Result<(), Error> {
        let extensions = extensions.to_ascii_uppercase();
        let offered = extensions.lines().find_map(|line| line.strip_prefix("AUTH ")).unwrap_or_default();
        let offers = |mechanism: &str| offered.split_whitespace().any(|word| word == mechanism);
        let secret = if offers("PLAIN") {
            self.command("AUTH", "AUTH PLAIN", 3).await?;
            format!("\0{username}\0{password}")
        } else if offers("LOGIN") {
            self.command("AUTH", "AUTH LOGIN", 3).await?;
            self.command("AUTH", &BASE64_STANDARD.encode(username), 3).await?;
            password.to_owned()
        } else {
            return Err(Error::NoMechanism);
        };
        self.command("AUTH", &BASE64_STANDARD.encode(secret), 2).await.map(drop)
    }

    /// Names the recipient, and transfers the message.
    pub(crate) async fn deliver(&mut self, to: &str, message: &[u8]) -> Result<(), Error> {
        self.command("RCPT TO", &format!("RCPT TO:<{to}>"), 2).await?;
        self.command("DATA", "DATA", 3).await?;
        self.0.write_all(&dot_stuffed(message)).await?;
        self.command("the message", ".", 2).await.map(drop)
    }
}

/// Doubles a dot at the start of a line (RFC 5321 §4.5.2), and leaves CR and LF only as line ends (§2.3.8).
fn dot_stuffed(message: &[u8]) -> Vec<u8> {
    let mut stuffed = Vec::with_capacity(message.len() + 2);
    for line in message.split_inclusive(|byte| *byte == b'\n') {
        let mut content = line.iter().filter(|byte| !matches!(byte, b'\r' | b'\n')).peekable();
        if content.peek() == Some(&&b'.') {
            stuffed.push(b'.');
        }
        stuffed.extend(content.chain(b"\r\n"));
    }
    stuffed
}

#[cfg(test)]
mod tests {
    #[test]
    fn no_line_of_a_message_ends_the_transfer() {
        assert_eq!(super::dot_stuffed(b".a\r\n.\n\r.\r\n\r\nb."), b"..a\r\n..\r\n..\r\n\r\nb.\r\n");
    }
}
