//! Phrases such as `say:you-have 12 new-messages pause`, which are joined from the words in `prompts/README.md`.

use crate::Sound;
use std::f32::consts::TAU;

macro_rules! words {
    ($($name:literal)+) => {
        static WORD_AUDIO: &[(&str, &[u8])] = &[$(($name, include_bytes!(concat!("../prompts/words/", $name, ".wav")))),+];
    };
}

words! {
    "leave-message" "mailbox-full" "enter-pin" "wrong-pin" "mailbox-locked" "unavailable" "goodbye" "you-have"
    "new-message" "new-messages" "mailbox-menu" "message-menu" "no-more" "no-number" "record-greeting" "saved"
    "deleted" "hundred" "room-pin" "room-unavailable" "room-joined" "room-muted" "room-unmuted" "0" "1" "2" "3" "4"
    "5" "6" "7" "8" "9" "10" "11" "12" "13" "14" "15" "16" "17" "18" "19" "20" "30" "40" "50" "60" "70" "80" "90"
}

/// The longest phrase in bytes, which bounds its audio.
const MAX_PHRASE_TEXT_BYTES: usize = 128;
/// One second of silence in µ-law.
static PAUSE_AUDIO: [u8; 8000] = [0xff; 8000];

/// Joins words, numbers up to 999, `beep` and `pause`; `None` if anything else is among them, or they are too many.
pub(crate) fn phrase(text: &str) -> Option<Sound> {
    if text.len() > MAX_PHRASE_TEXT_BYTES {
        return None;
    }
    let mut ulaw = Vec::new();
    text.split_whitespace().try_for_each(|word| append(&mut ulaw, word))?;
    Some(Sound::from_ulaw(ulaw))
}

fn append(ulaw: &mut Vec<u8>, word: &str) -> Option<()> {
    let sound = match (WORD_AUDIO.iter().find(|(name, _)| *name == word), word) {
        (Some((_, file)), _) => Sound::from_wav(file).ok()?,
        (None, "pause") => Sound::from_ulaw(PAUSE_AUDIO.to_vec()),
        (None, "beep") => {
            Sound::encoded(&Vec::from_iter((0..2400).map(|at| 0.2 * (TAU * at as f32 / 8.0).sin())), false)
        }
        (None, _) => phrase(&match word.parse::<u32>().ok()? {
            number @ 21..100 => format!("{} {}", number / 10 * 10, number % 10),
            number @ 100..1000 if number.is_multiple_of(100) => format!("{} hundred", number / 100),
            number @ 100..1000 => format!("{} hundred {}", number / 100, number % 100),
            _ => return None,
        })?,
    };
    ulaw.extend_from_slice(sound.ulaw());
    Some(())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn every_word_and_number_is_spoken() {
        for word in WORD_AUDIO.iter().map(|(name, _)| (*name).to_owned()).chain((0..1000).map(|it| it.to_string())) {
            assert!(phrase(&word).unwrap().duration().as_millis() > 150, "{word}");
        }
        assert_eq!(phrase("342"), phrase("3 hundred 40 2"));
        assert_eq!(phrase(&"pause ".repeat(100)), None);
        assert_eq!([phrase("1000"), phrase("goodbye moon")], [None, None]);
    }
}
