//! Valid documents, and the errors for invalid ones.

use crate::{EXAMPLE, complaints, read, tables_of};
use primitives::secret::{DigestAlgorithm, Ha1};
use schema::{CallerPolicy, Order, Redirect, Referral, Trunk, WithoutLeader};
use schema::{DEFAULT_REALM, Document, Row, RowKey, Tables};

/// The rows that the example refers to but does not define.
const REFERENCED_ROWS: &str = r#"
[[deck]]
name = "acme-sell"
currency = "EUR"
[[trunk]]
name = "alpha"
egress = { gateways = [{ address = "192.0.2.1" }] }
[[trunk]]
name = "beta"
egress = { gateways = [{ address = "[2001:db8::1]:5080", transport = "tcp" }] }
[[ported]]
number = "+447700900001"
lrn = "+447999000000"
[[screen]]
name = "world"
block_called = ["882"]
block_caller = ["4470"]
emergency = [{ number = "112", trunks = ["alpha", "beta"] }]
"#;

fn whole() -> String {
    format!("{EXAMPLE}{REFERENCED_ROWS}")
}

#[test]
fn example_document_parses() {
    let document = read(EXAMPLE).unwrap();
    assert_eq!(document.rows().count(), 8);
    let tables = tables_of(&whole());
    let trunk = &tables.trunks()["acme-pbx"];
    assert_eq!((trunk.channels, trunk.cps, trunk.max_call_seconds, trunk.session_expires), (30, 10, 14400, 1800));
    assert_eq!((trunk.redirect, trunk.refer), (Redirect::Follow, Referral::Pass));
    let ingress = trunk.ingress.as_ref().unwrap();
    assert_eq!(ingress.from[0].to_string(), "127.0.9.1/32");
    assert_eq!(ingress.ha1, Some(Ha1::of_password("acme-pbx", DEFAULT_REALM, "s3cret")));
    assert_eq!(ingress.caller_policy, CallerPolicy::Owned);
    assert_eq!((ingress.allow.len(), ingress.deny.len(), ingress.registers), (3, 1, true));
    let egress = trunk.egress.as_ref().unwrap();
    assert_eq!(egress.gateways[0].host_port(), ("127.0.9.10", Some(5080)));
    assert_eq!(egress.gateways[0].ping_seconds, 10);
    assert_eq!(&*egress.register.as_ref().unwrap().password, "p");
    assert_eq!(tables.plans()["retail"].head().order, Order::Cost);
    assert_eq!(tables.plans()["retail"].iter().next().unwrap().trunks[1].weight, 30);
    assert_eq!(tables.users()["alice"].ha1, Ha1::of_password("alice", DEFAULT_REALM, "…"));
    assert_eq!(tables.decks()["alpha-buy"].rates().next().unwrap().rate.to_string(), "0.0100");
    assert_eq!(tables.trunks()["beta"].egress.as_ref().unwrap().gateways[0].host_port(), ("2001:db8::1", Some(5080)));
}

#[test]
fn export_survives_a_round_trip() {
    let tables = tables_of(&whole());
    let text = tables.to_toml();
    let again = tables_of(&text);
    assert!(again == tables, "{text}");
    assert_eq!(again.to_toml(), text);
    assert!(!text.contains("s3cret"), "a password of ours must not be exported");
}

#[test]
fn a_trunk_specifies_what_a_node_does_without_the_quota_leader() {
    let with = |line: &str| {
        format!("[[trunk]]\nname = \"a\"\nchannels = 5\n{line}[trunk.egress]\ngateways = [{{ address = \"h\" }}]\n")
    };
    assert_eq!(tables_of(&with("")).trunks()["a"].without_leader, WithoutLeader::Spend);
    let tables = tables_of(&with("without_leader = \"refuse\"\n"));
    assert_eq!(tables.trunks()["a"].without_leader, WithoutLeader::Refuse);
    assert!(tables.to_toml().contains("without_leader = \"refuse\""));
    assert!(tables_of(&tables.to_toml()) == tables);
    complains(&with("without_leader = \"hope\"\n"), 4, "write spend, refuse");
}

