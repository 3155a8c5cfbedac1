//! Starts and stops the stream of a call whose callee is a WebSocket service.
//!
//! Nothing about a stream is replicated: its name, IDs and parameters follow from the CDR state of its leg, so a node
//! that takes the call over starts the same stream again.

use crate::context::Env;
use crate::core::Core;
use crate::core::event::Event;
use crate::effect::{Effect, MediaSide, StreamRequest, StreamStart};
use crate::input::StreamEnd;
use crate::records::answered::Connected;
use schema::Trunk;
use transcoder::Digit;

/// Starts or stops the stream as the state of the call requires. `call` is `None` unless the call is established.
pub(crate) fn update(core: &mut Core, call: Option<&Connected>) {
    if core.media.services.is_none() {
        return;
    }
    let call = call.filter(|_| !core.onward.as_ref().is_some_and(|onward| onward.is_under_way()));
    let of_side = |side: MediaSide| {
        let callee = call?.callee_of(side)?;
        Some((side, callee, callee.trunk.strip_prefix(Trunk::STREAM)?))
    };
    let wanted = of_side(MediaSide::B).or_else(|| of_side(MediaSide::A));
    let is_new = core.media.set_stream(&mut core.out, wanted.map(|(side, callee, _)| (side, callee.attempt)));
    if let Some((side, callee, name)) = wanted.filter(|_| is_new) {
        let is_withheld = core.caller.as_ref().is_none_or(|caller| caller.hidden);
        core.out.push_back(Effect::Stream(Box::new(StreamRequest::Start(StreamStart {
            name: name.into(),
            attempt: callee.attempt,
            party: side.other(),
            account: callee.account.clone(),
            caller: if is_withheld { "anonymous".into() } else { callee.caller_out.clone() },
            called: callee.called_out.clone(),
        }))));
    }
}

/// Handles the end of the stream of `attempt`, unless the call has stopped that stream itself.
pub(crate) fn on_end(core: &mut Core, env: &Env<'_>, attempt: u32, end: StreamEnd) -> Option<Event> {
    core.media.stream().filter(|(_, running)| *running == attempt)?;
    let reason = match end {
        StreamEnd::Finished => "stream ended",
        StreamEnd::Deleted => "stream deleted",
        StreamEnd::Unreachable(fallback) if let Some(mut onward) = core.onward.take() => {
            onward.send(core, env, fallback);
            core.onward = Some(onward);
            return None;
        }
        StreamEnd::Unreachable(_) | StreamEnd::Lost => "stream unreachable",
    };
    Some(Event::Hangup { reason })
}

/// Passes a digit for the party on `to` to its stream. Returns `false` if that party is not a stream.
pub(crate) fn send_digit(core: &mut Core, to: MediaSide, digit: Digit) -> bool {
    let key = digit.key().filter(|_| core.media.stream().is_some_and(|(side, _)| side == to));
    core.out.extend(key.map(|key| Effect::Stream(Box::new(StreamRequest::Digit(key)))));
    key.is_some()
}
