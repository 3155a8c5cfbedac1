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
    core.trunk_on_side(side).is_some_and(|trunk| trunk.voicemail().is_some())
}

/// Moves to the start of the mailbox that has answered `attempt`, if one has.
pub(super) fn enter_mailbox(core: &mut CommonState, attempt: &CallAttempt) {
    let Some((user, caller)) = attempt.plan.target.voicemail().zip(core.caller.as_deref()) else { return };
    // Only the digest password replaces the PIN. A caller ID can be forged, and a transfer changes the party.
    let is_owner = attempt.requester.is_none()
        && *attempt.plan.called == *Trunk::VOICEMAIL_NUMBER
        && caller.source.user_name().as_deref() == Some(user);
    let is_withheld = attempt.forwarding_or_transferring_caller().unwrap_or(caller).requests_privacy;
    let shown = attempt.caller_out.chars().filter(|sign| !is_withheld && !sign.is_control());
    let at = Position {
        user: user.to_owned(),
        is_owner,
        caller: shown.take(MAX_VOICEMAIL_CALLER_ID_CHARS).collect(),
        ..Position::default()
    };
    core.media.mailbox_mut(attempt.new_leg_side()).at = at;
}

/// Restarts a mailbox for a party that has replaced its caller on `side`, and inherits neither access nor caller ID.
pub(crate) fn on_new_party(core: &mut CommonState, context: &NodeContextWithTime<'_>, side: MediaSide) {
    let Some(user) = core.trunk_on_side(side.other()).and_then(|trunk| trunk.voicemail()).map(str::to_owned) else {
        return;
    };

    let owner = context.view.user(&user).and_then(|row| row.account.as_deref());
    let party = PartyIdentity::of_side(core, context, side);
    let number = party.number_shown_to_account(owner.unwrap_or_default()).unwrap_or_default();
    let caller = number.chars().filter(|sign| !sign.is_control()).take(MAX_VOICEMAIL_CALLER_ID_CHARS).collect();
    let session = core.media.mailbox_mut(side.other());
    session.at = Position { user, caller, ..Position::default() };
    session.sound = None;
    session.pressed_keys.clear();
    core.effects.push_back(Effect::Checkpoint(CheckpointKind::SessionChanged));
    super::begin_step(core, context, side.other(), Ok(()));
}

/// The step at a position.
pub(super) fn step_at(MailboxSession { at, sound, .. }: &MailboxSession, side: MediaSide) -> IvrStep {
    let say = |words: &str| IvrStep::Collect(format!("say:{words}").into());
    let wait = ["pause"; VOICEMAIL_KEY_WAIT_SECONDS].join(" ");
    let ask = |action| IvrStep::Mailbox(at.build_request(side, action));
    let id = at.id.clone();
    let received = Wall(at.received_ms);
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
    context: &NodeContextWithTime<'_>,
    (request, reply): (VoicemailRequest, VoicemailReply),
) {
    if core.media.mailbox(request.side).is_none_or(|session| session.pending.as_ref() != Some(&request)) {
        return;
    }
    let session = core.media.mailbox_mut(request.side);
    // A recording stays pending until it is saved.
    session.pending.take_if(|it| !is_recording(it));
    let typed = std::mem::take(&mut session.pressed_keys);
    super::finish_step(core, context, request.side, IvrStepOutcome::Mailbox(reply));
    typed.into_iter().for_each(|digit| super::on_digit(core, context, request.side, digit));
}

/// Handles a digit during a request. `#` ends a recording, and otherwise a party may type ahead.
pub(super) fn on_early_digit(
    core: &mut CommonState,
    context: &NodeContextWithTime<'_>,
    request: &VoicemailRequest,
    digit: Digit,
) {
    if !is_recording(request) {
        let typed = &mut core.media.mailbox_mut(request.side).pressed_keys;
        typed.push(digit);
        typed.truncate(MAX_VOICEMAIL_TYPE_AHEAD_KEYS);
    } else if digit.key() == Some('#') {
        super::finish_step(core, context, request.side, IvrStepOutcome::Done);
    }
}

const fn is_recording(request: &VoicemailRequest) -> bool {
    matches!(request.action, VoicemailAction::Record(_))
}

/// What is played during a request. Recording starts before its tone, so that no first word is cut off.
pub(super) fn waiting_tone(request: &VoicemailRequest) -> Option<Name> {
    is_recording(request).then(|| "say:beep".into())
}

/// Moves to the position that follows a step's `outcome`. Fails with the reason for ending the call.
pub(super) fn advance_past_outcome(
    core: &mut CommonState,
    context: &NodeContextWithTime<'_>,
    side: MediaSide,
    outcome: IvrStepOutcome,
) -> Result<(), &'static str> {
    let MailboxSession { at, sound, .. } = core.media.mailbox_mut(side);
    let had_notice = !std::mem::take(&mut at.notice).is_empty();
    let has_played = sound.take().is_some();
    let key = if let IvrStepOutcome::Digit(key) = outcome { Some(key) } else { None };
    let before = at.phase();
    let phase = match (outcome, key) {
        (IvrStepOutcome::Mailbox(reply), _) => {
            *sound = if let VoicemailReply::Audio(audio) = &reply { Some(audio.clone()) } else { None };
            at.phase_after_reply(reply)
        }
        _ if before == Phase::Goodbye && !had_notice => return Err("voicemail ended"),
        (_, Some(key)) => at.phase_after_key(key),
        _ if had_notice => before,
        _ => at.phase_after_prompt(),
    };
    at.set_phase(phase);
    if has_played && before == Phase::Playing && !at.plays_heard {
        core.effects.push_back(Effect::Voicemail(at.build_request(side, VoicemailAction::Mark(at.id.clone()))));
    }
    if phase == Phase::Recording {
        at.received_ms = context.now.wall.0;
        at.id = format!("{}.{:x}{}", core.id, at.received_ms, side.index());
    }
    Ok(())
}

