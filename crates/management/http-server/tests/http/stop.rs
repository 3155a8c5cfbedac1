//! The end of the server.

use crate::server::{TestServer, recorder};
use http_server::{Listener, Options};
use std::io::{Read, Write};
use std::net::TcpStream;
use std::time::Duration;

#[test]
fn server_stops_despite_an_unfinished_request() {
    let server = TestServer::new();
    let runtime = tokio::runtime::Runtime::new().unwrap();
    let options = Options::new("127.0.0.1:0".parse().unwrap());
    let (stop, notify) = tokio::sync::oneshot::channel::<()>();
    runtime.block_on(async {
        let listener = Listener::bind(&options).await.unwrap();
        let mut server = listener.server(server.control.clone(), server.tables.clone(), recorder());
        let address = server.address();
        let task = tokio::spawn(async move { server.serve(async { _ = notify.await }).await });
        let mut client = TcpStream::connect(address).unwrap();
        let request = "POST /api/v1/rollback HTTP/1.1\r\nhost: localhost\r\ncontent-type: application/json\r\n\
            content-length: 100\r\nexpect: 100-continue\r\n\r\n";
        client.write_all(request.as_bytes()).unwrap();
        let mut head = [0; 12];
        client.read_exact(&mut head).unwrap();
        assert_eq!(&head, b"HTTP/1.1 100", "the answer is under way");
        stop.send(()).unwrap();
        tokio::time::timeout(Duration::from_secs(10), task).await.expect("it stops").unwrap();
        let again = Options::new(address);
        Listener::bind(&again).await.expect("the port is free");
    });
}
