//! Reads the PROXY protocol header (versions 1 and 2) with which a load balancer names the client of a connection.

use proxy_header::{Error, ParseConfig, ProxyHeader};
use std::io;
use std::net::SocketAddr;
use tokio::io::AsyncReadExt as _;
use tokio::net::TcpStream;

/// The shortest header: `PROXY UNKNOWN\r\n`.
const MIN_PROXY_HEADER_BYTES: usize = 15;
/// The longest header that is accepted, with the extensions of version 2.
const MAX_PROXY_HEADER_BYTES: usize = 2048;

/// Consumes the header and nothing after it, which belongs to TLS or SIP. Returns the client's address, or `None` for
/// the balancer's own connection, such as a health check.
///
/// # Errors
/// Fails if the connection ends first, or does not start with a valid header.
pub(crate) async fn client_of(stream: &mut TcpStream) -> io::Result<Option<SocketAddr>> {
    let mut header = vec![0; MIN_PROXY_HEADER_BYTES];
    stream.read_exact(&mut header).await?;
    loop {
        match ProxyHeader::parse(&header, ParseConfig { include_tlvs: false, ..ParseConfig::default() }) {
            Ok((header, _)) => {
                let client = header.proxied_address().map(|addresses| addresses.source);
                return Ok(client.map(|client| SocketAddr::new(client.ip().to_canonical(), client.port())));
            }
            Err(Error::BufferTooShort) if header.len() < MAX_PROXY_HEADER_BYTES => header.push(stream.read_u8().await?),
            Err(_) => return Err(io::Error::new(io::ErrorKind::InvalidData, "it is not a PROXY protocol header")),
        }
    }
}
