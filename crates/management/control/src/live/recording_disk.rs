//! Answers queries about the recordings on this node's disk.

use super::node_query::{MAX_NODE_REPLY_PAGE_BYTES, NodeReply, Page};
use bytes::Bytes;
use recordings::{ObjectName, Store, StoredObject};
use std::io;
use std::sync::Arc;
use switch::Components;

pub(super) async fn names(parts: &Components, call: String, after: Option<String>) -> NodeReply {
    or_refusal(async {
        let mut names: Vec<String> =
            store(parts, &call)?.names_here(call).await?.iter().map(ObjectName::to_string).collect();
        names.retain(|name| after.as_ref().is_none_or(|after| name > after));
        names.sort();
        let rows = names.into_iter().map(|name| (name.clone(), name));
        Ok(NodeReply::RecordingNames(Page::fill(rows, usize::MAX, MAX_NODE_REPLY_PAGE_BYTES, false)))
    })
    .await
}

pub(super) async fn digests(parts: &Components, calls: Vec<String>) -> NodeReply {
    or_refusal(async {
        Ok(NodeReply::RecordingDigests {
            digests: store(parts, calls.first().map_or("", String::as_str))?.digests_here(calls).await?,
        })
    })
    .await
}

pub(super) async fn read(parts: &Components, call: String, name: &str) -> NodeReply {
    or_refusal(async {
        let content = store(parts, &call)?.get_here(call, parse(name)?).await?;
        Ok(NodeReply::ReadRecording { content })
    })
    .await
}

pub(super) async fn write(parts: &Components, call: String, name: &str, content: Bytes) -> NodeReply {
    or_refusal(async {
        store(parts, &call)?
            .put_here(StoredObject { call, name: parse(name)?, content })
            .await
            .map(|()| NodeReply::StoreRecording)
    })
    .await
}

/// The store that has the recording or voicemail with this key.
fn store<'p>(parts: &'p Components, key: &str) -> io::Result<&'p Arc<Store>> {
    let is_voicemail = mailboxes::call_of(key).is_some();
    let store = if is_voicemail { parts.calls.voicemail().store.get() } else { parts.calls.recording_storage() };
    store.ok_or_else(|| io::Error::other("it is starting"))
}

fn parse(name: &str) -> io::Result<ObjectName> {
    ObjectName::parse(name).ok_or_else(|| io::ErrorKind::InvalidInput.into())
}

async fn or_refusal(answer: impl Future<Output = io::Result<NodeReply>>) -> NodeReply {
    answer.await.unwrap_or_else(|error| NodeReply::refused(&format!("cannot access its recordings: {error}")))
}
