//! A mailbox as steps: the greeting and the message for a caller, and the menus for its owner. None of them dials.

use super::{IvrStep, IvrStepOutcome};
use crate::context::NodeContextWithTime;
use crate::core::CommonState;
use crate::core::attempt::CallAttempt;
use crate::core::party::PartyIdentity;
use crate::effect::voicemail::{VoicemailAction, VoicemailPin, VoicemailRecording, VoicemailReply, VoicemailRequest};
use crate::effect::{CheckpointKind, Effect, MediaSide};
use crate::media::MailboxSession;
use crate::stored::{MailboxPhase as Phase, StoredMailbox as Position};
use primitives::clock::Wall;
use schema::{Name, Trunk, Voicemail};
use transcoder::Digit;

/// The timeouts or wrong PINs in a row that end the call.
const MAX_VOICEMAIL_INPUT_ERRORS: u32 = 3;
/// The most characters of a caller ID that are kept.
const MAX_VOICEMAIL_CALLER_ID_CHARS: usize = 32;
/// The most keys that wait for a request.
const MAX_VOICEMAIL_TYPE_AHEAD_KEYS: usize = 16;
/// The seconds to press a key.
const VOICEMAIL_KEY_WAIT_SECONDS: usize = 5;

/// Whether the party on `side` is a mailbox.
pub(super) fn is_on(core: &CommonState, side: MediaSide) -> bool {
    core.trunk_at(side).is_some_and(|trunk| trunk.voicemail().is_some())
}

/// Moves to the start of the mailbox that has answered `attempt`, if one has.
pub(super) fn enter(core: &mut CommonState, attempt: &CallAttempt) {
    let Some((user, caller)) = attempt.plan.target.voicemail().zip(core.caller.as_deref()) else { return };
    // Only the digest password replaces the PIN. A caller ID can be forged, and a transfer changes the party.
    let is_owner = attempt.requester.is_none()
        && *attempt.plan.called == *Trunk::VOICEMAIL_NUMBER
        && caller.source.user_name().as_deref() == Some(user);
    let is_withheld = attempt.payer().unwrap_or(caller).hidden;
    let shown = attempt.caller_out.chars().filter(|sign| !is_withheld && !sign.is_control());
    let at = Position {
        user: user.to_owned(),
        is_owner,
        caller: shown.take(MAX_VOICEMAIL_CALLER_ID_CHARS).collect(),
        ..Position::default()
    };
    core.media.mailbox_mut(attempt.side()).at = at;
}

/// Restarts a mailbox for a party that has replaced its caller on `side`, and inherits neither access nor caller ID.
pub(crate) fn on_new_party(core: &mut CommonState, env: &NodeContextWithTime<'_>, side: MediaSide) {
    let Some(user) = core.trunk_at(side.other()).and_then(|trunk| trunk.voicemail()).map(str::to_owned) else { return };

    let owner = env.view.user(&user).and_then(|row| row.account.as_deref());
    let party = PartyIdentity::on(core, env, side);
    let number = party.shown_to(owner.unwrap_or_default()).unwrap_or_default();
    let caller = number.chars().filter(|sign| !sign.is_control()).take(MAX_VOICEMAIL_CALLER_ID_CHARS).collect();
    let session = core.media.mailbox_mut(side.other());
    (session.at, session.sound) = (Position { user, caller, ..Position::default() }, None);
    session.typed.clear();
    core.out.push_back(Effect::Checkpoint(CheckpointKind::SessionChanged));
    super::begin(core, env, side.other(), Ok(()));
}

