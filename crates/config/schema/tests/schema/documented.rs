//! The pages on the tables have every key that a document may hold, with its default, and every column of a price list.

use crate::{complaints, read};
use std::collections::BTreeSet;
use std::path::Path;

/// The sections of the page, each with a document in which `KEY` stands where its keys do.
const SECTIONS: &[(&str, &str)] = &[
    ("`[[account]]`", "[[account]]\nname = 'a'\ncurrency = 'EUR'\nKEY"),
    ("Numbering", "[[account]]\nname = 'a'\ncurrency = 'EUR'\n[account.numbering]\nKEY"),
    ("`[[account.fee]]`", "[[account]]\nname = 'a'\ncurrency = 'EUR'\n[[account.fee]]\nname = 'f'\namount = '1'\nKEY"),
    (
        "`[[account.bundle]]`",
        "[[account]]\nname = 'a'\ncurrency = 'EUR'\n[[account.bundle]]\nname = 'b'\nminutes = 1\nprefixes = ['4']\nKEY",
    ),
    ("`[account.invoice]`", "[[account]]\nname = 'a'\ncurrency = 'EUR'\n[account.invoice]\nname = 'A'\nKEY"),
    ("`[account.fraud]`", "[[account]]\nname = 'a'\ncurrency = 'EUR'\n[account.fraud]\nKEY"),
    (
        "`[[account.fraud.limits]]`",
        "[[account]]\nname = 'a'\ncurrency = 'EUR'\n[[account.fraud.limits]]\ngroup = 'all'\nspend = '1'\nKEY",
    ),
    ("`[[trunk]]`", "[[trunk]]\nname = 'a'\nKEY\n[trunk.ingress]\nfrom = ['192.0.2.1']"),
    ("`[trunk.ingress]`", "[[trunk]]\nname = 'a'\n[trunk.ingress]\nusername = 'u'\nha1 = 'HASH'\nKEY"),
    (
        "`[trunk.egress]`",
        "[[trunk]]\nname = 'a'\ningress = { username = 'u', ha1 = 'HASH', registers = true }\n[trunk.egress]\nKEY",
    ),
    ("Gateways", "[[trunk]]\nname = 'a'\n[[trunk.egress.gateways]]\naddress = 'h'\nKEY"),
    (
        "`[trunk.egress.register]`",
        "[[trunk]]\nname = 'a'\n[trunk.egress]\ngateways = [{ address = 'h' }]\n[trunk.egress.register]\n\
         registrar = 'h'\nusername = 'u'\npassword = 'p'\nKEY",
    ),
    (
        "Trunk rules",
        "[[trunk]]\nname = 'a'\negress.gateways = ['h']\n[[trunk.egress.rules]]\naction = 'allow'\nheaders = []\nKEY",
    ),
    ("`[[plan]]`", "[[plan]]\nname = 'a'\nKEY"),
    ("`[[plan.route]]`", "[[plan]]\nname = 'a'\n[[plan.route]]\nprefix = ''\ntrunks = ['t']\nKEY"),
    ("Trunks of a route", "[[plan]]\nname = 'a'\n[[plan.route]]\nprefix = ''\n[[plan.route.trunks]]\ntrunk = 't'\nKEY"),
    ("`[[deck]]`", "[[deck]]\nname = 'a'\ncurrency = 'EUR'\nKEY"),
    ("Import profiles", "[[deck]]\nname = 'a'\ncurrency = 'EUR'\n[[deck.import]]\nKEY"),
    ("`[[deck.rate]]`", "[[deck]]\nname = 'a'\ncurrency = 'EUR'\n[[deck.rate]]\nprefix = '44'\nrate = '1'\nKEY"),
    ("`[[zone]]`", "[[zone]]\nname = 'a'\nprefixes = ['33']\nKEY"),
    ("`[[state]]`", "[[state]]\nname = 'NJ'\nprefixes = ['1201']\nKEY"),
    ("`[[band]]`", "[[band]]\nname = 'a'\nhours = 'Sat 00:00-24:00 UTC'\nKEY"),
    ("`[[exchange]]`", "[[exchange]]\nfrom = 'USD'\nto = 'EUR'\nrate = '1'\nKEY"),
    ("`[[number]]`", "[[number]]\nnumber = '+442071230000'\nto = 'plan:p'\nKEY"),
    ("`[[ported]]`", "[[ported]]\nnumber = '+442071230000'\nlrn = '+442071230001'\nKEY"),
    ("`[[dno]]`", "[[dno]]\nnumber = '+442071230000'\nKEY"),
    ("`[screen.redress]`", "[[screen]]\nname = 'a'\n[screen.redress]\ntel = '+442071230000'\nKEY"),
    ("`[trunk.stir]`", "[[trunk]]\nname = 'a'\ningress = { from = ['192.0.2.1'] }\n[trunk.stir]\nKEY"),
    ("`[[user]]`", "[[user]]\nname = 'a'\nha1 = 'HASH'\nKEY"),
    ("`[[screen]]`", "[[screen]]\nname = 'a'\nKEY"),
    ("`[[screen.emergency]]`", "[[screen]]\nname = 'a'\n[[screen.emergency]]\nnumber = '112'\ntrunks = ['t']\nKEY"),
    ("`[account.announcements]`", "[[account]]\nname = 'a'\ncurrency = 'EUR'\n[account.announcements]\nKEY"),
    ("`[[announcement]]`", "[[announcement]]\nname = 'a'\nfile = 'a.wav'\nKEY"),
    ("`[[lookup]]`", "[[lookup]]\nname = 'a'\nurl = 'https://h/{called}'\nprovides = 'lrn'\nKEY"),
    (
        "Location",
        "[[user]]\nname = 'a'\nha1 = 'HASH'\n[user.location]\ncountry = 'GB'\ncity = 'c'\nstreet = 's'\nhouse_number = '1'\nKEY",
    ),
    ("`[[group]]`", "[[group]]\nname = 'a'\nmembers = 'user:u'\nKEY"),
    ("`[[menu]]`", "[[menu]]\nname = 'a'\nprompt = 'p'\nKEY"),
    ("`[[menu.options]]`", "[[menu]]\nname = 'a'\nprompt = 'p'\n[[menu.options]]\ndigits = '1'\nto = 'user:u'\nKEY"),
    ("`[[stream]]`", "[[stream]]\nname = 'a'\nurl = 'wss://h'\nKEY"),
    ("`[[webhook]]`", "[[webhook]]\nname = 'a'\nurl = 'https://h'\nKEY"),
    (
        "`[[schedule]]`",
        "[[schedule]]\nname = 'a'\nat = '2036-01-01'\nchanges = [{ action = 'delete', table = 'users', key = 'u' }]\nKEY",
    ),
    (
        "`[[schedule.changes]]`",
        "[[schedule]]\nname = 'a'\nat = '2036-01-01'\n[[schedule.changes]]\naction = 'delete'\ntable = 'users'\nkey = 'u'\nKEY",
    ),
];

