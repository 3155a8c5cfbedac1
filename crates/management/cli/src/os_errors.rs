//! Actionable messages for operating system errors.

use std::io::{Error, ErrorKind};

/// Explains an OS error with a hint. Other errors keep their own message.
pub(crate) fn why(error: &Error) -> String {
    let text = error.to_string();
    if error.raw_os_error().is_none() {
        return text;
    }
    let is = |kind| error.kind() == kind;
    let known = match () {
        () if is(ErrorKind::NotFound) => "there is no such file or directory; correct the name",
        () if is(ErrorKind::PermissionDenied) => "permission denied; run as another user, or grant this user access",
        () if is(ErrorKind::IsADirectory) => "it is a directory; name a file in it",
        () if is(ErrorKind::NotADirectory) => "a part of the path is a file; correct it",
        () if is(ErrorKind::AddrInUse) => "another program listens there; stop it, or write another port",
        () if is(ErrorKind::AddrNotAvailable) => "this machine has no such address; write one that `ip address` shows",
        // Omit the redundant error number.
        () => text.split(" (os error").next().unwrap_or(&text),
    };
    known.to_owned()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn os_errors_are_reported_without_errno() {
        let message = |code: i32| why(&Error::from_raw_os_error(code));
        assert!(message(libc::EADDRINUSE).contains("write another port"));
        assert!(message(libc::ENOENT).contains("correct the name"));
        assert_eq!(message(libc::ENOSPC), "No space left on device");
        assert_eq!(why(&Error::other("no room (os error 3)")), "no room (os error 3)");
    }
}
