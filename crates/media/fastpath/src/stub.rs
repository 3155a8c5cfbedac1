//! The types of a build without the `ebpf` feature. They have no values; the other modules document the methods.
#![allow(missing_docs, clippy::missing_errors_doc, reason = "the same interface as with the feature")]

use crate::{Error, ForwardedPacket, ForwardingRule, Settings};
use std::net::SocketAddr;
use std::os::fd::BorrowedFd;
use std::sync::Arc;
use std::time::Duration;

pub enum FastPath {}

pub enum InstalledFlow {}

pub struct SocketSteeringProgram(std::convert::Infallible);

pub const fn drop_capabilities() {}

#[must_use]
pub const fn run_if_keeper() -> Option<std::process::ExitCode> {
    None
}

impl FastPath {
    pub fn load(_: &Settings<'_>) -> Result<Self, Error> {
        Err(Error::NotBuilt)
    }

    #[must_use]
    pub fn interfaces(&self) -> &[String] {
        match *self {}
    }

    pub fn attach(&self) -> Result<Vec<String>, Error> {
        match *self {}
    }

    pub fn ensure_keeper(&self) -> std::io::Result<()> {
        match *self {}
    }

    pub fn set_deadline(&self, _: Duration) {
        match *self {}
    }

    #[must_use]
    pub fn insert(self: &Arc<Self>, _: &ForwardingRule, _: usize, _: [u64; 2]) -> Option<InstalledFlow> {
        match **self {}
    }

    #[must_use]
    pub fn flows(&self, _: usize) -> u32 {
        match *self {}
    }

    pub fn drain(&self, _: usize, _: impl FnMut(&ForwardedPacket)) {
        match *self {}
    }
}

impl SocketSteeringProgram {
    pub fn load(_: u32, _: u32) -> Result<Self, Error> {
        Err(Error::NotBuilt)
    }

    pub fn add_socket(&mut self, _: u32, _: BorrowedFd<'_>) -> Result<(), Error> {
        match self.0 {}
    }

    pub fn steer(&self, _: SocketAddr, _: u32) -> bool {
        match self.0 {}
    }

    pub fn release(&self, _: SocketAddr) {
        match self.0 {}
    }
}