fn page(name: &str) -> String {
    let path = Path::new(env!("CARGO_MANIFEST_DIR")).join("../../../docs").join(name);
    std::fs::read_to_string(path).expect("the page is there")
}

/// The rows below a heading that begin with a key: that and the other cells.
fn rows<'p>(page: &'p str, heading: &str) -> Vec<(&'p str, Vec<&'p str>)> {
    let (_, below) = page.split_once(&format!("\n## {heading}\n")).unwrap_or_else(|| panic!("no heading {heading}"));
    let section = below.split("\n## ").next().unwrap_or_default();
    let row = |line: &'p str| {
        let (key, rest) = line.strip_prefix("| `")?.split_once("` | ")?;
        Some((key, rest.split(" | ").collect()))
    };
    section.lines().filter_map(row).collect()
}

/// The items that a message lists after `lead`.
fn listed(message: &str, lead: &str) -> BTreeSet<String> {
    let list = message.split_once(lead).unwrap_or_else(|| panic!("{message}")).1;
    list.split(", ").map(str::to_owned).collect()
}

#[test]
fn the_page_on_tables_has_every_key_with_its_default() {
    let page = page("reference/tables.md");
    for (heading, document) in SECTIONS.iter().copied() {
        let with = |line: &str| document.replace("HASH", &"0".repeat(32)).replace("KEY", line);
        let refused = complaints(&with("unheard_of = 1"));
        let message = refused.iter().find(|message| message.contains("`unheard_of`")).expect(heading);
        let rows = rows(&page, heading);
        let documented: BTreeSet<String> = rows.iter().map(|(key, _)| (*key).to_owned()).collect();
        assert_eq!(documented, listed(message, "; it has "), "below {heading}");
        let usual = read(&with("")).expect(heading);
        for (key, cells) in rows {
            let Some(default) = cells[1].strip_prefix('`').and_then(|cell| cell.strip_suffix('`')) else { continue };
            let written = read(&with(&format!("{key} = {default}"))).expect(key);
            assert!(written.rows().eq(usual.rows()), "{heading}: {default} is not the default of {key}");
        }
    }
}
