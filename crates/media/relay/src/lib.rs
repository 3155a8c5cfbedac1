//! The media relay: sessions that connect the audio, video and fax streams of two call legs, and the worker threads
//! that forward packets.
//!
//! [`session`] is pure: it routes packets, latches onto addresses and measures quality, without sockets or a clock. The
//! workers own the sockets and carry out its decisions. The switch uses a [`Handle`] to allocate ports, pass on each
//! side's negotiated SDP parameters, and get statistics when the call ends.
//!
//! The packet path has no actors, locks or allocations; tapped RTCP adds only the cost of the tap. Sessions that
//! need transcoding or another media service run the `transcoder` crate on separate threads. Plain RTP can be handed to
//! the kernel through the `fastpath` crate. This crate never parses SDP or depends on calls.

mod command;
mod counters;
mod drop_reason;
mod dtls_timers;
mod error;
mod event;
mod fork;
mod former_parties;
mod handle;
mod interfaces;
mod lease;
mod listeners;
mod media;
mod null_relay;
mod options;
mod parked_ports;
mod port_history;
mod port_pool;
mod probe;
pub mod session;
mod shard;
mod shared_sockets;
mod slots;
mod socket;
mod socket_poller;
mod start;
mod stray_media;
mod sys;
mod worker;

pub use counters::MetricsSnapshot;
pub use drop_reason::{DropCounts, DropReason};
pub use error::Error;
pub use event::{AudioGaps, EventSink, FinalSessionStats, RtcpPacket, RtcpTap, SessionEvent, SideStats};
pub use fastpath::CRASH_FORWARDING_PERIOD;
pub use handle::{AllocatedSession, Handle, StreamRtpAddresses};
pub use listeners::{AudioTapListener, AudioTapPurpose, BridgeAudioSender};
pub use media::{
    Component, MediaEngineCommand, NegotiatedPayloadType, NegotiationStage, PayloadKind, PortRequest,
    RecorderForkTarget, RemoteAddress, SessionId, Side, SrtpProtection, StreamProtocol, StreamSdpUpdate,
};
pub use null_relay::NullSession;
pub use options::{AUDIO_DSCP, Options, VIDEO_DSCP, monotonic};
pub use primitives::ip::IpNetwork;
pub use probe::HealthProbePort;
pub use shard::{ShardMessage, spawn_shard};
pub use shared_sockets::SharedSockets;
pub use start::StandaloneRelay;
