//! Answers queries about the recordings on this node's disk.

use super::question::{Answer, PAGE_BYTES, Page};
use bytes::Bytes;
use recordings::{Name, Object, Store};
use std::io;
use std::sync::Arc;
use switch::Parts;

pub(super) async fn names(parts: &Parts, call: String, after: Option<String>) -> Answer {
    or_refusal(async {
        let mut names: Vec<String> = store(parts, &call)?.names_here(call).await?.iter().map(Name::to_string).collect();
        names.retain(|name| after.as_ref().is_none_or(|after| name > after));
        names.sort();
        let rows = names.into_iter().map(|name| (name.clone(), name));
        Ok(Answer::RecordingNames(Page::fill(rows, usize::MAX, PAGE_BYTES, false)))
    })
    .await
}

pub(super) async fn digests(parts: &Parts, calls: Vec<String>) -> Answer {
    or_refusal(async {
        Ok(Answer::RecordingDigests {
            digests: store(parts, calls.first().map_or("", String::as_str))?.digests_here(calls).await?,
        })
    })
    .await
}

pub(super) async fn read(parts: &Parts, call: String, name: &str) -> Answer {
    or_refusal(async {
        let content = store(parts, &call)?.get_here(call, parse(name)?).await?;
        Ok(Answer::ReadRecording { content })
    })
    .await
}

pub(super) async fn write(parts: &Parts, call: String, name: &str, content: Bytes) -> Answer {
    or_refusal(async {
        store(parts, &call)?
            .put_here(Object { call, name: parse(name)?, content })
            .await
            .map(|()| Answer::StoreRecording)
    })
    .await
}

/// The store that has the recording or voicemail with this key.
fn store<'p>(parts: &'p Parts, key: &str) -> io::Result<&'p Arc<Store>> {
    let is_voicemail = mailboxes::call_of(key).is_some();
    let store = if is_voicemail { parts.calls.voicemail().store.get() } else { parts.calls.recordings() };
    store.ok_or_else(|| io::Error::other("it is starting"))
}

fn parse(name: &str) -> io::Result<Name> {
    Name::parse(name).ok_or_else(|| io::ErrorKind::InvalidInput.into())
}

async fn or_refusal(answer: impl Future<Output = io::Result<Answer>>) -> Answer {
    answer.await.unwrap_or_else(|error| Answer::refused(&format!("cannot access its recordings: {error}")))
}
