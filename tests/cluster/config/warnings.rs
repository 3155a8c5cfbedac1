//! Every command that changes the tables warns of the same loss, and an import conflicts only with its own rows.

use serde_json::Value;
use tests::node::send;
use tests::{Lab, Node};

const TABLES: &str = r#"
account = [{ name = "acme", currency = "EUR", sell_deck = "sell", credit_limit = "50" }]
trunk = [
  { name = "pbx", account = "acme", ingress = { from = ["127.0.0.9"], plan = "p" } },
  { name = "first", egress = { gateways = ["127.0.0.1:9"], buy_deck = "first" } },
  { name = "backup", egress = { gateways = ["127.0.0.2:9"], buy_deck = "backup" } },
]
plan = [{ name = "p", route = [{ prefix = "44", trunks = ["first", "backup"] }] }]
deck = [
  { name = "sell", currency = "EUR", rate = [{ prefix = "44", rate = "0.03" }] },
  { name = "first", currency = "EUR", rate = [{ prefix = "44", rate = "0.02" }] },
  { name = "backup", currency = "EUR", rate = [{ prefix = "44", rate = "0.01" }] },
]
"#;

#[test]
fn every_command_warns_of_a_loss_on_the_first_trunk() {
    let lab = Lab::shared();
    let node = Node::start_on_existing_data(&lab);
    lab.write("good.toml", TABLES);
    lab.write("dear.toml", &TABLES.replace("0.02", "0.25"));
    lab.write("dear.csv", "prefix,rate,increment\n44,0.25,1/1\n");
    for (command, warnings) in [
        ("apply -f DIR/good.toml", 0),
        ("apply -f DIR/dear.toml --dry-run", 1),
        ("decks derive sell --vendors backup --markup 10% --dry-run", 1),
        (r#"schedule add rise --at 2h --patch decks/first/rates/44 {"rate":"0.25"}"#, 1),
        ("import rates --deck first DIR/dear.csv", 1),
        ("backup DIR/dear.backup", 0),
        ("rollback 2", 0),
        ("rollback 3 --dry-run", 1),
        ("restore DIR/dear.backup", 1),
    ] {
        let command = command.replace("DIR", &lab.dir().display().to_string());
        let (status, output) = node.cli(&command.split(' ').collect::<Vec<_>>());
        let counts = ["warning:", "account acme: calls to 44 go to"].map(|text| output.matches(text).count());
        assert_eq!((status, counts), (Some(0), [warnings; 2]), "{command}: {output}");
    }
    let (_, output) = node.cli(&["import", "rates", "--deck", "backup", &lab.path("dear.csv").display().to_string()]);
    assert!(output.contains("warning: account acme: with plan p, calls to 44 always lose money"), "{output}");
}

#[test]
fn previewed_import_conflicts_only_with_changes_to_its_rows() {
    let lab = Lab::shared();
    let node = Node::start_on_existing_data(&lab);
    node.json(&["apply", "-f", &lab.write("t.toml", TABLES).display().to_string()]);
    let import = |query: &str, rows: &str| {
        let url = format!("{}/api/v1/import/rates?deck=first&{query}", node.url());
        let (status, body) = send("POST", &url, "text/csv", &format!("prefix,rate,from\n{rows}\n"));
        (status, serde_json::from_str::<Value>(&body).unwrap())
    };
    assert_eq!(import("", "44,0.025,2090-06-01").0, 200);
    let superseding = "44,0.021,2090-01-01";
    let since = format!("since={}", import("dry_run=true", superseding).1["since"]);
    assert_eq!(import("", "49,0.01,2090-01-01").0, 200);

    let (status, refusal) = import(&since, "49,0.02,2090-01-01");
    assert_eq!((status, &refusal["code"]), (409, &"revision_mismatch".into()), "{refusal}");
    assert!(["49", "by revision 3"].iter().all(|part| refusal["error"].to_string().contains(part)), "{refusal}");
    let (status, done) = import(&since, superseding);
    assert_eq!((status, &done["removed"]), (200, &1.into()), "{done}");
    let export = node.cli(&["export"]).1;
    assert_eq!(["0.021", "\"49\"", "0.025"].map(|text| export.contains(text)), [true, true, false], "{export}");
}

#[test]
fn increase_above_very_many_longer_prefixes_is_checked_on_a_sample() {
    let lab = Lab::shared();
    let node = Node::start_on_existing_data(&lab);
    node.json(&["apply", "-f", &lab.write("t.toml", &TABLES.replace(", \"backup\"]", "]")).display().to_string()]);
    let rates: Vec<String> = (4_400_000..4_420_000).map(|prefix| format!("{prefix},0.021\n")).collect();
    let url = |path: &str| format!("{}/api/v1/{path}", node.url());
    assert_eq!(
        send("POST", &url("import/rates?deck=sell"), "text/csv", &format!("prefix,rate\n{}", rates.concat())).0,
        200
    );
    let rise = r#"{"changes":[{"action":"patch","table":"rates","parent":"first","key":"44","row":{"rate":"0.025"}}]}"#;
    let (_, reply) = send("POST", &url("changes"), "application/json", rise);
    assert!(reply.contains("always lose money") && reply.contains("only a sample"), "{reply}");
}
