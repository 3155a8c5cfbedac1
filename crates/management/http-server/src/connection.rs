//! The HTTP listener, with a connection limit and idle timeouts. At the limit, an idle connection is evicted for each
//! new one, so clients that hold connections open cannot lock others out.

use parking_lot::Mutex;
use std::collections::HashMap;
use std::fs::File;
use std::io;
use std::net::IpAddr;
use std::pin::Pin;
use std::sync::atomic::{AtomicBool, AtomicU64, AtomicUsize, Ordering};
use std::sync::{Arc, Weak};
use std::task::{Context, Poll};
use std::time::Duration;
use tokio::io::{AsyncRead, AsyncWrite, ReadBuf};
use tokio::net::{TcpListener, TcpStream};
use tokio::sync::{Notify, OwnedSemaphorePermit, Semaphore};
use tokio::time::{Instant, Sleep, sleep, timeout};

/// The errno for reaching the process's file descriptor limit (accept(2)). The same on every Linux.
const EMFILE: i32 = 24;

/// The most concurrent connections. Further ones wait in the kernel's backlog.
pub(crate) const MAX_CONNECTIONS: usize = 256;

/// The most open event streams. They have their own limit, so that they leave the request slots free.
pub(crate) const MAX_EVENT_STREAMS: usize = 48;

/// Marks a response that counts against [`MAX_EVENT_STREAMS`] instead of holding a request slot.
#[derive(Clone, Copy)]
pub(crate) struct EventStreamMarker;

/// The retry delay after a failed accept, such as for lack of file descriptors, and while waiting for a connection
/// slot.
const ACCEPT_RETRY_DELAY: Duration = Duration::from_millis(100);

/// File descriptors held in reserve for when the process runs out. Liveness checks must still be answered, or the node
/// is killed with all its calls.
const RESERVED_DESCRIPTORS: usize = 8;

/// The write timeout: a peer that reads nothing of its response for this long is disconnected.
const WRITE_TIMEOUT: Duration = Duration::from_secs(30);

/// The timeout for each request's headers. It starts when the previous response is fully sent, so it does not affect
/// slow readers.
pub(crate) const HEADER_TIMEOUT: Duration = Duration::from_secs(30);

/// A listener that limits its connections.
pub(crate) struct BoundedListener {
    listener: TcpListener,
    places: Arc<Semaphore>,
    guests: Mutex<Vec<Weak<ClientActivity>>>,
    spare: Mutex<Vec<File>>,
    opened: Instant,
    idle: Duration,
}

impl BoundedListener {
    /// Creates a listener that closes connections without traffic for `idle`.
    pub(crate) fn new(listener: TcpListener, idle: Duration) -> Self {
        let places = Arc::new(Semaphore::new(MAX_CONNECTIONS));
        Self { listener, places, guests: Mutex::default(), spare: Mutex::default(), opened: Instant::now(), idle }
    }

    /// Reopens the [`RESERVED_DESCRIPTORS`] file descriptors that are held in reserve, as far as any are available.
    fn save(&self) {
        let mut spare = self.spare.lock();
        let missing = RESERVED_DESCRIPTORS - spare.len();
        spare.extend((0..missing).map_while(|_| File::open("/dev/null").ok()));
    }

    /// Releases a spare descriptor; `false` if there is none.
    fn spend(&self) -> bool {
        self.spare.lock().pop().is_some()
    }

    /// Accepts the next connection. Not cancel-safe: dropping the future may lose an accepted connection.
    pub(crate) async fn accept(&self) -> Connection {
        loop {
            self.save();
            let mut accepted = self.listener.accept().await;
            while accepted.as_ref().is_err_and(|error| error.raw_os_error() == Some(EMFILE)) && self.spend() {
                accepted = self.listener.accept().await;
            }
            match accepted {
                Ok((stream, from)) => {
                    let guest = self.welcome(self.place().await, from.ip());
                    return Connection::new(stream, self.idle, guest);
                }
                Err(error) => {
                    tracing::debug!(%error, "http: failed to accept a connection");
                    sleep(ACCEPT_RETRY_DELAY).await;
                }
            }
        }
    }

    async fn place(&self) -> OwnedSemaphorePermit {
        loop {
            if let Ok(place) = Arc::clone(&self.places).try_acquire_owned() {
                return place;
            }
            self.ask_one_to_leave();
            if let Ok(Ok(place)) = timeout(ACCEPT_RETRY_DELAY, Arc::clone(&self.places).acquire_owned()).await {
                return place;
            }
        }
    }

