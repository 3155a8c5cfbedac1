//! Refers to a note that is too long for an option by its first words and a checksum of all of it.

use super::{MAX_IMPORT_OPTION_BYTES, normalized};

/// How much of a long note is stored, so that the operator can recognise it in the profile.
const STORED_NOTE_START_CHARS: usize = 80;

/// The value of `ignore_note` that matches this note, but not the same note with another figure.
#[must_use]
pub fn note_reference(note: &str) -> String {
    let note = note.split_whitespace().collect::<Vec<_>>().join(" ");
    if note.len() <= MAX_IMPORT_OPTION_BYTES {
        return note;
    }
    let start: String = note.chars().take(STORED_NOTE_START_CHARS).collect();
    format!("{start}{}", reference_ending(&note))
}

/// How the [`note_reference`] of a long note ends.
pub(super) fn reference_ending(note: &str) -> String {
    format!("… (checksum {})", checksum(note))
}

/// A checksum of a text, regardless of case and spacing. It is FNV-1a, and must not change because profiles store it.
#[must_use]
pub fn checksum(text: &str) -> String {
    let mut hash: u64 = 0xcbf2_9ce4_8422_2325;
    for byte in normalized(text).bytes() {
        hash = (hash ^ u64::from(byte)).wrapping_mul(0x0100_0000_01b3);
    }
    format!("{hash:016x}")
}
