//! What a call may do while this node has no lease, or is about to give the call away: another node may have it, and no party is to hear
//! of two.

use super::Calls;
use super::slot::{CallSlot, Stage};
use ::call::Effect;
use ::call::record::Record;
use clock::Instant;

/// Whether a call may be heard outside.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) enum Voice {
    /// It may.
    Free,
    /// This node has no lease: what a party asks for is passed on, but nothing is begun within a dialog, and no record of an
    /// answered call is closed. Another node may take the call.
    Curbed,
    /// Not at all: this node has just stood still, or asks another one to take the call.
    Mute,
    /// Never again: another node has taken it, or may have.
    Gone,
}

impl Voice {
    /// One that another node keeps is that node's as soon as this one has no lease. `carries_until`: for so long this node carries the media
    /// of a call that has left.
    pub(super) fn of(here: &Calls, slot: &CallSlot, now: Instant, carries_until: Instant) -> Self {
        match slot.stage() {
            Stage::Leaving => return Self::Mute,
            Stage::Left if now < carries_until => return Self::Mute,
            Stage::Left => return Self::Gone,
            Stage::New | Stage::Live | Stage::Ended | Stage::Lingering | Stage::Failed => {}
        }
        let Some(life) = slot.replicated_in() else { return Self::Free };
        if !here.cluster.holds_lease(now) {
            if here.stall.has_just_woken(now) { Self::Mute } else { Self::Curbed }
        } else if life != here.cluster.incarnation() {
            Self::Gone
        } else {
            Self::Free
        }
    }

    /// Whether an effect has to wait. `asked`: a message of a party has led to it.
    pub(super) fn holds_back(self, effect: &Effect, asked: bool) -> bool {
        self == Self::Curbed && is_curbed(effect, asked)
    }
}

/// Whether a node without a lease must not do it: begin something within a dialog, or close the record of an answered call. A
/// request that a party has just sent here is passed on: it would have gone elsewhere, had the call been taken.
fn is_curbed(effect: &Effect, asked: bool) -> bool {
    match effect {
        Effect::Send { outline, .. } => outline.is_within && !asked,
        Effect::Record(Record::Close(row)) => row.is_final && row.answered.is_some(),
        Effect::Record(Record::Open(_) | Record::End(_))
        | Effect::Admit { .. }
        | Effect::Delivered(_)
        | Effect::CheckDelivery(_)
        | Effect::Seize { .. }
        | Effect::Reserve { .. }
        | Effect::Seek(_)
        | Effect::Leave { .. }
        | Effect::Surrender { .. }
        | Effect::Outcome { .. }
        | Effect::Anchor { .. }
        | Effect::Steer(_)
        | Effect::FreeMedia
        | Effect::Checkpoint(_)
        | Effect::Event(_)
        | Effect::Note(_)
        | Effect::Ended => false,
    }
}