#[test]
fn trunk_stored_without_the_quota_setting_still_loads() {
    let mut row = serde_json::to_value(Trunk::named("a")).unwrap();
    row.as_object_mut().unwrap().remove("without_leader");
    assert_eq!(serde_json::from_value::<Trunk>(row).unwrap(), Trunk::named("a"));
}

#[test]
fn user_or_trunk_can_require_a_stronger_digest() {
    let with = |table: &str, digest: &str| format!("[[{table}]]\nname = \"a\"\n{digest}");
    let line = with("user", "password = \"p\"\ndigest = \"sha-256\"\n");
    let trunk = with("trunk", "[trunk.ingress]\nusername = \"b\"\npassword = \"p\"\ndigest = \"SHA-256\"\n");
    let tables = tables_of(&format!("{line}{trunk}"));
    assert_eq!(tables.users()["a"].digest, DigestAlgorithm::Sha256);
    assert_eq!(tables.trunks()["a"].ingress.as_ref().unwrap().digest, DigestAlgorithm::Sha256);
    assert!(tables_of(&tables.to_toml()) == tables);
    assert_eq!(tables_of(&with("user", "password = \"p\"\n")).users()["a"].digest, DigestAlgorithm::Md5);
    complains(&with("user", "password = \"p\"\ndigest = \"SHA-1\"\n"), 4, "write MD5, SHA-256");
    let md5 = "ha1 = \"0123456789abcdef0123456789abcdef\"\n";
    complains(&with("user", &format!("{md5}digest = \"SHA-256\"\n")), 4, "needs `ha1_sha256`");
}

#[test]
fn escaped_text_survives_a_round_trip() {
    let text = "[[number]]\nnumber = \"+442071230000\"\nto = \"number:+49301234567\"\n\
                emergency_address = \"1 \\\"High\\\" St \\\\ ½\"";
    let tables = tables_of(text);
    assert!(tables_of(&tables.to_toml()) == tables);
}

#[test]
fn rows_keep_their_key_in_storage() {
    for row in tables_of(&whole()).rows() {
        let key = row.key();
        assert_eq!(RowKey::of_bytes(&key.to_bytes()), Some(key));
        let bytes = serde_json::to_vec(&row).unwrap();
        assert!(serde_json::from_slice::<Row>(&bytes).unwrap() == row);
    }
    assert_eq!(RowKey::of_bytes(b""), None);
    assert_eq!(RowKey::of_bytes(b"N123"), None);
    assert_eq!(RowKey::of_bytes(b"?abc"), None);
}

#[test]
fn files_are_merged_and_duplicate_names_rejected() {
    let account =
        |file: &str, lines: &str| (file.into(), format!("{lines}[[account]]\nname = \"a\"\ncurrency = \"EUR\"\n"));
    let both = [account("one.toml", ""), account("two.toml", "\n\n")];
    let errors = Document::parse(&both).unwrap_err();
    assert_eq!(
        errors[0].to_string(),
        "two.toml:3: `account a` is written a second time, first at one.toml:1; remove or rename one of them"
    );
    let user = ("two.toml".into(), "[[user]]\nname = \"u\"\naccount = \"a\"\npassword = \"p\"\n".to_owned());
    let document = Document::parse(&[account("one.toml", ""), user]).unwrap();
    assert!(Tables::default().plan_change(&document, schema::ApplyScope::Declare).is_ok());
}

/// The one complaint about a document begins with its line, and holds the words.
#[track_caller]
fn complains(text: &str, line: u32, words: &str) {
    let messages = complaints(text);
    assert_eq!(messages.len(), 1, "{messages:#?}");
    assert!(messages[0].starts_with(&format!("t.toml:{line}: ")), "{messages:#?}");
    assert!(messages[0].contains(words), "{messages:#?}");
    assert!(messages[0].contains("; "), "it does not say how to mend: {messages:#?}");
}

#[test]
fn toml_syntax_error_is_reported_with_its_line() {
    complains("[[account]]\nname = \"a\"\ncurrency = EUR\n", 3, "EUR has no quotes");
    complains("[[account]]\nname = \"a\"\nname = \"b\"\n", 3, "`name` appears twice, first on line 2");
}

