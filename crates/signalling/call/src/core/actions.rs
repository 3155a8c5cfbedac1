//! The checkpointed queue of the actions that the API has requested ([`crate::steps::action`]).

use crate::core::CommonState;
use crate::effect::{Effect, MediaSide, SIDES};
use crate::input::ANNOUNCEMENT_PSEUDO_FLOW;
use crate::stored::StoredActions;
use primitives::clock::Instant;
use prost::Message as _;
use proto::{ActionKind, ActionState, CallAction};

/// The most actions that a call keeps. Finished ones make room for new ones.
pub const MAX_QUEUED_API_ACTIONS: usize = 16;
/// The most actions over a call's whole duration. Each transfer adds CDR rows.
const MAX_TOTAL_API_ACTIONS: u32 = 1000;

/// The actions of a call, the oldest first. They run one at a time.
#[derive(Clone, Debug, Default)]
pub(crate) struct ApiActionQueue {
    pub(crate) all: Vec<CallAction>,
    /// The ID of the last result that this node has reported. A node that takes over reports them again, because the
    /// events of a failed node may be lost.
    reported: u32,
    /// When the wait for a digit, for another call or for a further action ends. It starts again after a takeover.
    pub(crate) until: Option<Instant>,
}

fn is_over(action: &CallAction) -> bool {
    matches!(action.state(), ActionState::Done | ActionState::Failed)
}

impl ApiActionQueue {
    /// Why no further action can be added.
    pub(crate) fn refusal_reason(&self) -> Option<&'static str> {
        if self.all.last()?.id >= MAX_TOTAL_API_ACTIONS {
            return Some("it has had 1,000 actions");
        }
        (self.all.len() >= MAX_QUEUED_API_ACTIONS && !is_over(&self.all[0])).then_some("it has 16 unfinished actions")
    }

    /// Queues an action; `false` if there is a [`Self::refusal_reason`].
    pub(crate) fn add_action(&mut self, action: CallAction) -> bool {
        if self.refusal_reason().is_some() {
            return false;
        }
        let id = self.all.last().map_or(1, |last| last.id + 1);
        self.all.push(CallAction { id, ..action });
        self.all.drain(..self.all.len().saturating_sub(MAX_QUEUED_API_ACTIONS));
        true
    }

    /// The action that is running, or is the next to start.
    pub(crate) fn pending_action(&mut self) -> Option<&mut CallAction> {
        self.all.iter_mut().find(|action| !is_over(action))
    }

    pub(crate) fn to_stored(&self) -> Box<StoredActions> {
        Box::new(StoredActions { all: self.all.iter().map(CallAction::encode_to_vec).collect() })
    }

    pub(crate) fn from_stored(stored: &StoredActions) -> Box<Self> {
        let all = stored.all.iter().filter_map(|bytes| CallAction::decode(&bytes[..]).ok()).collect();
        Box::new(Self { all, ..Self::default() })
    }
}

impl CommonState {
    /// Whether the API has placed the call, and no party has taken the caller's side yet.
    pub(crate) fn is_placed_by_api(&self) -> bool {
        self.caller.as_ref().is_some_and(|caller| caller.flow == ANNOUNCEMENT_PSEUDO_FLOW)
            && self.leg(MediaSide::A).is_none_or(|leg| leg.attempt == 0)
    }

    /// The running action, with the side in whose place the switch acts.
    pub(crate) fn running_action(&self) -> Option<(MediaSide, &CallAction)> {
        let action = self.actions.as_ref()?.all.iter().find(|action| !is_over(action))?;
        (action.state() != ActionState::Queued).then(|| (SIDES[usize::from(action.is_for_caller())], action))
    }

    /// Whether transfer is that of an action.
    pub(crate) fn is_transfer_by_api_action(&self) -> bool {
        self.running_action().is_some_and(|(_, action)| action.kind() == ActionKind::Transfer)
    }

    /// The action that waits to be admitted to another call.
    pub(crate) fn pending_join_action(&self) -> Option<&CallAction> {
        Some(self.running_action()?.1).filter(|action| matches!(action.kind(), ActionKind::Join | ActionKind::Listen))
    }

    /// Gives the pending action its result. A failure has a SIP status, or 0, and a reason.
    pub(crate) fn set_api_action_result(&mut self, result: Result<(), (u16, &str)>) -> Option<()> {
        let actions = self.actions.as_mut()?;
        let action = actions.pending_action()?;
        let (code, reason) = result.err().unwrap_or_default();
        action.set_state(if result.is_ok() { ActionState::Done } else { ActionState::Failed });
        action.sip_code = code.into();
        action.reason = reason.to_owned();
        actions.until = None;
        Some(())
    }

    /// Reports the new results.
    pub(crate) fn report_api_action_results(&mut self) {
        let Some(ApiActionQueue { all, reported, .. }) = self.actions.as_deref_mut() else { return };
        for action in all.iter().take_while(|action| is_over(action)) {
            if action.id > *reported {
                *reported = action.id;
                self.effects.push_back(Effect::ActionEnded(Box::new(action.clone())));
            }
        }
    }

    /// Fails the unfinished actions of a call that has ended.
    pub(crate) fn fail_unfinished_api_actions(&mut self) {
        while self.set_api_action_result(Err((0, "call ended"))).is_some() {}
        self.report_api_action_results();
        self.actions.iter_mut().for_each(|actions| actions.until = None);
    }
}
