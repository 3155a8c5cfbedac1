//! Passwords (Argon2id, RFC 9106) and one-time codes (TOTP, RFC 6238).

use crate::context::Cx;
use crate::session::find_login;
use access::logins::Login;
use api::Problem;
use argon2::Argon2;
use argon2::password_hash::{PasswordHasher as _, PasswordVerifier};
use control::logins::random_secret;
use primitives::clock::Wall;
use rand::rngs::StdRng;
use rand::{Rng as _, SeedableRng as _};
use std::time::Instant;
use tokio::sync::{Semaphore, SemaphorePermit};
use totp_rs::{Builder, Secret};

/// The fewest characters of a password.
pub(super) const MIN_PASSWORD_CHARS: usize = 12;

/// A hash takes 19 MB and most of a tenth of a second, so there is one at a time.
static PASSWORD_HASH_PERMIT: Semaphore = Semaphore::const_new(1);
/// Limits how many of the threads that render pages may wait for [`PASSWORD_HASH_PERMIT`].
static PASSWORD_HASH_WAITERS: Semaphore = Semaphore::const_new(6);
/// The same for the portal's own listener, whose clients must not take the places of staff.
static PORTAL_PASSWORD_HASH_WAITERS: Semaphore = Semaphore::const_new(4);

async fn turn(cx: &Cx) -> Result<[SemaphorePermit<'static>; 2], Problem> {
    let busy = || Problem::new(503, "too many people are signing in").hint("try again in a moment");
    let waiting = if cx.peer.is_portal { &PORTAL_PASSWORD_HASH_WAITERS } else { &PASSWORD_HASH_WAITERS };
    Ok([waiting.try_acquire().map_err(|_| busy())?, PASSWORD_HASH_PERMIT.acquire().await.map_err(|_| busy())?])
}

fn hash(password: &str) -> Result<String, Problem> {
    let hash = Argon2::default().hash_password_with_salt(password.as_bytes(), &random_secret().as_bytes()[..32]);
    hash.map(|hash| hash.to_string())
        .map_err(|error| Problem::new(500, format!("failed to hash the password: {error}")))
}

/// The hash of the form's `new_password`.
pub(super) async fn new_password(cx: &Cx) -> Result<String, Problem> {
    let password = cx.raw("new_password").unwrap_or_default();
    if password.chars().count() < MIN_PASSWORD_CHARS {
        let hint = format!("use at least {MIN_PASSWORD_CHARS} characters");
        return Err(Problem::new(422, "the password is too short").field("new_password").hint(hint));
    }
    if cx.raw("repeated") != Some(password) {
        return Err(Problem::new(422, "the two passwords differ").field("repeated").hint("type them again"));
    }
    let _turn = turn(cx).await?;
    hash(password)
}

/// Checks the form's `password`, and with `needs_code` also its `code` if the login has a second factor. Returns the
/// login and the code's time step. Neither the error nor its delay shows whether the login exists.
pub(super) async fn verify(cx: &Cx, name: &str, needs_code: bool) -> Result<(Login, Option<u64>), Problem> {
    let (address, password) = (cx.peer.address, cx.raw("password").unwrap_or_default());
    let throttle = if cx.peer.is_portal { &cx.app.portal_throttle } else { &cx.app.throttle };
    let wait = || throttle.lock().wait(name, address, Instant::now());
    let check_throttle = || match wait().as_millis().div_ceil(1000) {
        0 => Ok(()),
        seconds => Err(Problem::new(429, "too many failed attempts").hint(format!("try again in {seconds} s"))),
    };
    check_throttle()?;
    let turn = turn(cx).await?;
    // Other attempts may have failed while this one was waiting.
    check_throttle()?;
    let login = find_login(&cx.app, cx.peer, name);
    let is_right = match login.as_ref().and_then(|login| login.password.as_deref()) {
        Some(stored) => {
            PasswordVerifier::<str>::verify_password(&Argon2::default(), password.as_bytes(), stored).is_ok()
        }
        None => hash(password).map(|_| false)?,
    };
    let totp = login.as_ref().and_then(|login| login.totp.as_ref()).filter(|_| needs_code);
    let step = totp.map(|totp| {
        step_of(&totp.secret, cx.value("code").unwrap_or_default(), api::now()).filter(|step| *step > totp.last_step)
    });
    let exists = login.is_some();
    if let Some(login) = login.filter(|_| is_right && step != Some(None)) {
        return Ok((login, step.flatten()));
    }
    throttle.lock().count_failure(name, address, Instant::now());
    drop(turn);
    // An unknown name may be a password that was typed into the wrong field.
    tracing::warn!(login = if exists { name } else { "(unknown)" }, %address, "console: rejected a password or code");
    if exists && !wait().is_zero() {
        let auditor = cx.auditor_as(name);
        tokio::spawn(async move { auditor.record("Too many failed attempts to sign in").await });
    }
    Err(match needs_code {
        true => Problem::new(403, "the name, password or code is wrong").hint("each code works only once"),
        false => Problem::new(403, "the current password is wrong").field("password"),
    })
}

/// A new TOTP secret of 160 bits (RFC 4226 §4), in base 32.
pub(super) fn new_totp_secret() -> String {
    Secret::from(StdRng::from_os_rng().random::<[u8; 20]>()).to_base32()
}

/// The time step of a code, if that is the current one or next to it.
pub(super) fn step_of(secret: &str, code: &str, now: Wall) -> Option<u64> {
    let totp = Builder::new().with_secret(Secret::try_from_base32(secret).ok()?).build().ok()?;
    totp.check(&code.replace(' ', ""), now.0 / 1000)
}

#[cfg(test)]
mod tests {
    use super::*;

    /// The SHA-1 secret of RFC 6238 Appendix B.
    const SECRET: &str = "GEZDGNBVGY3TQOJQGEZDGNBVGY3TQOJQ";

    #[test]
    fn code_of_the_rfc_is_accepted_only_around_its_time() {
        let at = |seconds: u64| step_of(SECRET, "081 804", Wall(seconds * 1000));
        assert_eq!(at(1_111_111_109), Some(0x0235_23EC));
        assert_eq!(at(1_111_111_109 + 30), Some(0x0235_23EC));
        assert_eq!((at(1_111_111_109 + 60), step_of(SECRET, "", Wall(0))), (None, None));
    }
}
