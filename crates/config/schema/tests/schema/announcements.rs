//! Announcements: their audio files, and the references to them.

use crate::{complaints, tables_of};
use schema::document::embed_audio;

const ROW: &str = "[[announcement]]\nname = 'closed'\nfile = 'closed.wav'\n";
const WAV: &[u8] = include_bytes!("../../../../media/prompts/prompts/no-credit.wav");

#[test]
fn embedded_audio_survives_an_export() {
    let tables = tables_of(&embed_audio(ROW.to_owned(), |_| Ok(WAV.to_vec())).expect("a WAV file"));
    assert_eq!(tables.sound("closed"), tables.sound("no-credit"));
    assert_eq!(tables_of(&tables.to_toml()).sound("closed"), tables.sound("closed"));
}

#[test]
fn unusable_file_is_reported_with_its_line() {
    let (line, why) = embed_audio(ROW.to_owned(), |_| Ok(b"not audio at all".to_vec())).expect_err("no WAV file");
    assert!(line == 3 && why.starts_with("closed.wav: ") && why.contains("WAV"), "{line}: {why}");
    assert!(complaints(ROW)[0].contains("was not uploaded"));
}

#[test]
fn references_name_a_row_or_a_built_in_announcement() {
    let did = |name: &str| complaints(&format!("[[number]]\nnumber = '+442071230000'\nto = 'announcement:{name}'\n"));
    assert!(did("hold-music").is_empty());
    assert!(did("closed")[0].contains("closed"));
}
