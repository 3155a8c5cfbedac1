//! A raw gRPC client for a node. Its messages share no code with the node's, and have fields that no release knows.

use prost::Message;
use tonic::codegen::http::uri::PathAndQuery;
use tonic::codegen::tokio_stream::wrappers::ReceiverStream;
use tonic::transport::{Channel, Endpoint};
use tonic::{Request, Response, Status, Streaming};
use tonic_prost::ProstCodec;

use tests::cluster::Member;

pub(crate) const HELLO: &str = "/tandem.v1.Mesh/Hello";
pub(crate) const JOIN: &str = "/tandem.v1.Mesh/Join";
pub(crate) const RAFT: &str = "/tandem.v1.Mesh/Raft";
pub(crate) const CONTROL: &str = "/tandem.v1.Mesh/Control";
pub(crate) const MESSAGES: &str = "/tandem.v1.Mesh/Parcels";

#[derive(Clone, PartialEq, Message)]
pub(crate) struct Identity {
    #[prost(uint32, tag = "1")]
    pub(crate) protocol: u32,
    #[prost(uint32, tag = "2")]
    pub(crate) oldest_protocol: u32,
    #[prost(string, tag = "3")]
    pub(crate) cluster: String,
    #[prost(uint64, tag = "4")]
    pub(crate) node: u64,
    #[prost(string, tag = "5")]
    pub(crate) name: String,
    #[prost(uint64, tag = "6")]
    pub(crate) incarnation: u64,
    /// Of a release to come.
    #[prost(string, tag = "99")]
    pub(crate) news: String,
}

/// The request and response of a Hello.
#[derive(Clone, PartialEq, Message)]
pub(crate) struct Hello {
    #[prost(message, optional, tag = "1")]
    pub(crate) from: Option<Identity>,
    /// Of a release to come.
    #[prost(bytes = "vec", tag = "77")]
    pub(crate) news: Vec<u8>,
}

#[derive(Clone, PartialEq, Message)]
pub(crate) struct JoinRequest {
    #[prost(message, optional, tag = "1")]
    pub(crate) from: Option<Identity>,
    #[prost(bytes = "vec", tag = "2")]
    pub(crate) request: Vec<u8>,
    #[prost(string, tag = "3")]
    pub(crate) site: String,
    #[prost(string, tag = "4")]
    pub(crate) mesh: String,
    #[prost(string, tag = "5")]
    pub(crate) http: String,
    #[prost(string, repeated, tag = "6")]
    pub(crate) sip: Vec<String>,
    #[prost(bool, tag = "7")]
    pub(crate) witness: bool,
}

#[derive(Clone, PartialEq, Message)]
pub(crate) struct JoinReply {
    #[prost(message, optional, tag = "1")]
    pub(crate) joined: Option<JoinAcceptance>,
    #[prost(message, optional, tag = "3")]
    pub(crate) refused: Option<Refusal>,
}

#[derive(Clone, PartialEq, Message)]
pub(crate) struct JoinAcceptance {
    #[prost(string, tag = "1")]
    pub(crate) cluster: String,
    #[prost(uint64, tag = "2")]
    pub(crate) node: u64,
    #[prost(uint64, tag = "3")]
    pub(crate) incarnation: u64,
}

#[derive(Clone, PartialEq, Message)]
pub(crate) struct Refusal {
    #[prost(int32, tag = "1")]
    pub(crate) reason: i32,
    #[prost(string, tag = "2")]
    pub(crate) text: String,
}

#[derive(Clone, PartialEq, Message)]
pub(crate) struct RaftMessage {
    #[prost(message, optional, tag = "1")]
    pub(crate) from: Option<Identity>,
    #[prost(uint32, tag = "2")]
    pub(crate) call: u32,
    #[prost(bytes = "vec", tag = "3")]
    pub(crate) body: Vec<u8>,
    #[prost(uint64, tag = "4")]
    pub(crate) to: u64,
}

#[derive(Clone, PartialEq, Message)]
pub(crate) struct RaftReply {
    #[prost(bytes = "vec", tag = "1")]
    pub(crate) body: Vec<u8>,
}

/// A frame of the control stream, in either direction. A real one has one field; one of a later release has one that is
/// not known.
#[derive(Clone, PartialEq, Message)]
pub(crate) struct ControlFrame {
    #[prost(message, optional, tag = "1")]
    pub(crate) opening: Option<Identity>,
    #[prost(message, optional, tag = "2")]
    pub(crate) heartbeat: Option<Heartbeat>,
    #[prost(message, optional, tag = "5")]
    pub(crate) release: Option<Release>,
    #[prost(message, optional, tag = "90")]
    pub(crate) news: Option<Heartbeat>,
}

#[derive(Clone, PartialEq, Message)]
pub(crate) struct Heartbeat {
    #[prost(uint64, tag = "1")]
    pub(crate) sent_us: u64,
    /// Of a release to come.
    #[prost(uint64, tag = "40")]
    pub(crate) news: u64,
}

#[derive(Clone, PartialEq, Message)]
pub(crate) struct Release {
    #[prost(message, repeated, tag = "1")]
    pub(crate) shards: Vec<ReleasedShard>,
}

