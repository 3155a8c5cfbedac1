//! `[[stream]]` rows: what is rejected, and the example in the manual.

use crate::{change_of, complaints, read};
use schema::{ApplyScope, Tables};

fn tables(text: &str) -> Tables {
    let mut tables = Tables::default();
    tables.apply_unchecked(&change_of(&tables, text, ApplyScope::Declare));
    tables
}

#[test]
fn example_of_the_manual_is_valid_and_survives_an_export() {
    let page = include_str!("../../../../../docs/media/audio-streams.md");
    let example: String = page.split("```toml\n").skip(1).filter_map(|rest| rest.split("```").next()).collect();
    assert_eq!(complaints(&example), [""; 0]);
    let applied = tables(&example);
    assert_eq!(applied.streams()["agent"].parameters.len(), 3);
    assert!(tables(&applied.to_toml()).rows().eq(applied.rows()));
}

#[test]
fn stream_that_cannot_work_is_rejected_without_quoting_its_secrets() {
    for (keys, because) in [
        ("url = 'https://h/?key=hush'", "not a WebSocket URL"),
        ("url = 'wss://h:0/'", "not a WebSocket URL"),
        ("url = 'wss://h/{called}'", "not a WebSocket URL"),
        ("url = 'wss://me:hush@h'", "write the key as `password`"),
        ("url = 'wss://h'\npassword = \"hush\\r\\nHost: i\"", "cannot be sent in an HTTP header"),
        ("url = 'wss://h'\nparameters = ['tenant']", "NAME=VALUE"),
        ("url = 'wss://h'\nparameters = ['a={calee}']", "unknown placeholder"),
        ("url = 'wss://h'\nparameters = ['a=1', 'a=2']", "listed twice"),
        ("url = 'wss://h'\non_disconnect = 'user:nobody'", "nobody"),
        ("url = 'wss://h'\n[[number]]\nnumber = '+442071230000'\nto = 'stream:other'", "other"),
    ] {
        let messages = complaints(&format!("[[stream]]\nname = 'agent'\n{keys}"));
        assert!(
            messages.len() == 1 && messages[0].contains(because) && !messages[0].contains("hush"),
            "{keys}: {messages:?}"
        );
    }
}

#[test]
fn stream_that_falls_back_to_itself_is_accepted_with_a_warning() {
    let text = "stream = [{ name = 'a', url = 'wss://h', on_disconnect = 'stream:b' },\n\
                { name = 'b', url = 'wss://h', on_disconnect = 'stream:b' }]";
    let warnings = tables(text).doubts(&read(text).unwrap());
    assert_eq!(warnings.len(), 1, "{warnings:?}");
    assert!(warnings[0].starts_with("t.toml:2: stream b: `on_disconnect` is the stream itself"), "{warnings:?}");
}
