//! Throttling of password guessing.

use crate::fixture::{Peer, TestNode};
use crate::phones::{TABLES, contact, register};
use sip::digest::Challenge;
use sip::{Method, Name};
use std::time::Duration;

const SHORT_WAIT: Duration = Duration::from_millis(300);

#[tokio::test]
async fn password_guesser_is_throttled_then_ignored_without_affecting_others() {
    let bench = TestNode::start(71, 41_720, Vec::new(), TABLES).await;
    let guesser = Peer::bind(71).await;
    let phone = Peer::bind(72).await;
    let uri = format!("sip:{}", bench.address);
    guesser.send(&guesser.request_to(Method::Register, &uri, "alice").finish(), bench.address).await;
    let mut challenge = Challenge::choose(&guesser.expect().await.0).expect("a challenge");
    for guess in 0..60 {
        let answer = challenge.authorize("alice", &format!("guess {guess}"), "REGISTER", &uri, guess);
        let request = guesser.request_to(Method::Register, &uri, "alice").header(challenge.header(), answer);
        guesser.send(&request.finish(), bench.address).await;
    }
    let mut refused = 0;
    while let Some((response, _)) = guesser.next(SHORT_WAIT).await {
        assert_eq!(response.code(), Some(403));
        refused += 1;
    }
    assert_eq!(refused, 10);
    // The right password now gets no response either.
    let right = challenge.authorize("alice", "s3cret", "REGISTER", &uri, 99);
    let request = guesser.request_to(Method::Register, &uri, "alice").header(challenge.header(), right);
    guesser.send(&request.finish(), bench.address).await;
    assert!(guesser.next(SHORT_WAIT).await.is_none());
    let expires = (Name::Expires, "300".to_owned());
    let response = register(&phone, &bench, "alice", "s3cret", &[contact(&phone, ""), expires]).await;
    assert_eq!(response.code(), Some(200), "another address is another matter");
    bench.stop().await;
}