    fn welcome(&self, place: OwnedSemaphorePermit, from: IpAddr) -> Arc<ClientActivity> {
        let guest = ClientActivity {
            place,
            from,
            asked: AtomicUsize::new(0),
            since: AtomicU64::new(0),
            opened: self.opened,
            leaves: AtomicBool::new(false),
            leave: Notify::new(),
        };
        guest.rests();
        let guest = Arc::new(guest);
        let mut guests = self.guests.lock();
        guests.retain(|guest| guest.strong_count() > 0);
        guests.push(Arc::downgrade(&guest));
        guest
    }

    /// Evicts the longest-idle connection of the address with the most idle connections, so a flood from one address
    /// does not affect others.
    fn ask_one_to_leave(&self) {
        let mut idle: Vec<Arc<ClientActivity>> = self.guests.lock().iter().filter_map(Weak::upgrade).collect();
        idle.retain(|guest| guest.asked.load(Ordering::Acquire) == 0 && !guest.leaves.load(Ordering::Acquire));
        let mut from: HashMap<IpAddr, usize> = HashMap::new();
        idle.iter().for_each(|guest| *from.entry(guest.from).or_default() += 1);
        if let Some(guest) = idle.iter().max_by_key(|guest| (from[&guest.from], guest.rest())) {
            metrics::counter!("tandem_http_evicted_total").increment(1);
            guest.leaves.store(true, Ordering::Release);
            guest.leave.notify_one();
        }
    }
}

/// The activity state of one client connection.
pub(crate) struct ClientActivity {
    #[allow(dead_code, reason = "held as long as the connection is there")]
    place: OwnedSemaphorePermit,
    from: IpAddr,
    /// The number of requests not yet fully answered.
    asked: AtomicUsize,
    /// When the connection became idle, in microseconds since the listener was created.
    since: AtomicU64,
    opened: Instant,
    /// The connection was selected for eviction.
    leaves: AtomicBool,
    leave: Notify,
}

impl ClientActivity {
    /// The client's source address.
    pub(crate) const fn address(&self) -> IpAddr {
        self.from
    }

    /// Restarts the idle time, after a response or on connecting.
    pub(crate) fn rests(&self) {
        self.since.store(self.now(), Ordering::Release);
    }

    fn now(&self) -> u64 {
        u64::try_from(self.opened.elapsed().as_micros()).unwrap_or(u64::MAX)
    }

    /// When the connection became idle; `None` during a request.
    fn rests_since(&self) -> Option<Instant> {
        let since = || self.opened + Duration::from_micros(self.since.load(Ordering::Acquire));
        (self.asked.load(Ordering::Acquire) == 0).then(since)
    }

    fn rest(&self) -> u64 {
        self.now().saturating_sub(self.since.load(Ordering::Acquire))
    }

    /// Returns when the connection is evicted.
    pub(crate) async fn has_to_leave(&self) {
        loop {
            self.leave.notified().await;
            if self.asked.load(Ordering::Acquire) == 0 {
                return;
            }
            // A request arrived at the last moment.
            self.leaves.store(false, Ordering::Release);
        }
    }

    /// Marks a request as active, which prevents eviction until its response is fully sent.
    pub(crate) fn asks(self: &Arc<Self>) -> ActivityGuard {
        self.asked.fetch_add(1, Ordering::AcqRel);
        ActivityGuard(Arc::clone(self))
    }
}

/// Held while a request is answered.
pub(crate) struct ActivityGuard(Arc<ClientActivity>);

impl Drop for ActivityGuard {
    fn drop(&mut self) {
        self.0.rests();
        self.0.asked.fetch_sub(1, Ordering::AcqRel);
    }
}

/// A connection with idle, header and write timeouts.
pub(crate) struct Connection {
    stream: TcpStream,
    timer: Pin<Box<Sleep>>,
    /// The write timeout, running while the peer reads nothing.
    stuck: Option<Pin<Box<Sleep>>>,
    /// The deadline for the next request.
    head: Pin<Box<Sleep>>,
    /// When data was last sent.
    sent: Instant,
    idle: Duration,
    timeout: Duration,
    guest: Arc<ClientActivity>,
}

