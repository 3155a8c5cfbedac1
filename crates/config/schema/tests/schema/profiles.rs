//! Trunks with profiles: merging, overrides, export, and edits by the provider and by customers.

use crate::{change_of, complaints, read, tables_of};
use schema::column::TableDescription;
use schema::profiles::Origin;
use schema::resource::{Audience, EditAction, EditErrorCode, RiskyEditOptIns, RowEdit, RowEdits};
use schema::{ApplyScope, Change, Document, Kind, RowKey, Srtp, Tables, Trunk, VersionGate};
use serde_json::{Value, json};

const PROFILE: &str = "[[account]]\nname = 'acme'\ncurrency = 'EUR'\nbilling = 'postpaid'
[[profile]]\nname = 'p'
[profile.trunk]\nsrtp = 'required'\nsession_expires = 600\ndtmf = 'info'\ncodecs = ['PCMA']
ingress = { from = ['192.0.2.1'] }
egress = { gateways = [{ address = 'a.example' }], rules = [{ action = 'remove', headers = ['X-A'] }] }\n";
const LOGIN: &str = "ingress = { username = 'u', password = 'a-long-password' }";

fn trunk(keys: &str) -> String {
    format!("[[trunk]]\nname = 't'\naccount = 'acme'\nprofile = 'p'\n{keys}\n")
}

fn with(keys: &str) -> Tables {
    tables_of(&[PROFILE, &trunk(keys)].concat())
}

fn stored(tables: &Tables) -> &Trunk {
    tables.trunks().get("t").expect("the trunk exists")
}

fn key() -> RowKey {
    RowKey::Trunk("t".into())
}

fn shown(tables: &Tables, audience: &Audience) -> Value {
    let mut row = tables.show(&key(), audience).expect("the trunk exists").row;
    Kind::Trunk.section().add_defaults(&mut row);
    row
}

fn edit(tables: &Tables, audience: &Audience, action: EditAction) -> Result<Tables, EditErrorCode> {
    let edits = vec![RowEdit { action, if_match: None }];
    let edited = RowEdits { edits, audience: audience.clone(), permits: RiskyEditOptIns::default() }.apply(tables);
    edited.map(|edited| edited.after).map_err(|refusals| refusals[0].code)
}

fn patched(tables: &Tables, key: RowKey, patch: Value) -> Tables {
    edit(tables, &Audience::Provider, EditAction::Patch(key, patch)).expect("the patch is valid")
}

fn with_new_profile(tables: &Tables) -> Tables {
    patched(tables, RowKey::Profile("p".into()), json!({ "trunk": { "session_expires": 900, "srtp": "optional" } }))
}

#[test]
fn overrides_survive_an_export_and_a_change_of_the_profile() {
    let tables = with(&format!("session_expires = 1800\ncodecs = []\nunset = ['dtmf']\n{LOGIN}"));
    let (row, export) = (stored(&tables), tables.to_toml());
    assert_eq!((row.session_expires, row.codecs.len(), row.dtmf, row.srtp), (1800, 0, None, Srtp::Required));
    assert_eq!(export.matches("a.example").count(), 1, "{export}");
    assert!(!export.contains("a-long") && !serde_json::to_string(row).unwrap().contains("a-long"));
    assert_eq!(tables_of(&export), tables);
    let changed = with_new_profile(&tables);
    assert_eq!((stored(&changed).session_expires, stored(&changed).srtp), (1800, Srtp::Optional));
    assert_eq!(stored(&changed).ingress, row.ingress);
    assert_eq!(stored(&with_new_profile(&with("srtp = 'required'"))).srtp, Srtp::Required);
}

