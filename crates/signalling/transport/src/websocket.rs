//! SIP over WebSocket (RFC 7118), one SIP message per WebSocket message. Only clients connect, and each is reachable
//! only over its own connection.

use bytes::Bytes;
use futures_util::stream::{SplitSink, SplitStream};
use futures_util::{SinkExt as _, StreamExt as _};
use sip::frame::MAX_MESSAGE_BYTES;
use std::io;
use tokio::io::{AsyncRead, AsyncWrite, AsyncWriteExt as _};
pub(crate) use tokio_tungstenite::tungstenite::Error;
use tokio_tungstenite::tungstenite::error::ProtocolError;
use tokio_tungstenite::tungstenite::handshake::server::{ErrorResponse, Request, Response};
use tokio_tungstenite::tungstenite::http::{HeaderValue, StatusCode};
use tokio_tungstenite::tungstenite::protocol::{Role, WebSocketConfig};
use tokio_tungstenite::tungstenite::{Message, Utf8Bytes};
use tokio_tungstenite::{WebSocketStream, accept_hdr_async};

/// The subprotocol negotiation header.
const SUBPROTOCOL_HEADER: &str = "Sec-WebSocket-Protocol";
/// Size of each connection's read buffer.
const WEBSOCKET_READ_BUFFER_BYTES: usize = 8 << 10;
/// Limit of the write buffer. The library queues pongs even if the peer reads nothing.
const MAX_WEBSOCKET_WRITE_BUFFER_BYTES: usize = 4 * MAX_MESSAGE_BYTES;

/// The stream that carries a WebSocket: TCP or TLS.
pub(crate) trait ByteStream: AsyncRead + AsyncWrite + Send + Unpin {}

impl<S: AsyncRead + AsyncWrite + Send + Unpin> ByteStream for S {}

type Socket = WebSocketStream<Box<dyn ByteStream>>;

/// The read half of a WebSocket.
pub(crate) struct WebSocketReader(SplitStream<Socket>);

/// The write half of a WebSocket.
pub(crate) struct WebSocketWriter(SplitSink<Socket, Message>);

/// The response to a plain HTTP request, as sent by load balancers and by people who test the certificate in a browser.
const HTTP_UPGRADE_REQUIRED_RESPONSE: &[u8] =
    b"HTTP/1.1 426 Upgrade Required\r\nUpgrade: websocket\r\nConnection: Upgrade, close\r\n\
    Content-Type: text/plain\r\nContent-Length: 37\r\n\r\nThis port serves SIP over WebSocket.\n";

/// Performs the server side of the WebSocket handshake; `None` after answering a plain HTTP request.
pub(crate) async fn accept(mut carrier: Box<dyn ByteStream>) -> io::Result<Option<(WebSocketReader, WebSocketWriter)>> {
    // Only borrowed, so that it can still be answered if this fails. The handshake reads nothing past the request.
    match accept_hdr_async(&mut carrier, agree).await.map(drop) {
        Ok(()) => {}
        Err(Error::Protocol(
            ProtocolError::MissingConnectionUpgradeHeader
            | ProtocolError::MissingUpgradeWebSocketHeader
            | ProtocolError::WrongHttpMethod
            | ProtocolError::WrongHttpVersion,
        )) => {
            carrier.write_all(HTTP_UPGRADE_REQUIRED_RESPONSE).await?;
            carrier.shutdown().await?;
            return Ok(None);
        }
        Err(error) => return Err(io::Error::other(error)),
    }
    let config = WebSocketConfig::default()
        .read_buffer_size(WEBSOCKET_READ_BUFFER_BYTES)
        .max_write_buffer_size(MAX_WEBSOCKET_WRITE_BUFFER_BYTES)
        .max_message_size(Some(MAX_MESSAGE_BYTES))
        .max_frame_size(Some(MAX_MESSAGE_BYTES));
    let (writer, reader) = WebSocketStream::from_raw_socket(carrier, Role::Server, Some(config)).await.split();
    Ok(Some((WebSocketReader(reader), WebSocketWriter(writer))))
}

/// Requires the client to offer the `sip` subprotocol (RFC 7118 §4.1).
#[allow(clippy::result_large_err, reason = "the library's own type, once a connection")]
fn agree(request: &Request, mut response: Response) -> Result<Response, ErrorResponse> {
    let offered = request.headers().get_all(SUBPROTOCOL_HEADER).iter().filter_map(|value| value.to_str().ok());
    if offered.flat_map(|value| value.split(',')).any(|one| one.trim().eq_ignore_ascii_case("sip")) {
        response.headers_mut().insert(SUBPROTOCOL_HEADER, HeaderValue::from_static("sip"));
        return Ok(response);
    }
    let mut refusal =
        ErrorResponse::new(Some("this port serves SIP: request the WebSocket subprotocol `sip`\n".to_owned()));
    *refusal.status_mut() = StatusCode::BAD_REQUEST;
    Err(refusal)
}

impl WebSocketReader {
    /// The next message; empty for a ping or pong, and `None` once the peer has closed.
    pub(crate) async fn next(&mut self) -> Result<Option<Bytes>, Error> {
        match self.0.next().await {
            Some(Ok(Message::Text(text))) => Ok(Some(text.into())),
            Some(Ok(Message::Binary(bytes))) => Ok(Some(bytes)),
            // The library answers pings.
            Some(Ok(Message::Ping(_) | Message::Pong(_) | Message::Frame(_))) => Ok(Some(Bytes::new())),
            Some(Ok(Message::Close(_)) | Err(Error::ConnectionClosed | Error::AlreadyClosed)) | None => Ok(None),
            // Return an error, so that pending requests are notified.
            Some(Err(Error::Protocol(ProtocolError::ResetWithoutClosingHandshake))) => {
                Err(Error::Io(io::ErrorKind::UnexpectedEof.into()))
            }
            Some(Err(error)) => Err(error),
        }
    }
}

impl WebSocketWriter {
    /// Sends a text frame, or a binary one if the message is not UTF-8 (RFC 7118 §5).
    pub(crate) async fn send(&mut self, message: &Bytes) -> io::Result<()> {
        let text = Utf8Bytes::try_from(message.clone());
        let message = text.map_or_else(|_| Message::Binary(message.clone()), Message::Text);
        self.0.send(message).await.map_err(io::Error::other)
    }

    pub(crate) async fn ping(&mut self) -> io::Result<()> {
        self.0.send(Message::Ping(Bytes::new())).await.map_err(io::Error::other)
    }

    pub(crate) async fn close(&mut self) -> io::Result<()> {
        self.0.close().await.map_err(io::Error::other)
    }
}
