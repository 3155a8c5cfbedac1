//! Embeds the audio files of announcements in a document before it is uploaded.

use crate::rows::audio_text;
use prompts::Sound;
use toml::de::DeTable;

/// The largest document in which `file` keys are looked for, in bytes. Parsing takes many times that in memory.
const MAX_AUDIO_EMBEDDING_DOCUMENT_BYTES: usize = 16 << 20;

/// Replaces each announcement's `file` in a TOML document with an `audio` key on the same line. `read` returns the
/// audio of a file, or why it cannot be read. A document that cannot be parsed is returned unchanged.
///
/// # Errors
/// Returns the line of the first file that cannot be used, and a message with the reason and a hint.
pub fn embed_audio(
    mut document: String,
    mut read: impl FnMut(&str) -> Result<Sound, String>,
) -> Result<String, (usize, String)> {
    let is_worth_parsing = document.len() <= MAX_AUDIO_EMBEDDING_DOCUMENT_BYTES && document.contains("announcement");
    let Some(Ok(tables)) = is_worth_parsing.then(|| DeTable::parse(&document)) else { return Ok(document) };
    let rows = tables.get_ref().get("announcement").and_then(|rows| rows.get_ref().as_array());
    let mut edits = Vec::new();
    for row in rows.iter().flat_map(|rows| rows.iter()).filter_map(|row| row.get_ref().as_table()) {
        let Some((key, value)) = row.get_key_value("file").filter(|_| row.get("audio").is_none()) else { continue };
        let Some(file) = value.get_ref().as_str() else { continue };
        let line = || document[..key.span().start].matches('\n').count() + 1;
        let audio = read(file).map_err(|why| (line(), format!("{file}: {why}")))?;
        edits.push((key.span().start..value.span().end, format!("audio = \"{}\"", audio_text(&audio))));
    }
    drop(tables);
    for (span, text) in edits.into_iter().rev() {
        document.replace_range(span, &text);
    }
    Ok(document)
}
