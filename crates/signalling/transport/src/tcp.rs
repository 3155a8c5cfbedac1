//! A TCP connection that fails quickly while it has data to deliver, but outlasts an outage while it is idle.
//!
//! Linux applies one user timeout (RFC 5482) to both data and keepalive probes. A value that suits data would end an
//! idle connection after a single lost probe. If the reset is lost too, the peer sends its next BYE into a dead
//! connection, and a request on a connection is not retransmitted (RFC 3261 §17.1.2.2).

use socket2::SockRef;
use std::io::{self, IoSlice};
use std::pin::Pin;
use std::task::{Context, Poll, Waker};
use std::time::Duration;
use tokio::io::{AsyncRead, AsyncWrite, ReadBuf};
use tokio::net::TcpStream;
use tokio::time::{Instant, Sleep, sleep_until};

/// The connection fails if data stays unacknowledged this long. By default Linux retransmits for 15 minutes.
const UNACKED_DATA_TIMEOUT: Duration = Duration::from_secs(10);
/// An idle connection fails if nothing arrives for this long, not even the response to a keepalive probe.
const DEAD_PEER_TIMEOUT: Duration = Duration::from_secs(120);
/// The time after a write by which its data has been acknowledged, or the connection has failed. Linux starts the user
/// timeout only with the first retransmission.
const MAX_TCP_WRITE_ACK_TIME: Duration = Duration::from_secs(20);

/// An established connection. Its timeout returns to that of an idle one only while a read is pending.
#[derive(Debug)]
pub(crate) struct TcpConnection {
    socket: TcpStream,
    /// The time of the last write, unless the connection is idle.
    written: Option<Instant>,
    timer: Pin<Box<Sleep>>,
    /// The task that waits to read from an idle connection. A write wakes it, so that it starts the timer.
    reader: Option<Waker>,
}

impl TcpConnection {
    pub(crate) fn new(socket: TcpStream) -> Self {
        let tcp = Self { socket, written: None, timer: Box::pin(sleep_until(Instant::now())), reader: None };
        tcp.set_timeout(DEAD_PEER_TIMEOUT);
        tcp
    }

    fn set_timeout(&self, timeout: Duration) {
        let _ = SockRef::from(&self.socket).set_tcp_user_timeout(Some(timeout));
    }

    fn note_write(&mut self) {
        if self.written.replace(Instant::now()).is_none() {
            self.set_timeout(UNACKED_DATA_TIMEOUT);
            self.reader.take().into_iter().for_each(Waker::wake);
        }
    }

    /// Returns to the idle timeout once the last write has settled, and otherwise arranges to be woken for that.
    fn poll_idle(&mut self, context: &mut Context<'_>) {
        while let Some(written) = self.written {
            if self.timer.as_mut().poll(context).is_pending() {
                return;
            }
            if self.timer.deadline() < written + MAX_TCP_WRITE_ACK_TIME {
                self.timer.as_mut().reset(written + MAX_TCP_WRITE_ACK_TIME);
            } else {
                self.written = None;
                self.set_timeout(DEAD_PEER_TIMEOUT);
            }
        }
        self.reader = Some(context.waker().clone());
    }
}

impl AsyncRead for TcpConnection {
    fn poll_read(
        mut self: Pin<&mut Self>,
        context: &mut Context<'_>,
        buffer: &mut ReadBuf<'_>,
    ) -> Poll<io::Result<()>> {
        let read = Pin::new(&mut self.socket).poll_read(context, buffer);
        if read.is_pending() {
            self.poll_idle(context);
        }
        read
    }
}

impl AsyncWrite for TcpConnection {
    fn poll_write(mut self: Pin<&mut Self>, context: &mut Context<'_>, bytes: &[u8]) -> Poll<io::Result<usize>> {
        self.note_write();
        Pin::new(&mut self.socket).poll_write(context, bytes)
    }

    fn poll_write_vectored(
        mut self: Pin<&mut Self>,
        context: &mut Context<'_>,
        slices: &[IoSlice<'_>],
    ) -> Poll<io::Result<usize>> {
        self.note_write();
        Pin::new(&mut self.socket).poll_write_vectored(context, slices)
    }

    fn is_write_vectored(&self) -> bool {
        self.socket.is_write_vectored()
    }

    fn poll_flush(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.socket).poll_flush(context)
    }

    fn poll_shutdown(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.socket).poll_shutdown(context)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};
    use tokio::net::TcpListener;
    use tokio::time::sleep;

    #[tokio::test(start_paused = true)]
    async fn the_short_timeout_applies_only_until_the_last_write_has_settled() {
        let listener = TcpListener::bind("127.0.0.1:0").await.expect("a port");
        let socket = TcpStream::connect(listener.local_addr().expect("bound")).await.expect("connects");
        let observed = SockRef::from(&socket).try_clone().expect("a descriptor");
        let timeout = || observed.tcp_user_timeout().expect("known");
        let (mut reader, mut writer) = tokio::io::split(TcpConnection::new(socket));
        let reading = tokio::spawn(async move { reader.read_u8().await });
        let second = Duration::from_secs(1);
        for _ in 0..2 {
            sleep(second).await;
            assert_eq!(timeout(), Some(DEAD_PEER_TIMEOUT));
            for _ in 0..2 {
                writer.write_all(b"\r\n").await.expect("written");
                sleep(MAX_TCP_WRITE_ACK_TIME - second).await;
                assert_eq!(timeout(), Some(UNACKED_DATA_TIMEOUT));
            }
            sleep(second).await;
        }
        reading.abort();
    }
}