/// The step at a position.
pub(super) fn step(MailboxSession { at, sound, .. }: &MailboxSession, side: MediaSide) -> IvrStep {
    let say = |words: &str| IvrStep::Collect(format!("say:{words}").into());
    let wait = ["pause"; VOICEMAIL_KEY_WAIT_SECONDS].join(" ");
    let ask = |action| IvrStep::Mailbox(at.request(side, action));
    let (id, received) = (at.id.clone(), Wall(at.received_ms));
    match at.phase() {
        _ if !at.notice.is_empty() => say(&at.notice),
        Phase::Opening => ask(VoicemailAction::Open),
        Phase::Full => say("mailbox-full pause pause"),
        Phase::Greeting if id.is_empty() => say("leave-message"),
        Phase::Greeting | Phase::Playing if sound.is_some() => {
            IvrStep::Collect(MailboxSession::LOADED_SOUND_PROMPT.into())
        }
        Phase::Greeting | Phase::Playing => ask(VoicemailAction::Load(id)),
        Phase::Recording => {
            let caller = if at.is_owner { String::new() } else { at.caller.clone() };
            ask(VoicemailAction::Record(VoicemailRecording {
                id,
                received,
                caller,
                is_greeting: at.is_owner,
                deletions: at.deletions,
            }))
        }
        Phase::Saving => ask(VoicemailAction::Save(id)),
        Phase::Pin if at.digits.is_empty() => say(&format!("enter-pin {wait}")),
        Phase::Pin => say(&wait),
        Phase::Verifying => ask(VoicemailAction::Verify(VoicemailPin(at.digits.clone()))),
        Phase::Menu if at.new_messages == 1 => say(&format!("you-have 1 new-message mailbox-menu {wait}")),
        Phase::Menu => say(&format!("you-have {} new-messages mailbox-menu {wait}", at.new_messages.min(999))),
        Phase::Finding => ask(VoicemailAction::Find { is_heard: at.plays_heard, after: (received, id) }),
        Phase::Options => say(&format!("message-menu {wait}")),
        Phase::Deleting => ask(VoicemailAction::Delete(id)),
        Phase::Goodbye => say("goodbye"),
    }
}

/// Handles the reply to a request, unless the call has moved on, and then the keys that have waited for it.
pub(crate) fn on_reply(
    core: &mut CommonState,
    env: &NodeContextWithTime<'_>,
    (request, reply): (VoicemailRequest, VoicemailReply),
) {
    if core.media.mailbox(request.side).is_none_or(|session| session.pending.as_ref() != Some(&request)) {
        return;
    }
    let session = core.media.mailbox_mut(request.side);
    // A recording stays pending until it is saved.
    session.pending.take_if(|it| !is_recording(it));
    let typed = std::mem::take(&mut session.typed);
    super::finish(core, env, request.side, IvrStepOutcome::Mailbox(reply));
    typed.into_iter().for_each(|digit| super::on_digit(core, env, request.side, digit));
}

/// Handles a digit during a request. `#` ends a recording, and otherwise a party may type ahead.
pub(super) fn on_early_digit(
    core: &mut CommonState,
    env: &NodeContextWithTime<'_>,
    request: &VoicemailRequest,
    digit: Digit,
) {
    if !is_recording(request) {
        let typed = &mut core.media.mailbox_mut(request.side).typed;
        typed.push(digit);
        typed.truncate(MAX_VOICEMAIL_TYPE_AHEAD_KEYS);
    } else if digit.key() == Some('#') {
        super::finish(core, env, request.side, IvrStepOutcome::Done);
    }
}

const fn is_recording(request: &VoicemailRequest) -> bool {
    matches!(request.action, VoicemailAction::Record(_))
}

/// What is played during a request. Recording starts before its tone, so that no first word is cut off.
pub(super) fn tone(request: &VoicemailRequest) -> Option<Name> {
    is_recording(request).then(|| "say:beep".into())
}

/// Moves to the position that follows a step's `outcome`. Fails with the reason for ending the call.
pub(super) fn next(
    core: &mut CommonState,
    env: &NodeContextWithTime<'_>,
    side: MediaSide,
    outcome: IvrStepOutcome,
) -> Result<(), &'static str> {
    let MailboxSession { at, sound, .. } = core.media.mailbox_mut(side);
    let (had_notice, has_played) = (!std::mem::take(&mut at.notice).is_empty(), sound.take().is_some());
    let key = if let IvrStepOutcome::Digit(key) = outcome { Some(key) } else { None };
    let before = at.phase();
    let phase = match (outcome, key) {
        (IvrStepOutcome::Mailbox(reply), _) => {
            *sound = if let VoicemailReply::Audio(audio) = &reply { Some(audio.clone()) } else { None };
            at.after_reply(reply)
        }
        _ if before == Phase::Goodbye && !had_notice => return Err("voicemail ended"),
        (_, Some(key)) => at.after_key(key),
        _ if had_notice => before,
        _ => at.after_prompt(),
    };
    at.set_phase(phase);
    if has_played && before == Phase::Playing && !at.plays_heard {
        core.out.push_back(Effect::Voicemail(at.request(side, VoicemailAction::Mark(at.id.clone()))));
    }
    if phase == Phase::Recording {
        at.received_ms = env.now.wall.0;
        at.id = format!("{}.{:x}{}", core.id, at.received_ms, side.index());
    }
    Ok(())
}

impl Position {
    fn request(&self, side: MediaSide, action: VoicemailAction) -> Box<VoicemailRequest> {
        Box::new(VoicemailRequest { side, user: self.user.clone(), since: self.since, action })
    }

