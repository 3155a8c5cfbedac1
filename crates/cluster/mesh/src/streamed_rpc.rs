//! Carries an RPC in the stream of parcels. That saves the HTTP/2 stream and the threads of a unary call, but a large
//! message would delay the checkpoints behind it.

use crate::core::{SharedState, count_refused};
use crate::message::MAX_BODY_BYTES;
use crate::proto::streamed_rpc_reply::Result as WireResult;
use crate::proto::{StreamedRpc, StreamedRpcReply};
use crate::{MessageKind, NodeMessage, ReplySender, RpcResult};
use ::proto::GrpcMethod;
use bytes::Bytes;
use prost::Message as _;

/// The message that calls a method.
pub(crate) fn encode_request(method: GrpcMethod, request: Bytes) -> NodeMessage {
    let body = StreamedRpc { path: method.path().to_owned(), request }.encode_to_vec();
    NodeMessage { kind: MessageKind::Rpc, body: body.into() }
}

/// Passes a request to this node's receiver, and sends its result. The receiver limits its pending requests, which also
/// bounds the tasks that wait here.
pub(crate) fn serve(core: &SharedState, body: Bytes, reply: Option<ReplySender>) {
    let (Ok(StreamedRpc { path, request }), Some(reply)) = (StreamedRpc::decode(body), reply) else {
        return count_refused("garbled");
    };
    let Some(&method) = GrpcMethod::ALL.iter().find(|method| method.path() == path) else {
        return count_refused("unknown_call");
    };
    let result = core.deliver_rpc(method, request);
    supervise::spawn(async move { reply.send(encode_reply(result.await)) });
}

fn encode_reply(result: RpcResult) -> Bytes {
    let result = match result {
        Ok(reply) if reply.len() > MAX_BODY_BYTES => WireResult::Rejection("its reply is too large".to_owned()),
        Ok(reply) => WireResult::CompressedReply(lz4_flex::compress_prepend_size(&reply).into()),
        Err(why) => WireResult::Rejection(why),
    };
    StreamedRpcReply { result: Some(result) }.encode_to_vec().into()
}

/// The result in the answer to a request; `None` if it is malformed.
pub(crate) fn decode_reply(answer: Bytes) -> Option<RpcResult> {
    match StreamedRpcReply::decode(answer).ok()?.result? {
        WireResult::Rejection(why) => Some(Err(why)),
        WireResult::CompressedReply(compressed) => {
            let (length, block) = lz4_flex::block::uncompressed_size(&compressed).ok()?;
            if length > MAX_BODY_BYTES {
                return None;
            }
            Some(Ok(lz4_flex::decompress(block, length).ok()?.into()))
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn replies_and_rejections_read_back_and_a_false_length_is_refused() {
        for result in [Ok(Bytes::from("event ".repeat(1_000))), Ok(Bytes::new()), Err("is busy".to_owned())] {
            let answer = encode_reply(result.clone());
            assert!(answer.len() < 100);
            assert_eq!(decode_reply(answer), Some(result));
        }
        let huge = StreamedRpcReply { result: Some(WireResult::CompressedReply(vec![0xff; 8].into())) };
        assert_eq!(decode_reply(huge.encode_to_vec().into()), None);
    }
}
