//! The relay on real sockets.

mod encrypted;
mod handshake;
mod kernel;
mod reuse;
mod sockets;
