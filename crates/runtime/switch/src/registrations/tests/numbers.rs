//! A PBX or phone registers one of its numbers, and authenticates with its user name.

use super::*;

const NUMBERS: &str = "
    account = [{ name = 'acme', currency = 'EUR' }, { name = 'bravo', currency = 'EUR', domain = 'bravo.example' }]
    number = [
        { number = '+442071230000', account = 'acme', to = 'announcement:ringback' },
        { number = '+442071230001', account = 'acme', to = 'user:alice' },
        { number = '+442071230002', account = 'bravo', to = 'user:bob@bravo.example' },
    ]
    user = [
        { name = 'alice', account = 'acme', password = 's3cret', extension = '101' },
        { name = 'carol', account = 'acme', password = 's3cret' },
        { name = 'bob@bravo.example', account = 'bravo', password = 's3cret' },
    ]
    [[trunk]]
    name = 'office'
    account = 'acme'
    numbering = { country = 'GB' }
    ingress = { username = 'pbx', password = 's3cret', registers = true }
";

/// The final status of a REGISTER for `to`, after its challenge.
async fn status(node: SocketAddr, to: &str, login: &str, password: &str) -> u16 {
    let phone = UdpSocket::bind("127.0.74.2:0").await.expect("a port");
    let uri = format!("sip:{node}");
    let local = phone.local_addr().expect("bound");
    let mut challenge: Option<Challenge> = None;
    for cseq in 1..=2 {
        let mut request = MessageBuilder::request(Method::Register, &uri)
            .header(Name::Via, format_args!("SIP/2.0/UDP {local};branch=z9hG4bK{}-{cseq}", local.port()))
            .header(Name::From, format_args!("<sip:{to}>;tag=1"))
            .header(Name::To, format_args!("<sip:{to}>"))
            .header(Name::CallId, local.port())
            .header(Name::CSeq, format_args!("{cseq} REGISTER"))
            .header(Name::Contact, format_args!("<sip:s@{local}>"));
        if let Some(challenge) = challenge.as_mut() {
            request.add(challenge.header(), challenge.authorize(login, password, "REGISTER", &uri, 1));
        }
        phone.send_to(&request.finish(), node).await.expect("sends");
        let mut buffer = [0; 4096];
        let length = timeout(TEST_TIMEOUT, phone.recv(&mut buffer)).await.expect("in time").expect("reads");
        let response = Message::parse(bytes::Bytes::copy_from_slice(&buffer[..length])).expect("SIP");
        challenge = Challenge::choose(&response);
        if challenge.is_none() {
            return response.code().expect("a response");
        }
    }
    401
}

#[tokio::test]
async fn own_number_registers_the_party_of_the_digest_name() {
    let folder = tempfile::tempdir().expect("a folder");
    let (node, address) = node(folder.path()).await;
    apply(&node, NUMBERS, false).await;
    for (to, login, aor) in [
        ("+442071230000@test", "pbx", "sip:office@trunk.invalid"),
        ("02071230000@test", "pbx", "sip:office@trunk.invalid"),
        ("442071230001@test", "alice", "sip:alice@user.invalid"),
        ("101@test", "alice", "sip:alice@user.invalid"),
        ("+442071230002@bravo.example", "bob", "sip:bob@bravo.example@user.invalid"),
    ] {
        let bindings = || {
            node.components()
                .contacts
                .find_bindings(aor, supervise::now())
                .map_or(0, |aor| aor.contacts(supervise::now().mono).len())
        };
        let before = bindings();
        assert_eq!(status(address, to, login, "s3cret").await, 200, "{to}");
        assert_eq!(bindings(), before + 1, "{to}");
    }
    node.stop(Duration::ZERO).await;
}

#[tokio::test]
async fn number_of_another_account_or_user_cannot_be_registered() {
    let folder = tempfile::tempdir().expect("a folder");
    let (node, address) = node(folder.path()).await;
    apply(&node, NUMBERS, false).await;
    for (to, login, password) in [
        ("+442071230002@test", "pbx", "s3cret"),
        ("+442071230000@bravo.example", "bob", "s3cret"),
        ("+442071230001@test", "carol", "s3cret"),
        ("101@test", "carol", "s3cret"),
        ("alice@test", "pbx", "s3cret"),
        ("+442071239999@test", "pbx", "s3cret"),
        ("+442071230000@test", "pbx", "wrong"),
    ] {
        assert_eq!(status(address, to, login, password).await, 403, "{to} by {login}");
    }
    assert!(node.components().contacts.is_empty());
    node.stop(Duration::ZERO).await;
}