#[test]
fn every_default_can_be_an_override() {
    fn defaults(shared: &TableDescription, all: &TableDescription) -> Value {
        let keys = shared.columns.iter().filter(|it| !["gateways", "register"].contains(&it.key));
        let pairs = keys.filter_map(|column| {
            let own = all.column(column.key)?;
            let table = column.nested().zip(own.nested()).filter(|_| !column.is_list);
            Some((column.key, table.map(|(shared, all)| defaults(shared, all)).or_else(|| own.default.clone())?))
        });
        pairs.collect()
    }
    let shared = Kind::Profile.section().column("trunk").unwrap().nested().unwrap();
    let tables = patched(&with(LOGIN), key(), defaults(shared, Kind::Trunk.section()));
    assert!(stored(&tables).profile.as_ref().unwrap().overrides.len() > 25);
    assert_eq!(tables_of(&tables.to_toml()), tables);
}

#[test]
fn a_profile_does_not_open_a_trunk_to_inbound_calls() {
    assert_eq!(stored(&with("")).ingress, None);
    let open = with("[trunk.ingress]");
    assert_eq!(stored(&open).ingress.as_ref().unwrap().from.len(), 1);
    assert_eq!(tables_of(&open.to_toml()), open);
    assert_eq!(patched(&open, key(), json!({ "ingress": null })), with(""));
}

#[test]
fn a_trunk_finds_a_stored_profile_on_the_leader() {
    let sent = serde_json::to_string(&read(&trunk(LOGIN)).unwrap()).unwrap();
    let (document, mut tables) = (serde_json::from_str::<Document>(&sent).unwrap(), tables_of(PROFILE));
    assert!(!format!("{document:?}").contains("a-long"));
    assert!(VersionGate::from_node("old", 17).check(document.rows(), None).is_err());
    assert!(tables.apply(&Change { put: document.rows().cloned().collect(), delete: Vec::new() }).is_err());
    tables.apply(&tables.plan_change(&document, ApplyScope::Merge).unwrap()).unwrap();
    assert_eq!(tables, with(LOGIN));
}

#[test]
fn patches_override_inherit_and_switch_the_profile() {
    let tables = with(LOGIN);
    assert_eq!(patched(&tables, key(), shown(&tables, &Audience::Provider)), tables);
    let own = patched(&tables, key(), json!({ "session_expires": 1800 }));
    assert_eq!(shown(&own, &Audience::Provider)["overrides"], json!(["session_expires"]));
    assert_eq!(patched(&own, key(), json!({ "session_expires": null })), tables);
    let plain = patched(&tables, key(), json!({ "profile": null }));
    assert_eq!((stored(&plain).srtp, &stored(&plain).egress), (Srtp::Off, &None));
    assert_eq!(patched(&plain, key(), json!({ "profile": "p" })), tables);
    let delete = EditAction::Delete { key: RowKey::Profile("p".into()), cascade: false };
    assert_eq!(edit(&tables, &Audience::Provider, delete).unwrap_err(), EditErrorCode::InUse);
}

#[test]
fn undoing_a_change_of_a_profile_reaches_newer_trunks() {
    let mut tables = with_new_profile(&with(""));
    let put = Vec::from_iter(with("").get(&RowKey::Profile("p".into())));
    tables.apply(&tables.with_inherited_keys(Change { put, delete: Vec::new() }).unwrap()).unwrap();
    assert_eq!(tables, with(""));
}

#[test]
fn a_customer_cannot_choose_or_escape_a_profile() {
    let (tables, customer) = (with(&format!("channels = 0\n{LOGIN}")), Audience::Customer("acme".into()));
    let send = |patch| edit(&tables, &customer, EditAction::Patch(key(), patch));
    for patch in [
        json!({ "profile": "teams" }),
        json!({ "profile": null }),
        json!({ "unset": ["srtp"] }),
        json!({ "overrides": ["srtp"] }),
        json!({ "srtp": "off" }),
        json!({ "channels": null }),
        json!({ "ingress": { "from": ["192.0.2.1", "192.0.2.9"] } }),
    ] {
        assert_eq!(send(patch.clone()).unwrap_err(), EditErrorCode::Forbidden, "{patch}");
    }
    assert_eq!(tables.show(&RowKey::Profile("p".into()), &customer), None);
    let mut row = tables.show(&key(), &customer).unwrap().row;
    assert!(!row.to_string().contains("profile") && !row.to_string().contains("X-A"), "{row}");
    row["ingress"]["password"] = "another-long-password".into();
    let changed = send(row).unwrap();
    assert_ne!(changed, tables);
    assert_eq!(shown(&crate::without_writers(&changed), &Audience::Provider), shown(&tables, &Audience::Provider));

    let (free, patch) =
        (with(&format!("unset = ['ingress']\n{LOGIN}")), json!({ "ingress": { "from": ["192.0.2.9"] } }));
    let listed = with_new_profile(&edit(&free, &customer, EditAction::Patch(key(), patch)).unwrap());
    assert!(stored(&listed).is_unverified_at("192.0.2.9".parse().unwrap()));
}

