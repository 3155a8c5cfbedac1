//! Announcements: their audio files, and the references to them.

use crate::{complaints, tables_of};
use prompts::Sound;
use schema::document::embed_audio;

const ROW: &str = "[[announcement]]\nname = 'closed'\nfile = 'closed.wav'\n";
const WAV: &[u8] = include_bytes!("../../../../media/prompts/prompts/no-credit.wav");

#[test]
fn embedded_audio_survives_an_export() {
    let tables = tables_of(&embed_audio(ROW.to_owned(), |_| Ok(Sound::from_wav(WAV).unwrap())).expect("a WAV file"));
    assert_eq!(tables.sound("closed"), tables.sound("no-credit"));
    assert_eq!(tables_of(&tables.to_toml()).sound("closed"), tables.sound("closed"));
}

#[test]
fn unusable_file_is_reported_with_its_line() {
    let (line, why) = embed_audio(ROW.to_owned(), |_| Err("it is damaged".to_owned())).expect_err("no audio");
    assert_eq!((line, why.as_str()), (3, "closed.wav: it is damaged"));
    assert!(complaints(ROW)[0].contains("was not uploaded"));
}

#[test]
fn references_name_a_row_or_a_built_in_announcement() {
    let did = |name: &str| complaints(&format!("[[number]]\nnumber = '+442071230000'\nto = 'announcement:{name}'\n"));
    assert!(did("hold-music").is_empty());
    assert!(did("closed")[0].contains("closed"));
}

#[test]
fn account_neither_replaces_a_built_in_announcement_nor_exceeds_its_share() {
    let owned = |names: &[&str], seconds: usize| {
        let audio = schema::audio_text(&Sound::from_samples(vec![0.0; seconds * 16_000], 16_000).unwrap());
        let row = |name| format!("[[announcement]]\nname = '{name}'\naccount = 'acme'\naudio = '{audio}'\n");
        let rows: Vec<String> = names.iter().map(row).collect();
        complaints(&format!("[[account]]\nname = 'acme'\ncurrency = 'EUR'\n{}", rows.concat())).concat()
    };
    assert_eq!(owned(&["a", "b"], 1), "");
    assert!(owned(&["hold-music"], 1).contains("built-in"));
    assert!(owned(&["a", "b"], 200).contains("6 minutes"));
}

#[test]
fn holiday_closes_a_menu_from_local_midnight_and_survives_an_export() {
    let menu = "[[menu]]\nname = 'main'\nprompt = 'hold-music'\nholidays = ['12-25']\n";
    assert!(complaints(menu)[0].contains("`holidays` needs `hours`"));
    let hours = "hours = 'Daily 00:00-24:00 Europe/Berlin'\non_closed = 'announcement:hold-music'\n";
    let tables = tables_of(&tables_of(&format!("{menu}{hours}")).to_toml());
    let opening = tables.menus()["main"].opening.as_ref().unwrap();
    let is_closed = |time| opening.closed_at(schema::time::read(&format!("2026-12-{time}:00Z")).unwrap()).is_some();
    assert_eq!(["24T22:59", "24T23:00", "25T22:59", "25T23:00"].map(is_closed), [false, true, true, false]);
}
