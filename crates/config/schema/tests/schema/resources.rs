//! Rows as JSON, and the validation of only those rows that a change affects.

use schema::resource::{Audience, EditAction, RowEdit, RowEdits};
use schema::{Document, Kind, Row, Tables};
use serde_json::json;

fn rows(text: &str) -> Vec<Row> {
    Document::parse(&[("t.toml".into(), text.to_owned())]).expect("it reads").rows().cloned().collect()
}

fn tables(text: &str) -> Tables {
    let mut tables = Tables::default();
    rows(text).into_iter().for_each(|row| tables.put(row));
    tables
}

#[test]
fn an_empty_patch_changes_no_row_and_no_secret_is_shown() {
    let tables = tables(include_str!("../../../../../cluster/local-tables.toml"));
    for row in tables.rows() {
        let key = row.key();
        assert_eq!(schema::RowKey::of_id(key.kind(), key.parent().map(|name| &**name), &key.id()), Some(key.clone()));
        let shown = tables.show(&key, &Audience::Provider).expect("it exists").row;
        assert!(!shown.to_string().contains("ha1") && !shown.to_string().contains("password"), "{shown}");
        for patch in [json!({}), shown] {
            let edits = vec![RowEdit { action: EditAction::Patch(key.clone(), patch), if_match: None }];
            let edited = RowEdits { edits, ..RowEdits::default() }.apply(&tables).expect("it is valid");
            assert!(edited.change.is_empty(), "{key}: {:?}", edited.change);
        }
    }
}

#[test]
fn every_table_pages_to_its_end() {
    let routes = "[[plan]]\nname = 'x'\nroute = [{ prefix = '', trunks = 't' }, { prefix = '4', trunks = 't' }, \
                  { prefix = '4', trunks = 't', hours = 'daily 08:00-09:00 UTC' }, { prefix = '44', trunks = 't' }]\n";
    let tables = tables(&[include_str!("../../../../../cluster/local-tables.toml"), routes].concat());
    let mut paged = 0;
    for kind in Kind::WORDS.iter().filter_map(|word| Kind::of_word(word)) {
        let parents = kind.parent().map(|parent| tables.list((parent, None), None, (None, None)));
        let parents: Vec<_> = parents.map_or(vec![None], |all| all.map(|row| Some(row.key().id())).collect());
        for parent in parents {
            let after =
                |key: Option<&_>| tables.list((kind, parent.as_deref()), key, (None, None)).next().map(|row| row.key());
            paged += std::iter::successors(after(None), |key| after(Some(key))).count();
        }
    }
    assert_eq!(paged, tables.rows().count());
}

/// A random walk through rows that often conflict.
#[test]
fn validating_a_change_agrees_with_validating_everything() {
    let (mut seed, mut tables, mut verdicts) = (1, Tables::default(), [0; 2]);
    let mut pick =
        |options: &[&'static str]| options[(primitives::splitmix::next(&mut seed) >> 33) as usize % options.len()];
    for _ in 0..6000 {
        let (name, account) = (pick(&["a", "b"]), pick(&["", "account = 'a'", "account = 'b'"]));
        let text = match pick(&["account", "user", "trunk", "number", "plan", "screen"]) {
            "account" => format!(
                "[[account]]\nname = '{name}'\ncurrency = 'EUR'\n{}",
                pick(&[
                    "",
                    "plan = 'a'",
                    "domain = 'd.test'",
                    "domain = 'd.test'\nrealm = 'r'",
                    "numbering.country = 'GB'"
                ])
            ),
            "user" => format!(
                "[[user]]\nname = '{name}{}'\npassword = 'p'\n{account}\n{}",
                pick(&["", "", "@d.test"]),
                pick(&["", "extension = '101'", "extension = '112'", "numbering.area_code = '20'"])
            ),
            "trunk" => format!(
                "[[trunk]]\nname = '{name}'\n{account}\n{}",
                pick(&[
                    "egress.gateways = ['h']",
                    "ingress.from = '192.0.2.1'",
                    "ingress = { username = 'a', password = 'p' }"
                ])
            ),
            "number" => format!(
                "[[number]]\nnumber = '+44207123000{}'\n{account}\nto = '{}'",
                pick(&["1", "2"]),
                pick(&["user:a", "trunk:a", "plan:a", "number:+442071230001", "number:+442071230002"])
            ),
            "plan" => format!("[[plan]]\nname = '{name}'\n{}", pick(&["", "route = [{ prefix = '', trunks = 'b' }]"])),
            _ => "[[screen]]\nname = 's'\nemergency = [{ number = '112', trunks = 'b' }]".to_owned(),
        };
        let mut after = tables.clone();
        match pick(&["put", "put", "delete"]) {
            "put" => rows(&text).into_iter().for_each(|row| after.put(row)),
            _ => after.delete(&rows(&text)[0].key()),
        }
        let is_valid = after.validate().is_ok();
        assert_eq!(after.validate_since(&tables).is_ok(), is_valid, "{text}\n\nin\n{}", tables.to_toml());
        verdicts[usize::from(is_valid)] += 1;
        if is_valid {
            tables = after;
        }
    }
    assert!(verdicts.iter().all(|count| *count > 1000), "{verdicts:?}");
}
