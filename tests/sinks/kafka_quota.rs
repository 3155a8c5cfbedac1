//! A broker that stores each request and then throttles the producer (KIP-219), which librdkafka's mock cannot do.

use std::io::{Read as _, Write as _};
use std::net::{TcpListener, TcpStream};
use std::time::{Duration, Instant};

const THROTTLE_MS: u16 = 300;

/// Serves the topic `cdr` with one partition, until the client closes. Returns the times of its Produce requests.
fn serve(mut socket: TcpStream) -> std::io::Result<Vec<Instant>> {
    let (port, mut produced, mut length) = (socket.local_addr()?.port(), Vec::new(), [0; 4]);
    let topic: &[u8] = b"\0\x03cdr\0\0\0\x01";
    while produced.len() < 10 && socket.read_exact(&mut length).is_ok() {
        let mut request = vec![0; u32::from_be_bytes(length) as usize];
        socket.read_exact(&mut request)?;
        let body = match request[1] {
            // ApiVersions 3, which offers Produce 3 and Metadata 0.
            18 => [&[0, 0, 3][..], &[0, 0, 0, 3, 0, 3, 0], &[0, 3, 0, 0, 0, 0, 0], &[0; 5]].concat(),
            // Metadata: broker 0 leads partition 0.
            3 => {
                let broker: &[u8] = b"\0\0\0\x01\0\0\0\0\0\x09127.0.0.1\0\0";
                [broker, &port.to_be_bytes(), &[0, 0, 0, 1, 0, 0], topic, &[0; 18]].concat()
            }
            _ => {
                produced.push(Instant::now());
                [&[0, 0, 0, 1], topic, &[0; 24], &THROTTLE_MS.to_be_bytes()].concat()
            }
        };
        socket.write_all(&[&(body.len() as u32 + 4).to_be_bytes(), &request[4..8], &body].concat())?;
    }
    Ok(produced)
}

#[test]
#[ignore = "needs the feature `kafka`"]
fn kafka_throttling_delays_the_next_request_and_repeats_none() {
    let listener = TcpListener::bind("127.0.0.1:0").unwrap();
    let url = format!("kafka://{}/cdr", listener.local_addr().unwrap());
    let config: cdr_sinks::SinkConfig =
        serde_json::from_value(serde_json::json!({ "kind": "kafka", "url": url })).unwrap();
    // The first connection only finds the leader.
    let broker = std::thread::spawn(move || {
        listener.incoming().take(2).flat_map(|socket| socket.and_then(serve).unwrap()).collect::<Vec<_>>()
    });
    assert_eq!(config.open().unwrap().write(&crate::delivery::rows(0..500)), Ok(Vec::new()));
    let [first, second] = broker.join().unwrap().try_into().expect("400 rows and 100");
    assert!(second - first >= Duration::from_millis(THROTTLE_MS.into()));
}
