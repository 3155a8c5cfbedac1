//! Which certificates are trusted, which listeners request one, and the reported cause of a failure.

use super::secure::{TestCa, between, edge, edge_of, names};
use super::*;
use crate::tls::TlsFiles;
use rcgen::{BasicConstraints, CertificateParams, DnType, IsCa, KeyPair, SanType};
use std::path::Path;
use std::process::Command;

/// A self-signed certificate with `CA:TRUE`, as `openssl req -x509` makes it.
fn self_signed(folder: &Path, holder: &str, change: impl FnOnce(&mut CertificateParams)) -> TlsFiles {
    let (key, mut parameters) = (KeyPair::generate().expect("a key"), CertificateParams::default());
    parameters.is_ca = IsCa::Ca(BasicConstraints::Unconstrained);
    change(&mut parameters);
    let files = TlsFiles {
        cert: folder.join(format!("{holder}.pem")),
        key: folder.join(format!("{holder}.key")),
        ..TlsFiles::default()
    };
    std::fs::write(&files.cert, parameters.self_signed(&key).expect("signs").pem()).expect("writes");
    std::fs::write(&files.key, key.serialize_pem()).expect("writes");
    files
}

/// Sends one message to a gateway named `pbx.test`; the names that the gateway sees, or why TLS failed.
async fn call(own: TlsFiles, gateway: TlsFiles) -> Result<String, TlsFault> {
    let mut gateway = edge("127.0.61.51:0", Certificates::load(gateway).expect("loads"), "").await;
    let own = edge("127.0.61.52:0", Certificates::load(own).expect("loads"), "pbx.test").await;
    let to = between(&own, &gateway);
    let fault = own.transports.tls_fault(to.remote);
    own.transports.send(message("").into(), &to, None);
    let outcome = tokio::select! {
        fault = fault => Err(fault),
        (_, flow) = gateway.next() => Ok(flow),
    };
    let outcome = outcome.map(|flow| names(&gateway, &flow));
    own.stop().await;
    gateway.stop().await;
    outcome
}

#[tokio::test]
async fn self_signed_gateway_is_trusted_if_listed_and_named_or_if_pinned() {
    let folder = tempfile::tempdir().expect("a directory");
    let make = |holder, change: &dyn Fn(&mut CertificateParams)| self_signed(folder.path(), holder, change);
    let own = make("own", &|_| {});
    let by_dns =
        make("dns", &|to| to.subject_alt_names = vec![SanType::DnsName("pbx.test".try_into().expect("ASCII"))]);
    let by_uri =
        make("uri", &|to| to.subject_alt_names = vec![SanType::URI("sip:pbx.test".try_into().expect("ASCII"))]);
    let by_cn = make("cn", &|to| to.distinguished_name.push(DnType::CommonName, "PBX.test"));
    let nameless = make("nameless", &|to| to.distinguished_name.push(DnType::CommonName, "localhost"));
    let expired = make("expired", &|to| to.not_after = rcgen::date_time_ymd(2001, 1, 1));
    let listing = |gateway: &TlsFiles| TlsFiles { gateway_ca: Some(gateway.cert.clone()), ..own.clone() };
    let pinning =
        |host: &str, to: &TlsFiles| TlsFiles { pinned: [(host.to_owned(), to.cert.clone())].into(), ..own.clone() };
    for (own, gateway, expected) in [
        (own.clone(), &by_dns, Err(TlsFault::Untrusted)),
        (listing(&by_dns), &by_dns, Ok(())),
        (listing(&by_uri), &by_uri, Ok(())),
        (listing(&by_cn), &by_cn, Ok(())),
        (listing(&nameless), &nameless, Err(TlsFault::WrongName)),
        (listing(&expired), &expired, Err(TlsFault::Expired)),
        (pinning("PBX.test", &nameless), &nameless, Ok(())),
        (pinning("other.test", &by_dns), &by_dns, Err(TlsFault::Untrusted)),
        (
            TlsFiles { gateway_ca: Some(by_dns.cert.clone()), ..pinning("pbx.test", &nameless) },
            &by_dns,
            Err(TlsFault::Untrusted),
        ),
    ] {
        assert_eq!(call(own.clone(), gateway.clone()).await.map(drop), expected, "{own:?} to {gateway:?}");
    }
}

#[tokio::test]
async fn only_client_ca_and_pins_identify_a_client_and_only_on_listeners_that_ask() {
    let authority = TestCa::new();
    let (own, pbx) = (authority.sign("own", "own.test"), authority.sign("pbx", "pbx.test"));
    let without_ca = TlsFiles { client_ca: None, ..pbx.clone() };
    for (gateway, expected) in [
        (pbx.clone(), "own.test"),
        (TlsFiles { request_certificate: Some(Vec::new()), ..pbx.clone() }, ""),
        (TlsFiles { gateway_ca: Some(authority.file("ca.pem")), ..without_ca.clone() }, ""),
        (TlsFiles { pinned: [("pin.test".to_owned(), own.cert.clone())].into(), ..without_ca }, "pin.test"),
    ] {
        assert_eq!(call(own.clone(), gateway.clone()).await.as_deref(), Ok(expected), "{gateway:?}");
    }
}

#[tokio::test]
async fn secure_websocket_requests_no_certificate() {
    let authority = TestCa::new();
    let certificates = Some(authority.certificates("own", "own.test"));
    let at = || vec!["127.0.61.53:0".parse().expect("an address")];
    let bench = edge_of(ListenerOptions { tls: at(), wss: at(), certificates, ..ListenerOptions::default() }, "").await;
    for (transport, expected) in [(Transport::Tls, true), (Transport::Wss, false)] {
        let mut client = tokio::process::Command::new("openssl");
        client.args(["s_client", "-msg", "-connect", &bench.local(transport).to_string()]);
        let output = client.stdin(std::process::Stdio::null()).output().await.expect("openssl runs");
        let output = String::from_utf8_lossy(&output.stdout);
        assert!(output.contains("Finished"), "{output}");
        assert_eq!(output.contains("CertificateRequest"), expected, "{transport:?}");
    }
    bench.stop().await;
}

#[tokio::test]
async fn phone_with_a_weak_certificate_connects_and_is_never_identified_by_it() {
    let authority = TestCa::new();
    let [cert, key] = ["weak.pem", "weak.key"].map(|name| authority.file(name));
    let mut make = Command::new("openssl");
    make.args(["req", "-x509", "-newkey", "rsa:1024", "-nodes", "-subj", "/CN=phone.test", "-out"]).arg(&cert);
    assert!(make.arg("-keyout").arg(&key).output().expect("openssl runs").status.success());
    let files =
        TlsFiles { pinned: [("phone.test".to_owned(), cert.clone())].into(), ..authority.sign("own", "own.test") };
    let mut bench = edge("127.0.61.54:0", Certificates::load(files).expect("loads"), "").await;
    let mut phone = tokio::process::Command::new("openssl");
    phone
        .args(["s_client", "-quiet", "-tls1_2", "-cipher", "DEFAULT:@SECLEVEL=0", "-cert"])
        .arg(&cert)
        .arg("-key")
        .arg(&key);
    phone.args(["-connect", &bench.local(Transport::Tls).to_string()]);
    let mut phone = phone.stdin(std::process::Stdio::piped()).kill_on_drop(true).spawn().expect("openssl runs");
    phone.stdin.as_mut().expect("piped").write_all(&message("")).await.expect("writes");
    let (_, flow) = bench.next().await;
    assert_eq!(names(&bench, &flow), "");
    phone.kill().await.expect("stops");
    bench.stop().await;
}