#[test]
fn unknown_keys_are_refused() {
    complains("[[trunc]]\nname = \"a\"\n", 1, "did you mean `trunk`?");
    complains("[[account]]\nname = \"a\"\ncurrency = \"EUR\"\ncurency = \"EUR\"\n", 4, "did you mean `currency`?");
    let trunk = "[[trunk]]\nname = \"a\"\n[trunk.egress]\ngateways = [\n  { address = \"h\", port = 5 },\n]\n";
    complains(trunk, 5, "`gateways` has no key `port`");
}

#[test]
fn the_clusters_own_tables_are_refused() {
    complains("\n[[node]]\nname = \"a\"\n", 2, "`node` is managed by the cluster");
    complains("[[shard]]\n", 1, "`shard` is managed by the cluster");
}

#[test]
fn wrong_types_are_refused() {
    complains("[account]\nname = \"a\"\n", 1, "write each one as `[[account]]`");
    complains("[[deck.rate]]\nprefix = '44'\nrate = '1'\n", 1, "write `[[deck]]` with its `name` above");
    complains("[[group]]\nname = 'g'\nmembers = ['number:911']\n", 3, "with `+` and the country code");
    complains(
        "[[trunk]]\nname = \"a\"\nchannels = \"30\"\n[trunk.egress]\ngateways = [{ address = \"h\" }]\n",
        3,
        "a string, not a whole number",
    );
    complains(
        "[[trunk]]\nname = \"a\"\nchannels = -1\n[trunk.egress]\ngateways = [{ address = \"h\" }]\n",
        3,
        "out of range",
    );
    complains(
        "[[trunk]]\nname = \"a\"\nsession_expires = 60\n[trunk.egress]\ngateways = [{ address = \"h\" }]\n",
        3,
        "from 90",
    );
    complains("[[account]]\nname = \"a\"\ncurrency = \"EUR\"\nbilling = \"cash\"\n", 4, "write postpaid, prepaid");
    complains("[[account]]\nname = \"a b\"\ncurrency = \"EUR\"\n", 2, "is not a valid name");
    complains("[[account]]\ncurrency = \"EUR\"\n", 1, "has no `name`");
}

#[test]
fn invalid_key_causes_no_cascading_errors() {
    let account = "[[account]]\nname = \"a b\"\ncurrency = \"EUR\"\nplan = \"p\"\nchannels = 3\n";
    complains(account, 2, "is not a valid name");
    complains(&account.replace("a b", "a").replace("EUR", "€"), 3, "three capital letters");
    complains(
        "[[user]]\nname = \"a b\"\npassword = \"p\"\nplan = \"p\"\nextension = \"12\"\n",
        2,
        "is not a valid name",
    );
    complains("[[number]]\nnumber = \"4420\"\nto = \"plan:p\"\nring_seconds = 9\n", 2, "does not begin with `+`");
    let gateway = |address: &str| {
        format!(
            "[[trunk]]\nname = \"a\"\n[trunk.egress]\ntimeout_seconds = 9\ngateways = [{{ address = \"{address}\" }}]\n"
        )
    };
    complains(&gateway("sip:192.0.2.1"), 5, "is not a valid host");
    complains(&gateway("192.0.2.300:5080"), 5, "\"192.0.2.300\" is not an IP address");
    let route = "[[plan]]\nname = \"p\"\n[[plan.route]]\nprefix = [\"44\", \"49\"]\ntrunks = [\"t\"]\n";
    complains(route, 4, "write a `[[plan.route]]` for each");
    complains("[ingress]\nfrom = [\"192.0.2.1\"]\n", 1, "write `[trunk.ingress]`");
}

#[test]
fn unambiguous_values_are_accepted_in_any_notation() {
    let tables = tables_of(
        "[[account]]\nname = \"a\"\ncurrency = \"eur\"\nbilling = \"Prepaid\"\n[[user]]\nname = \"u\"\npassword = \"p\"\n\
         [[number]]\nnumber = \"+442071230000\"\nto = \"user: u\"\n",
    );
    assert_eq!(tables.accounts()["a"].currency.as_str(), "EUR");
    let spaced = "[[number]]\nnumber = \"+44 20 7123-0000\"\nto = \"number:+49301234567\"\n";
    assert_eq!(tables_of(spaced).numbers().keys().next().map(ToString::to_string).as_deref(), Some("+442071230000"));
    assert_eq!(tables.numbers().values().next().map(|row| row.to.to_string()).as_deref(), Some("user:u"));
    complains("[[number]]\nnumber = \"+442071230000\"\nto = \"acme-pbx\"\n", 3, "write \"trunk:acme-pbx\"");
}

