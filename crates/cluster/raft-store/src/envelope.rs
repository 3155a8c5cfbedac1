//! Framing of requests to the leader. Those too long for one message are split and reassembled there.

mod reply;
mod request;
#[cfg(test)]
mod tests;

use crate::TableStoreError;
use crate::command::RequestId;
use crate::leader_op::LeaderOp;
use crate::raft::{read_message, write_message};
use bytes::Bytes;
use parking_lot::Mutex;
use proto::BodyEncoding;
use serde::{Deserialize, Serialize};
use std::collections::VecDeque;

/// The usual bytes per message, which a lossy link between continents delivers within a second.
const REQUEST_PART_BYTES: usize = 128 << 10;
/// Maximum bytes per message, for a request that would otherwise have too many parts.
const MAX_REQUEST_PART_BYTES: usize = 768 << 10;
/// The most split requests that the leader reassembles at once. A new one evicts the oldest.
const MAX_PARTIAL_REQUESTS: usize = 4;
/// The most parts into which a request may be split, which allows a few hundred megabytes.
const MAX_PARTS_PER_REQUEST: u32 = 512;

/// A message to the leader.
#[derive(Serialize, Deserialize)]
pub(crate) enum LeaderRequestFrame {
    /// A complete request.
    Whole { id: RequestId, ask: Box<LeaderOp> },
    /// One part of a long request.
    Part {
        id: RequestId,
        number: u32,
        of: u32,
        #[serde(skip)]
        data: Bytes,
    },
    /// Polls the status of an earlier request.
    Again { id: RequestId },
}

/// A request to the Raft leader, encoded as one or more messages. It is kept so that retries need not encode it again.
pub(crate) enum EncodedRequest {
    Whole(Bytes),
    Parts(Vec<Bytes>),
}

impl EncodedRequest {
    pub(crate) fn write(id: RequestId, ask: &LeaderOp, encoding: BodyEncoding) -> Result<Self, TableStoreError> {
        let body = write_message(&LeaderRequestFrame::Whole { id, ask: Box::new(ask.clone()) }, encoding)?;
        if body.len() <= REQUEST_PART_BYTES {
            return Ok(Self::Whole(body));
        }
        let part_bytes =
            body.len().div_ceil(MAX_PARTS_PER_REQUEST as usize).clamp(REQUEST_PART_BYTES, MAX_REQUEST_PART_BYTES);
        let of = u32::try_from(body.len().div_ceil(part_bytes)).unwrap_or(u32::MAX);
        if of > MAX_PARTS_PER_REQUEST {
            let what = format!("{} MB is too large for one change; use `tandem import`", body.len() >> 20);
            return Err(TableStoreError::Fault(what));
        }
        let parts = (0..of).zip(body.chunks(part_bytes));
        parts
            .map(|(number, part)| {
                write_message(&LeaderRequestFrame::Part { id, number, of, data: body.slice_ref(part) }, encoding)
            })
            .collect::<Result<_, _>>()
            .map(Self::Parts)
    }
}

/// Requests that are being reassembled or parsed.
#[derive(Debug, Default)]
pub(crate) struct RequestAssembler {
    open: Mutex<VecDeque<PartialRequest>>,
    read: Mutex<Vec<RequestId>>,
}

/// Marks a request as being parsed until dropped.
pub(crate) struct RequestParsingGuard<'p>(&'p RequestAssembler, RequestId);

impl Drop for RequestParsingGuard<'_> {
    fn drop(&mut self) {
        self.0.read.lock().retain(|id| *id != self.1);
    }
}

#[derive(Debug)]
struct PartialRequest {
    id: RequestId,
    next: u32,
    body: Vec<u8>,
}

impl RequestAssembler {
    /// Marks a request as being parsed until the returned guard is dropped.
    pub(crate) fn reading(&self, id: RequestId) -> RequestParsingGuard<'_> {
        self.read.lock().push(id);
        RequestParsingGuard(self, id)
    }

    /// Whether a request is being parsed.
    pub(crate) fn is_read(&self, id: RequestId) -> bool {
        self.read.lock().contains(&id)
    }

    /// Stores part `number` of a request that was split into `of` parts. After the last part, returns the complete
    /// request, to be decoded with [`read`].
    pub(crate) fn take(
        &self,
        id: RequestId,
        number: u32,
        of: u32,
        part: &Bytes,
    ) -> Result<Option<Bytes>, TableStoreError> {
        let mut open = self.open.lock();
        if number == 0 {
            open.retain(|question| question.id != id);
            if open.len() == MAX_PARTIAL_REQUESTS {
                open.pop_front();
            }
            open.push_back(PartialRequest { id, next: 0, body: Vec::new() });
        }
        let at = open.iter().position(|question| question.id == id && question.next == number);
        let lost = || TableStoreError::NoQuorum("a part of the change was lost in transit".into());
        let question = at.and_then(|at| open.get_mut(at)).filter(|_| of <= MAX_PARTS_PER_REQUEST).ok_or_else(lost)?;
        question.body.extend_from_slice(part);
        question.next += 1;
        if question.next < of {
            return Ok(None);
        }
        Ok(at.and_then(|at| open.remove(at)).map(|question| question.body.into()))
    }
}

/// Parses a reassembled request.
pub(crate) fn read(whole: Bytes) -> Result<(RequestId, LeaderOp), TableStoreError> {
    match read_message(whole).map_err(TableStoreError::Fault)? {
        LeaderRequestFrame::Whole { id, ask } => Ok((id, *ask)),
        LeaderRequestFrame::Part { .. } | LeaderRequestFrame::Again { .. } => {
            Err(TableStoreError::Fault("a change made of parts".into()))
        }
    }
}
