//! `[[storage]]` and `[[sink]]` rows.

use crate::complaints;

#[test]
fn unusable_storage_or_sink_is_rejected_without_showing_its_secrets() {
    let keys = "s3_access_key = 'a'\ns3_secret_key = 'hush'";
    assert_eq!(
        complaints(&format!("[[storage]]\nname = 'a'\ns3_url = 'https://s3.example:9000/b/p/'\n{keys}")),
        [""; 0]
    );
    let temporary = format!("s3_url = 'https://b.s3.example'\n{keys}\ns3_session_token = '{}'", "hush".repeat(500));
    assert_eq!(complaints(&format!("[[storage]]\nname = 'a'\n{temporary}")), [""; 0]);
    for (more, because) in [
        (&*temporary.replace("hushhush", "hush hush"), "not a session token"),
        (&*temporary.replace("b.s3.example", "192.0.2.1:9000"), "not the URL of a bucket"),
        ("cdr_keep_days = 30\ncdr_mask_days = 30", "deleted before"),
        (keys, "needs `s3_url`"),
        (&*format!("s3_url = 'https://a:hush@s3.example/b'\n{keys}"), "not the URL of a bucket"),
        ("[[storage]]\nname = 'b'", "more than one"),
        ("[[sink]]\nname = 'store'\nkind = 'kafka'\nurl = 'kafka://k.example:9092/t'", "this name"),
        ("[[sink]]\nname = 's'\nkind = 'kafka'\nurl = 'postgres://a:hush@db.example/t'", "does not fit"),
        ("[[sink]]\nname = 's'\nkind = 'http'\nurl = 'https://billing.example'", "needs a `secret`"),
    ] {
        let messages = complaints(&format!("[[storage]]\nname = 'a'\n{more}"));
        assert!(matches!(&messages[..], [one] if one.contains(because) && !one.contains("hush")), "{messages:?}");
    }
}