#[test]
fn a_large_document_parses_like_a_small_one() {
    let rates: String = (0..40_000).map(|at| format!("[[deck.rate]]\nprefix = \"{at}\"\nrate = \"1\"\n")).collect();
    let text = format!("[[deck]]\nname = \"d\"\ncurrency = \"EUR\"\n{rates}[[user]]\nname = \"u\"\npassword = \"p\"\n");
    let tables = tables_of(&text);
    assert_eq!((tables.decks()["d"].len(), tables.users().len()), (40_000, 1));
    let line = u32::try_from(text.lines().count()).expect("few") + 2;
    complains(&format!("{text}[[user]]\nname = \"v v\"\npassword = \"p\"\n"), line, "is not a valid name");
}

#[test]
fn bad_values_are_refused() {
    complains("[[account]]\nname = \"a\"\ncurrency = \"euro\"\n", 3, "three capital letters");
    complains("[[account]]\nname = \"a\"\ncurrency = \"EUR\"\ndaily_spend_limit = 1.5\n", 4, "floating-point");
    complains("[[account]]\nname = \"a\"\ncurrency = \"EUR\"\ndaily_spend_limit = \"1,5\"\n", 4, "not a decimal");
    complains("[[number]]\nnumber = \"442071230000\"\nto = \"number:+49301234567\"\n", 2, "does not begin with `+`");
    complains("[[number]]\nnumber = \"+442071230000\"\nto = \"phone:x\"\n", 3, "trunk:NAME");
    complains("[[screen]]\nname = \"s\"\nblock_called = [\n \"44\",\n \"4x\",\n]\n", 5, "`x`, which is not a digit");
    complains("[[screen]]\nname = \"s\"\nblock_called = [\"+44\"]\n", 3, "write \"44\"");
    let trunk = |from: &str| format!("[[trunk]]\nname = \"a\"\n[trunk.ingress]\nfrom = [\"{from}\"]\n");
    complains(&trunk("10.0.0.0/33"), 4, "192.0.2.0/24");
    complains(&trunk("10.0.0.1/24"), 4, "the block is 10.0.0.0/24");
    complains(
        "[[deck]]\nname = \"d\"\ncurrency = \"EUR\"\n[[deck.rate]]\nprefix = \"\"\nrate = \"-1\"\n",
        6,
        "below zero",
    );
    complains(
        "[[deck]]\nname = \"d\"\ncurrency = \"EUR\"\n[[deck.rate]]\nprefix = \"\"\nrate = \"1\"\nfrom = \"soon\"\n",
        7,
        "not a date or time",
    );
}

#[test]
fn hints_are_specific_to_the_invalid_input() {
    let trunk = |more: &str| format!("[[trunk]]\nname = \"t\"\n{more}[trunk.egress]\ngateways = [\"192.0.2.1\"]\n");
    let rate =
        |more: &str| format!("[[deck]]\nname = \"d\"\ncurrency = \"EUR\"\n[[deck.rate]]\nprefix = \"44\"\n{more}\n");
    complains("[[account]]\nname = \"Acme & Co\"\ncurrency = \"EUR\"\n", 2, "such as \"Acme-Co\"");
    complains("[[user]]\nname = \"bob@example.com\"\npassword = \"p\"\n", 2, "such as \"bob\"");
    complains("[[user]]\nname = \"bob\"\npassword = \"p\"\nsecret = \"p\"\n", 4, "did you mean `password`?");
    complains(&trunk("channels = -1\n"), 3, "0 is no limit");
    complains(&trunk("srtp = true\n"), 3, "write one in quotes: off, optional, required");
    complains(&trunk("codecs = \"PCMA,PCMU\"\n"), 3, "write each in quotes of its own");
    complains(&trunk("plan = \"p\"\n"), 3, "write it below [trunk.ingress]");
    complains(&trunk("").replace("192.0.2.1", "sip:192.0.2.1:5080"), 4, "write the host alone: \"192.0.2.1:5080\"");
    complains(&rate("rate = 0.01"), 6, "write it in quotes: \"0.01\"");
    complains(&rate("rate = \"0,0125\""), 6, "write \"0.0125\"");
    complains(&rate("rate = \"1,250\""), 6, "write it as a decimal in quotes");
    complains(&rate("rate = \"1\"\nprice = \"1\""), 7, "did you mean `rate`?");
    complains("[[number]]\nnumber = \"+442079460103-9\"\nto = \"user:u\"\n", 2, "may be a block of numbers");
    complains("[[number]]\nnumber = [\"+442079460103\"]\nto = \"user:u\"\n", 2, "write a row for each");
    complains("[[screen]]\nname = \"s\"\nemergency = [\"112\"]\n", 3, "write `[[screen.emergency]]`");
    let bare = trunk("codecs = \"PCMA\"\n")
        + "[trunk.ingress]\nfrom = \"192.0.2.1\"\n[[plan]]\nname = \"p\"\n[[plan.route]]\nprefix = \"\"\ntrunks = \"t\"\n";
    assert_eq!(complaints(&bare), [""; 0], "a list of one needs no brackets");
}