impl Connection {
    fn new(stream: TcpStream, idle: Duration, guest: Arc<ClientActivity>) -> Self {
        let (timer, head, timeout) = (Box::pin(sleep(idle)), Box::pin(sleep(HEADER_TIMEOUT)), HEADER_TIMEOUT);
        Self { stream, timer, stuck: None, head, sent: Instant::now(), idle, timeout, guest }
    }

    /// Whether the timeout for the next request has expired.
    fn is_silent(&mut self, cx: &mut Context<'_>) -> bool {
        let Some(since) = self.guest.rests_since().filter(|_| self.stuck.is_none()) else { return false };
        self.head.as_mut().reset(since.max(self.sent) + self.timeout);
        self.head.as_mut().poll(cx).is_ready()
    }

    /// The connection's activity state.
    pub(crate) fn guest(&self) -> &Arc<ClientActivity> {
        &self.guest
    }

    /// Whether the peer starts with a TLS handshake, judged by the first record's type (RFC 8446 §5.1). Waits for the
    /// first byte.
    ///
    /// # Errors
    /// Returns the socket's I/O error.
    pub(crate) async fn begins_tls(&self) -> io::Result<bool> {
        const TLS_HANDSHAKE_RECORD: u8 = 22;
        let mut first = [0];
        Ok(self.stream.peek(&mut first).await? == 1 && first[0] == TLS_HANDSHAKE_RECORD)
    }

    /// Passes on the result of a read, or returns a timeout if the connection has been idle too long.
    fn heard<T>(&mut self, cx: &mut Context<'_>, moved: Poll<io::Result<T>>) -> Poll<io::Result<T>> {
        if moved.is_ready() {
            self.timer.as_mut().reset(Instant::now() + self.idle);
            return moved;
        }
        if self.is_silent(cx) {
            return Poll::Ready(Err(io::ErrorKind::TimedOut.into()));
        }
        self.timer.as_mut().poll(cx).map(|()| Err(io::ErrorKind::TimedOut.into()))
    }

    /// Like [`Self::heard`] for writes, with the shorter write timeout.
    fn track_write<T>(&mut self, cx: &mut Context<'_>, moved: Poll<io::Result<T>>) -> Poll<io::Result<T>> {
        if moved.is_ready() {
            self.sent = Instant::now();
            if self.stuck.take().is_some() {
                // Wake the reader, which starts the timeout for the next request.
                cx.waker().wake_by_ref();
            }
            self.timer.as_mut().reset(self.sent + self.idle);
            return moved;
        }
        let timeout = WRITE_TIMEOUT.min(self.idle);
        let stuck = self.stuck.get_or_insert_with(|| Box::pin(sleep(timeout)));
        stuck.as_mut().poll(cx).map(|()| Err(io::ErrorKind::TimedOut.into()))
    }
}

impl AsyncRead for Connection {
    fn poll_read(mut self: Pin<&mut Self>, cx: &mut Context<'_>, buffer: &mut ReadBuf<'_>) -> Poll<io::Result<()>> {
        let moved = Pin::new(&mut self.stream).poll_read(cx, buffer);
        self.heard(cx, moved)
    }
}

impl AsyncWrite for Connection {
    fn poll_write(mut self: Pin<&mut Self>, cx: &mut Context<'_>, bytes: &[u8]) -> Poll<io::Result<usize>> {
        let moved = Pin::new(&mut self.stream).poll_write(cx, bytes);
        self.track_write(cx, moved)
    }

    fn poll_write_vectored(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        slices: &[io::IoSlice<'_>],
    ) -> Poll<io::Result<usize>> {
        let moved = Pin::new(&mut self.stream).poll_write_vectored(cx, slices);
        self.track_write(cx, moved)
    }

    fn is_write_vectored(&self) -> bool {
        self.stream.is_write_vectored()
    }

    fn poll_flush(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.stream).poll_flush(cx)
    }

    fn poll_shutdown(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.stream).poll_shutdown(cx)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::net::SocketAddr;
    use std::pin::pin;
    use tokio::io::{AsyncReadExt, AsyncWriteExt};
    use tokio::net::TcpSocket;

    const WAIT_TIMEOUT: Duration = Duration::from_secs(10);

    async fn bounded_listener(idle: Duration) -> (BoundedListener, SocketAddr) {
        let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let address = listener.local_addr().unwrap();
        (BoundedListener::new(listener, idle), address)
    }

