//! Uploading audio files with the API and with `tandem apply`.

use tests::Cluster;

const TABLES: &str = "
[[account]]
name = 'bakery'
currency = 'EUR'
self_service = { call_flows = true }
[[account]]
name = 'florist'
currency = 'EUR'
";

pub(crate) fn audio_is_converted_alike_by_command_and_api_and_stays_with_its_account(cluster: &Cluster<'_>) {
    let follower = cluster.other_than(&cluster.leader().expect("a leader"));
    let sample = tests::audio_sample();
    let tables = format!("{TABLES}[[announcement]]\nname = 'welcome'\nfile = '{sample}'");
    cluster.apply(follower.name(), &tables);
    let client: ureq::Agent = ureq::Agent::config_builder().http_status_as_error(false).proxy(None).build().into();
    let send = |method: &str, account: Option<&str>, name: &str, file: &[u8]| {
        let url = format!("{}/api/v1/announcements/{name}/audio", follower.node().url());
        let request = ureq::http::Request::builder().method(method).uri(url);
        let request = account.into_iter().fold(request, |request, account| request.header("Tandem-Account", account));
        let sent = match method {
            "GET" => client.run(request.body(()).expect("a request")),
            _ => client.run(request.body(file).expect("a request")),
        };
        let mut response = sent.expect("a response");
        (response.status().as_u16(), response.body_mut().read_to_vec().expect("a body"))
    };
    let (memo, bakery) = (std::fs::read(&sample).expect("a sample"), Some("bakery"));
    let (status, wav) = send("GET", None, "welcome", &[]);
    assert_eq!(status, 200);
    assert_eq!(send("PUT", bakery, "welcome", &memo).0, 200);
    assert!(send("GET", bakery, "bakery.welcome", &[]).1 == wav);

    // A minute is more than an account's usual request, and than one message between nodes.
    let long = [&wav[..40], &960_000_u32.to_le_bytes(), &vec![0x55; 960_000]].concat();
    assert_eq!(send("PUT", bakery, "welcome", &long).0, 200);
    assert_eq!(send("GET", bakery, "bakery.welcome", &[]).1.len(), long.len());
    assert!(send("GET", None, "welcome", &[]).1 == wav, "the provider's announcement is unchanged");

    assert_eq!(send("PUT", bakery, "welcome", b"<html></html>").0, 422);
    assert_eq!(send("PUT", Some("florist"), "welcome", &memo).0, 403);
    assert_eq!(send("GET", Some("florist"), "bakery.welcome", &[]).0, 404);
    assert_eq!(send("GET", bakery, "welcome", &[]).0, 404);
}
