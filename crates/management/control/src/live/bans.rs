//! Lists and lifts bans. Every node holds all of them, so no other node is queried.

use api::Problem;
use protection::auth::{Ban, BanSubject};
use switch::{Components, supervise};

pub(super) fn list(parts: &Components) -> Vec<api::Ban> {
    let now = supervise::now();
    let show = |ban: &Ban| api::Ban {
        subject: ban.subject.to_string(),
        reason: ban.reason.label().to_owned(),
        expires: api::show_time(now.after(ban.remaining).wall),
    };
    parts.auth.bans(now.mono).iter().map(show).collect()
}

pub(super) fn lift(parts: &Components, text: &str) -> Result<(), Problem> {
    let Some(subject) = BanSubject::parse(text) else {
        let problem = Problem::parameter("subject", format!("`{text}` is neither an address nor a user"));
        return Err(problem.hint("write an IP address, or `user:` and a name"));
    };
    if !parts.auth.lift(supervise::now().mono, subject.clone()) {
        return Err(Problem::new(404, format!("`{subject}` is not banned")).hint("`tandem bans` lists the bans"));
    }
    tracing::info!(%subject, "auth: an operator lifted the ban");
    Ok(())
}