    async fn connect(to: SocketAddr, last: u8) -> TcpStream {
        let socket = TcpSocket::new_v4().unwrap();
        socket.bind(([127, 0, 0, last], 0).into()).unwrap();
        socket.connect(to).await.unwrap()
    }

    #[tokio::test]
    async fn idle_connection_times_out() {
        let (bounded_listener, address) = bounded_listener(Duration::from_millis(30)).await;
        let mut client = TcpStream::connect(address).await.unwrap();
        let mut connection = bounded_listener.accept().await;
        client.write_all(b"GE").await.unwrap();
        let mut bytes = [0; 2];
        connection.read_exact(&mut bytes).await.unwrap();
        let error = connection.read_exact(&mut bytes).await.unwrap_err();
        assert_eq!(error.kind(), io::ErrorKind::TimedOut);
        // A client that sends a request and never reads the response.
        let block = vec![0; 1 << 20];
        let error = loop {
            if let Err(error) = connection.write_all(&block).await {
                break error;
            }
        };
        assert_eq!(error.kind(), io::ErrorKind::TimedOut);
    }

    #[tokio::test]
    async fn header_timeout_starts_after_the_response_is_read() {
        let (bounded_listener, address) = bounded_listener(Duration::from_secs(60)).await;
        let mut client = TcpStream::connect(address).await.unwrap();
        let mut connection = bounded_listener.accept().await;
        connection.timeout = Duration::from_millis(50);
        let guest = Arc::clone(connection.guest());
        let (mut from, mut to) = tokio::io::split(connection);
        // More than the socket buffer holds, so that some data waits for the reader.
        let answer = vec![b'x'; 8 << 20];
        let reading = async {
            sleep(Duration::from_millis(300)).await;
            client.read_exact(&mut vec![0; answer.len()]).await.unwrap();
        };
        let sending = async {
            to.write_all(&answer).await.unwrap();
            Instant::now()
        };
        let waiting = async { (from.read_u8().await.unwrap_err().kind(), Instant::now()) };
        let (sent, (error, ended), ()) = tokio::join!(sending, waiting, reading);
        assert!(
            error == io::ErrorKind::TimedOut && ended >= sent,
            "a slow reader gets all of it, and is then expected to ask"
        );
        let asking = guest.asks();
        assert!(guest.rests_since().is_none(), "nobody is hurried while he is answered");
        drop(asking);
        assert!(guest.rests_since().is_some());
    }

    #[tokio::test]
    async fn a_connection_that_is_being_answered_keeps_its_slot() {
        let (bounded_listener, address) = bounded_listener(Duration::from_secs(60)).await;
        let (mut clients, mut connections, mut asking) = (Vec::new(), Vec::new(), Vec::new());
        for _ in 0..MAX_CONNECTIONS {
            clients.push(TcpStream::connect(address).await.unwrap());
            let connection = bounded_listener.accept().await;
            asking.push(connection.guest().asks());
            connections.push(connection);
        }
        clients.push(TcpStream::connect(address).await.unwrap());
        let mut next = pin!(bounded_listener.accept());
        assert!(timeout(ACCEPT_RETRY_DELAY * 3, &mut next).await.is_err(), "there is no place");
        drop((connections.pop(), asking.pop()));
        timeout(WAIT_TIMEOUT, next).await.unwrap();
    }

    #[tokio::test]
    async fn idle_connections_are_evicted_first() {
        let (bounded_listener, address) = bounded_listener(Duration::from_secs(60)).await;
        let (mut clients, mut connections) = (Vec::new(), Vec::new());
        for nth in 0..MAX_CONNECTIONS {
            clients.push(connect(address, if nth == 0 { 9 } else { 1 }).await);
            connections.push(bounded_listener.accept().await);
        }
        // The first connection is the only one from its address, and the second has a request in progress.
        let asking = connections[1].guest().asks();
        clients.push(connect(address, 1).await);
        let third = connections.remove(2);
        let leaves = tokio::spawn(async move {
            let guest = Arc::clone(third.guest());
            guest.has_to_leave().await;
            drop(third);
        });
        timeout(WAIT_TIMEOUT, bounded_listener.accept()).await.unwrap();
        leaves.await.unwrap();
        drop(asking);
    }
}
