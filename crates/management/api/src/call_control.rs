//! Placing and controlling calls.

use proto::{ActionKind, ActionState};
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

/// A call to place. It is routed, limited and charged as if `from` had dialled it.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct NewCall {
    /// Whose call it is: `user:NAME` or `trunk:NAME`. That party does not ring.
    pub from: String,
    /// The number, extension or user name to call, as `from` would dial it.
    pub to: String,
    /// The caller ID, if `from` may present it. Defaults to its own.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub caller: Option<String>,
    /// What to do once the call is answered, in order.
    #[serde(default)]
    pub actions: Vec<NewCallAction>,
}

/// What an action does.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "lowercase")]
pub enum CallActionKind {
    /// Plays `announcement` to the party.
    #[default]
    Play,
    /// Collects the party's digits, during and after an optional `announcement`.
    Collect,
    /// Calls `to`, which replaces the party's peer when it answers.
    Transfer,
    /// Adds the party of a placed call to `call`.
    Join,
    /// Like `join`, but the party is not heard.
    Listen,
    /// Ends the call.
    Hangup,
}

/// One side of a call. After a transfer, the new party has the side of the one that it replaced.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "lowercase")]
pub enum CallParty {
    /// The side that placed the call.
    Caller,
    /// The side that answered it.
    Callee,
}

/// An action for a call. It starts when the call is answered and its earlier actions are over.
#[derive(Clone, PartialEq, Eq, Debug, Default, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct NewCallAction {
    /// What to do.
    pub action: CallActionKind,
    /// Who hears it or is transferred. Defaults to the only real party, or else to the peer of the account's own party.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub party: Option<CallParty>,
    /// For `play` and `collect`: the name of an announcement.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub announcement: Option<String>,
    /// For `collect`: the number of digits that completes it, from 1 to 32. Defaults to 1. `#` completes it earlier.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub max_digits: Option<u32>,
    /// For `collect`: the wait for each digit, from 1 to 60 seconds. Defaults to 5. For `transfer`: the wait for an
    /// answer, from 1 to 600 seconds. Without it, the target rings as for any other call.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub timeout_seconds: Option<u32>,
    /// For `transfer`: an E.164 number, `user:NAME`, or anything that the replaced party can dial.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub to: Option<String>,
    /// For `join` and `listen`: the ID of an answered call.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub call: Option<String>,
}

/// The progress of an action.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "lowercase")]
pub enum CallActionState {
    /// It waits for the answer or for an earlier action.
    Queued,
    /// It has started.
    Running,
    /// It has succeeded.
    Done,
    /// It has failed. The call continues with the next action.
    Failed,
}

/// An action of a call, and its result.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize, JsonSchema)]
pub struct CallAction {
    /// Its number within the call, from 1.
    pub id: u32,
    /// What it does.
    pub action: CallActionKind,
    /// Its progress.
    pub state: CallActionState,
    /// For `collect`: the digits so far, without `#`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub digits: Option<String>,
    /// Why it has failed.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub reason: Option<String>,
    /// The SIP status of a failed `transfer`, `join` or `listen`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub sip_code: Option<u32>,
}

impl From<&proto::CallAction> for CallAction {
    fn from(action: &proto::CallAction) -> Self {
        Self {
            id: action.id,
            action: match action.kind() {
                ActionKind::Play => CallActionKind::Play,
                ActionKind::Collect => CallActionKind::Collect,
                ActionKind::Transfer => CallActionKind::Transfer,
                ActionKind::Join => CallActionKind::Join,
                ActionKind::Listen => CallActionKind::Listen,
                ActionKind::Hangup => CallActionKind::Hangup,
            },
            state: match action.state() {
                ActionState::Queued => CallActionState::Queued,
                ActionState::Running | ActionState::Collecting => CallActionState::Running,
                ActionState::Done => CallActionState::Done,
                ActionState::Failed => CallActionState::Failed,
            },
            digits: (action.kind() == ActionKind::Collect).then(|| action.digits.clone()),
            reason: Some(action.reason.clone()).filter(|reason| !reason.is_empty()),
            sip_code: Some(action.sip_code).filter(|code| *code != 0),
        }
    }
}

/// The actions of a live call.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize, JsonSchema)]
pub struct CallActions {
    /// The call's ID.
    pub call_id: String,
    /// Its latest 16 actions, the oldest first. The one that a request has added is the last.
    pub actions: Vec<CallAction>,
    /// After a change: `false` if it is in effect, but no standby node has confirmed it, so a takeover could undo it.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub replicated: Option<bool>,
}