#[derive(Clone, Copy, PartialEq, Message)]
pub(crate) struct ReleasedShard {
    #[prost(uint32, tag = "1")]
    pub(crate) shard: u32,
    #[prost(uint32, tag = "2")]
    pub(crate) epoch: u32,
}

/// A frame of the parcels' stream that is sent.
#[derive(Clone, PartialEq, Message)]
pub(crate) struct MessageFrame {
    #[prost(message, optional, tag = "1")]
    pub(crate) opening: Option<Identity>,
    #[prost(message, optional, tag = "2")]
    pub(crate) one_way: Option<OneWayMessage>,
    #[prost(message, optional, tag = "3")]
    pub(crate) ask: Option<MeshRequest>,
    #[prost(message, optional, tag = "90")]
    pub(crate) news: Option<Heartbeat>,
}

#[derive(Clone, PartialEq, Message)]
pub(crate) struct OneWayMessage {
    #[prost(uint32, tag = "1")]
    pub(crate) kind: u32,
    #[prost(bytes = "vec", tag = "2")]
    pub(crate) body: Vec<u8>,
}

#[derive(Clone, PartialEq, Message)]
pub(crate) struct MeshRequest {
    #[prost(uint64, tag = "1")]
    pub(crate) id: u64,
    #[prost(uint32, tag = "2")]
    pub(crate) kind: u32,
    #[prost(bytes = "vec", tag = "3")]
    pub(crate) body: Vec<u8>,
}

/// A frame of the parcels' stream that comes back.
#[derive(Clone, PartialEq, Message)]
pub(crate) struct ReplyFrame {
    #[prost(message, optional, tag = "1")]
    pub(crate) opening: Option<Identity>,
    #[prost(message, optional, tag = "2")]
    pub(crate) answer: Option<MeshReply>,
}

#[derive(Clone, PartialEq, Message)]
pub(crate) struct MeshReply {
    #[prost(uint64, tag = "1")]
    pub(crate) id: u64,
    #[prost(bool, tag = "2")]
    pub(crate) refused: bool,
}

/// The flow control window: how much of a response may be in transit unread.
const WINDOW_BYTES: u32 = 1 << 16;

/// One connection to a node.
#[derive(Clone)]
pub(crate) struct RawClient(Channel);

impl RawClient {
    pub(crate) async fn to(member: &Member) -> Result<Self, String> {
        let endpoint = Endpoint::from_shared(format!("http://{}", member.node().mesh)).expect("an address");
        let seconds = std::time::Duration::from_secs;
        // A node answers or refuses whatever comes. One that reads no answers is to be noticed soon.
        let endpoint =
            endpoint.connect_timeout(seconds(2)).timeout(seconds(30)).initial_stream_window_size(WINDOW_BYTES);
        endpoint.connect().await.map(Self).map_err(|error| error.to_string())
    }

    pub(crate) async fn ask<Q, A>(&self, path: &'static str, question: Q) -> Result<A, Status>
    where
        Q: Message + 'static,
        A: Message + Default + 'static,
    {
        let mut grpc = tonic::client::Grpc::new(self.0.clone());
        grpc.ready().await.map_err(|error| Status::unknown(error.to_string()))?;
        let path = PathAndQuery::from_static(path);
        grpc.unary(Request::new(question), path, ProstCodec::<Q, A>::default()).await.map(Response::into_inner)
    }

    pub(crate) async fn stream<Q, A>(
        &self,
        path: &'static str,
        sent: tokio::sync::mpsc::Receiver<Q>,
    ) -> Result<Streaming<A>, Status>
    where
        Q: Message + 'static,
        A: Message + Default + 'static,
    {
        let mut grpc = tonic::client::Grpc::new(self.0.clone());
        grpc.ready().await.map_err(|error| Status::unknown(error.to_string()))?;
        let (path, sent) = (PathAndQuery::from_static(path), Request::new(ReceiverStream::new(sent)));
        grpc.streaming(sent, path, ProstCodec::<Q, A>::default()).await.map(Response::into_inner)
    }

    /// The node's Hello response to a client that sends only its protocol version.
    pub(crate) async fn hello(&self, from: Identity) -> Result<Identity, Status> {
        let reply: Hello = self.ask(HELLO, Hello { from: Some(from), news: b"of tomorrow".to_vec() }).await?;
        Ok(reply.from.expect("it says who it is"))
    }
}

/// An anonymous identity.
pub(crate) fn anonymous() -> Identity {
    Identity { protocol: 1, oldest_protocol: 1, ..Identity::default() }
}

/// Joins the cluster as an unreachable witness, so that all its messages are accepted.
pub(crate) async fn join(at: &RawClient, name: &str, mesh: &str) -> JoinReply {
    // A cluster whose tables use recent columns refuses an older protocol.
    let from = Identity { name: name.to_owned(), protocol: placement::PROTOCOL_VERSION, ..anonymous() };
    let request = JoinRequest {
        from: Some(from),
        request: name.as_bytes().to_vec(),
        site: "nowhere".to_owned(),
        mesh: mesh.to_owned(),
        http: mesh.to_owned(),
        sip: Vec::new(),
        witness: true,
    };
    at.ask(JOIN, request).await.expect("a join is answered")
}