#[test]
fn bad_hours_are_refused() {
    let route = |hours: &str| {
        format!(
            "[[trunk]]\nname = \"t\"\n[trunk.egress]\ngateways = [{{ address = \"h\" }}]\n\
             [[plan]]\nname = \"p\"\n[[plan.route]]\nprefix = \"\"\ntrunks = [\"t\"]\nhours = \"{hours}\"\n"
        )
    };
    complains(&route("Mon-Fry 08:00-18:00 Europe/Berlin"), 10, "`Fry` is not a day");
    complains(&route("Mon-Fri 08:00-25:00 Europe/Berlin"), 10, "`25:00` is not a time of day");
    complains(&route("Mon-Fri 08:00-18:00 Europe/Atlantis"), 10, "`Europe/Atlantis` is not a known time zone");
    complains(&route("Mon-Fri 08:00-18:00"), 10, "a time zone");
    assert_eq!(complaints(&route("Mon-Fri 08:00-18:00 Europe/Berlin; Sat 22:00-02:00")), [] as [&str; 0]);
}

#[test]
fn keys_that_do_not_go_together_are_refused() {
    complains("[[user]]\nname = \"u\"\n", 2, "neither `password` nor `ha1`");
    let ha1 = "0123456789abcdef0123456789ABCDEF";
    complains(&format!("[[user]]\nname = \"u\"\npassword = \"p\"\nha1 = \"{ha1}\"\n"), 4, "both");
    complains("[[user]]\nname = \"u\"\nha1 = \"12\"\n", 3, "32 hexadecimal digits");
    complains("[[trunk]]\nname = \"t\"\n", 2, "neither `ingress` nor `egress`");
    complains("[[trunk]]\nname = \"t\"\n[trunk.egress]\ntech_prefix = \"9\"\n", 3, "no address to send calls to");
    complains("[[trunk]]\nname = \"t\"\n[trunk.ingress]\nplan = \"p\"\n", 3, "no way to authenticate");
    complains("[[trunk]]\nname = \"t\"\n[trunk.ingress]\nusername = \"x\"\n", 4, "no `password`");
    complains(
        "[[trunk]]\nname = \"t\"\n[trunk.ingress]\nfrom = [\"10.0.0.1\"]\nregisters = true\n",
        5,
        "digest credentials",
    );
    complains("[[account]]\nname = \"a\"\ncurrency = \"EUR\"\nbalance = \"5\"\n", 4, "prepaid");
}

#[test]
fn every_error_of_a_file_is_reported() {
    let messages = complaints("[[account]]\nname = \"a\"\n[[user]]\npassword = \"p\"\nx = 1\n[[number]]\nnumber = 5\n");
    assert_eq!(messages.len(), 5, "{messages:#?}");
}

#[test]
fn a_hash_is_taken_as_it_is() {
    let ha1 = "0123456789abcdef0123456789ABCDEF";
    let tables = tables_of(&format!("[[user]]\nname = \"u\"\nha1 = \"{ha1}\"\n"));
    assert_eq!(tables.users()["u"].ha1, Ha1 { md5: ha1.to_lowercase(), sha256: None });
}
