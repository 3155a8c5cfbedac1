//! Asks the provider's service what it would decide for a call that is being explained.

use crate::ControlPlane;
use api::Problem;
use call::decision::{self, UndecidedCall};
use call::record::AcceptedDecision;
use lookup::Outcome;
use schema::LookupFallback;

/// What the lookups would do to a call.
#[derive(Default)]
pub(super) struct ExplainedDecision {
    /// One sentence for each lookup that was asked.
    pub(super) steps: Vec<String>,
    /// The SIP status code and the CDR's reason, if the call is rejected.
    pub(super) rejection: Option<(u16, &'static str)>,
    pub(super) accepted: Option<AcceptedDecision>,
}

/// Asks the lookups that apply, until one has decided. `headers` are those of the caller's INVITE.
pub(super) async fn ask_lookups(
    control: &dyn ControlPlane,
    call: UndecidedCall<'_>,
    headers: &[(&str, &str)],
) -> Result<ExplainedDecision, Problem> {
    let mut explained = ExplainedDecision::default();
    let rows: Vec<_> = call.list_lookups().collect();
    for row in rows {
        let mut add_step = |text: String| explained.steps.push(format!("lookup {}: {text}", row.name));
        let failure = match control.query_lookup(call.build_request(row, None, headers)).await? {
            Outcome::Failed(failure) => failure,
            Outcome::Answered(answer) | Outcome::Cached(answer) => {
                let Some(reply) = answer.decision else {
                    add_step("it has no decision for the call".to_owned());
                    continue;
                };
                if let Some(code) = reply.reject {
                    add_step(format!("it rejects the call with {code}"));
                    explained.rejection = Some((code, "rejected by a lookup"));
                    break;
                }
                match call.validate_lookup_decision(row, &reply) {
                    Ok(accepted) => {
                        add_step(format!("it decides: {}", decision::describe_decision(&accepted)));
                        explained.accepted = Some(accepted);
                        break;
                    }
                    Err(failure) => failure,
                }
            }
        };
        add_step(format!("failed, {failure}"));
        if row.on_failure == LookupFallback::Reject {
            explained.rejection = Some((503, "lookup failed"));
            break;
        }
    }
    Ok(explained)
}