impl Position {
    fn build_request(&self, side: MediaSide, action: VoicemailAction) -> Box<VoicemailRequest> {
        Box::new(VoicemailRequest { side, user: self.user.clone(), since: self.since, action })
    }

    /// Speaks `words` before the phase `then`.
    fn set_notice_before_phase(&mut self, words: &str, then: Phase) -> Phase {
        words.clone_into(&mut self.notice);
        then
    }

    const fn phase_after_error(&mut self, phase: Phase) -> Phase {
        self.errors += 1;
        if self.errors < MAX_VOICEMAIL_INPUT_ERRORS { phase } else { Phase::Goodbye }
    }

    fn phase_after_prompt(&mut self) -> Phase {
        match self.phase() {
            Phase::Greeting => Phase::Recording,
            Phase::Recording => Phase::Saving,
            Phase::Playing => Phase::Options,
            Phase::Pin if !self.digits.is_empty() => Phase::Verifying,
            phase @ (Phase::Pin | Phase::Menu | Phase::Options) => self.phase_after_error(phase),
            Phase::Full | Phase::Goodbye => Phase::Goodbye,
            phase @ (Phase::Opening | Phase::Saving | Phase::Verifying | Phase::Finding | Phase::Deleting) => phase,
        }
    }

    fn phase_after_key(&mut self, key: char) -> Phase {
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
                self.plays_heard = key == '2';
                self.received_ms = 0;
                Phase::Finding
            }
            (Phase::Menu, '3') => self.set_notice_before_phase("record-greeting", Phase::Recording),
            (Phase::Playing | Phase::Options, '4') => Phase::Playing,
            (Phase::Playing | Phase::Options, '5') => {
                let digits: String =
                    self.caller.chars().filter(char::is_ascii_digit).flat_map(|it| [it, ' ']).collect();
                self.set_notice_before_phase(if digits.is_empty() { "no-number" } else { &digits }, Phase::Options)
            }
            (Phase::Playing | Phase::Options, '7') => Phase::Deleting,
            (Phase::Playing | Phase::Options, '9' | '#') => Phase::Finding,
            (Phase::Playing | Phase::Options, '*') => Phase::Opening,
            (Phase::Greeting | Phase::Full | Phase::Pin | Phase::Playing, _) => self.phase_after_prompt(),
            (phase, _) => phase,
        }
    }

    fn phase_after_reply(&mut self, reply: VoicemailReply) -> Phase {
        self.digits.clear();
        let home = if self.is_owner { Phase::Opening } else { Phase::Goodbye };
        match (self.phase(), reply) {
            (_, VoicemailReply::Opened { since, deletions, new_messages, is_full, greeting }) => {
                self.since = since;
                self.deletions = deletions;
                self.new_messages = new_messages;
                self.id = greeting.unwrap_or_default();
                match (self.is_owner, is_full) {
                    (true, true) => self.set_notice_before_phase("mailbox-full", Phase::Menu),
                    (true, false) => Phase::Menu,
                    (false, true) => Phase::Full,
                    (false, false) => Phase::Greeting,
                }
            }
            (phase, VoicemailReply::Audio(_)) => phase,
            (_, VoicemailReply::Found(received, id, caller)) => {
                self.received_ms = received.0;
                self.id = id;
                self.caller = caller;
                Phase::Playing
            }
            // The standard greeting replaces one that cannot be read.
            (Phase::Greeting, _) => {
                self.id.clear();
                Phase::Greeting
            }
            (Phase::Recording, VoicemailReply::Done) => Phase::Saving,
            (Phase::Recording, VoicemailReply::Nothing) => Phase::Full,
            (Phase::Saving, VoicemailReply::Done) => self.set_notice_before_phase("saved", home),
            (Phase::Saving, _) => home,
            (Phase::Verifying, VoicemailReply::Done) => {
                self.is_owner = true;
                self.errors = 0;
                Phase::Opening
            }
            (Phase::Verifying, VoicemailReply::Nothing) => {
                let then = self.phase_after_error(Phase::Pin);
                self.set_notice_before_phase("wrong-pin", then)
            }
            (_, VoicemailReply::Locked) => self.set_notice_before_phase("mailbox-locked", Phase::Goodbye),
            (Phase::Finding, VoicemailReply::Nothing) => self.set_notice_before_phase("no-more", Phase::Opening),
            (Phase::Deleting, VoicemailReply::Done) => self.set_notice_before_phase("deleted", Phase::Finding),
            (Phase::Playing | Phase::Deleting, _) => self.set_notice_before_phase("unavailable", Phase::Options),
            _ => self.set_notice_before_phase("unavailable", Phase::Goodbye),
        }
    }
}