#[test]
fn a_shipped_profile_is_copied_once_and_deleting_the_copy_renews_it() {
    let (text, key) = ("[[trunk]]\nname = 't'\nprofile = 'teams'", RowKey::Profile("teams".into()));
    let tables = tables_of(text);
    assert_eq!((tables.profiles().len(), stored(&tables).srtp), (1, Srtp::Required));
    let older = patched(&tables, key.clone(), json!({ "trunk": { "srtp": "optional" } }));
    assert!(change_of(&older, text, ApplyScope::Declare).is_empty());
    assert!(older.profile_catalogue().iter().any(|it| it.origin == Origin::Differs && it.trunks == 1));
    assert_eq!(edit(&older, &Audience::Provider, EditAction::Delete { key, cascade: false }).unwrap(), tables);
}

#[test]
fn every_shipped_profile_is_documented_and_survives_an_export() {
    let (page, all) = (include_str!("../../../../../docs/partners/profiles.md"), Tables::default().profile_catalogue());
    assert_eq!(all.len(), std::fs::read_dir(concat!(env!("CARGO_MANIFEST_DIR"), "/profiles")).unwrap().count());
    for listed in all {
        let (name, tables) = (&listed.profile.name, tables_of(&listed.toml));
        assert!(page.contains(&format!("| `{name}` |")), "{name}");
        assert!(!listed.profile.sources.is_empty() && listed.toml.contains("not against the live"), "{name}");
        assert_eq!(tables_of(&tables.to_toml()), tables);
    }
}

#[test]
fn mistakes_are_reported_with_their_line() {
    let profile = |keys: &str| format!("[[profile]]\nname = 'q'\n[profile.trunk]\n{keys}\n");
    for (text, line, what) in [
        (trunk("").replace("'p'", "'twillio'"), 4, "there is no profile `twillio`"),
        (trunk("srpt = 'off'"), 5, "has no key `srpt`"),
        (trunk("unset = ['proxy']"), 5, "no profile can set"),
        (trunk("ingress.registers = true"), 5, "needs digest credentials"),
        (trunk(LOGIN).replace("profile = 'p'", "unset = ['dtmf']"), 4, "and no `profile`"),
        (trunk("").replace("'p'", "'sipgate'\nunset = ['egress.register']"), 1, "keys of profile `sipgate`"),
        (profile("srtp = 'always'"), 4, "always"),
        (profile("egress.password = 'x'"), 3, "`egress.password` cannot be shared"),
        (profile("ingress.plan = 'x'"), 3, "`ingress.plan` cannot be shared"),
        (profile("profile = 'p'"), 3, "`profile` cannot be shared"),
    ] {
        let found = complaints(&[&text, PROFILE].concat()).join("\n");
        assert!(found.starts_with(&format!("t.toml:{line}:")) && found.contains(what), "{text}{found}");
    }
}

#[test]
fn accidental_overrides_get_a_warning() {
    let warns = |keys: &str| with(keys).doubts(&read(&trunk(keys)).unwrap()).concat().contains("replaces that of");
    let keys = ["srtp = 'off'", "egress.rules = []", "srtp = 'optional'", "srtp = 'off'\nunset = ['srtp']"];
    assert_eq!(keys.map(warns), [true, true, false, false]);
}
