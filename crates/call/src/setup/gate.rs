//! The call's entry to the outbound gate. Every leg is normalised (`trunk::translate`), then screened, authorised and
//! assigned a payer (`routing`), and finally has credit reserved when its attempt begins (`attempts.rs`).

use crate::context::Env;
use crate::core::caller::Caller;
use crate::identity::numbers;
use routing::{Origin, Plan, Query, Refusal};

/// Plans the call that `caller` dialled or asked for by REFER.
pub(crate) fn plan(env: &Env<'_>, caller: &Caller, seed: u64) -> Result<Plan, Refusal> {
    let shown = caller.identity.asserted.as_deref().or(caller.identity.from.as_deref()).unwrap_or("");
    env.view.plan(&Query { caller: shown, ..query(env, numbers::origin(&caller.source), &caller.called, seed) })
}

/// A query for the normalised number `called`, without a caller ID.
pub(crate) fn query<'a>(env: &'a Env<'_>, origin: Origin<'a>, called: &'a str, seed: u64) -> Query<'a> {
    Query { origin, called, caller: "", at: env.now.wall, seed, explain: false, quality: Some(&*env.settings.quality) }
}