    /// Speaks `words` before the phase `then`.
    fn say(&mut self, words: &str, then: Phase) -> Phase {
        words.clone_into(&mut self.notice);
        then
    }

    const fn retry(&mut self, phase: Phase) -> Phase {
        self.errors += 1;
        if self.errors < MAX_VOICEMAIL_INPUT_ERRORS { phase } else { Phase::Goodbye }
    }

    fn after_prompt(&mut self) -> Phase {
        match self.phase() {
            Phase::Greeting => Phase::Recording,
            Phase::Recording => Phase::Saving,
            Phase::Playing => Phase::Options,
            Phase::Pin if !self.digits.is_empty() => Phase::Verifying,
            phase @ (Phase::Pin | Phase::Menu | Phase::Options) => self.retry(phase),
            Phase::Full | Phase::Goodbye => Phase::Goodbye,
            phase @ (Phase::Opening | Phase::Saving | Phase::Verifying | Phase::Finding | Phase::Deleting) => phase,
        }
    }

    fn after_key(&mut self, key: char) -> Phase {
        if self.is_owner {
            self.errors = 0;
        }
        match (self.phase(), key) {
            (Phase::Greeting | Phase::Full, '*') => Phase::Pin,
            (Phase::Pin, '0'..='9') if self.digits.len() <= Voicemail::MAX_PIN_DIGITS => {
                self.digits.push(key);
                Phase::Pin
            }
            (Phase::Menu, '1' | '2') => {
                (self.plays_heard, self.received_ms) = (key == '2', 0);
                Phase::Finding
            }
            (Phase::Menu, '3') => self.say("record-greeting", Phase::Recording),
            (Phase::Playing | Phase::Options, '4') => Phase::Playing,
            (Phase::Playing | Phase::Options, '5') => {
                let digits: String =
                    self.caller.chars().filter(char::is_ascii_digit).flat_map(|it| [it, ' ']).collect();
                self.say(if digits.is_empty() { "no-number" } else { &digits }, Phase::Options)
            }
            (Phase::Playing | Phase::Options, '7') => Phase::Deleting,
            (Phase::Playing | Phase::Options, '9' | '#') => Phase::Finding,
            (Phase::Playing | Phase::Options, '*') => Phase::Opening,
            (Phase::Greeting | Phase::Full | Phase::Pin | Phase::Playing, _) => self.after_prompt(),
            (phase, _) => phase,
        }
    }

    fn after_reply(&mut self, reply: VoicemailReply) -> Phase {
        self.digits.clear();
        let home = if self.is_owner { Phase::Opening } else { Phase::Goodbye };
        match (self.phase(), reply) {
            (_, VoicemailReply::Opened { since, deletions, new_messages, is_full, greeting }) => {
                (self.since, self.deletions, self.new_messages) = (since, deletions, new_messages);
                self.id = greeting.unwrap_or_default();
                match (self.is_owner, is_full) {
                    (true, true) => self.say("mailbox-full", Phase::Menu),
                    (true, false) => Phase::Menu,
                    (false, true) => Phase::Full,
                    (false, false) => Phase::Greeting,
                }
            }
            (phase, VoicemailReply::Audio(_)) => phase,
            (_, VoicemailReply::Found(received, id, caller)) => {
                (self.received_ms, self.id, self.caller) = (received.0, id, caller);
                Phase::Playing
            }
            // The standard greeting replaces one that cannot be read.
            (Phase::Greeting, _) => {
                self.id.clear();
                Phase::Greeting
            }
            (Phase::Recording, VoicemailReply::Done) => Phase::Saving,
            (Phase::Recording, VoicemailReply::Nothing) => Phase::Full,
            (Phase::Saving, VoicemailReply::Done) => self.say("saved", home),
            (Phase::Saving, _) => home,
            (Phase::Verifying, VoicemailReply::Done) => {
                (self.is_owner, self.errors) = (true, 0);
                Phase::Opening
            }
            (Phase::Verifying, VoicemailReply::Nothing) => {
                let then = self.retry(Phase::Pin);
                self.say("wrong-pin", then)
            }
            (_, VoicemailReply::Locked) => self.say("mailbox-locked", Phase::Goodbye),
            (Phase::Finding, VoicemailReply::Nothing) => self.say("no-more", Phase::Opening),
            (Phase::Deleting, VoicemailReply::Done) => self.say("deleted", Phase::Finding),
            (Phase::Playing | Phase::Deleting, _) => self.say("unavailable", Phase::Options),
            _ => self.say("unavailable", Phase::Goodbye),
        }
    }
}
