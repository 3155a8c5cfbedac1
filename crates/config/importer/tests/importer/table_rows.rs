//! Files of accounts, trunks and routes give the same tables as their TOML.

use crate::tables_of;
use importer::{ImportList, ResolvedTableChange, TableRows};
use schema::resource::RiskyEditOptIns;
use schema::{Kind, Tables};

const FILES: [&str; 5] = [
    "Deck,Currency\nsell,usd\n",
    "name,order\naz,Cost\n",
    "Account;Currency;Sell deck;Opening balance;Vendor balance;Billing period;Company;First day;Suspended\n\
     acme;USD;sell;(1.234,50);;Twice monthly;Acme, Inc.;15.01.2027;no\nalpha;USD;n/a;;-$35,60;;;;\n",
    "Trunk,Account,Source IP,Gateway,Transport\nacme,acme,192.0.2.1 192.0.2.2,,\nacme,,192.0.2.3,,\n\
     a,alpha,,192.0.2.4,TCP\nb,alpha,,192.0.2.5,\n",
    "Plan,Prefix,Trunk,Priority\naz,\"44, 233\",a,2\naz,233,b,1\naz,*,b a,\n",
];
const TOML: &str = "
deck = [{ name = 'sell', currency = 'USD' }]
trunk = [
  { name = 'acme', account = 'acme', ingress = { from = ['192.0.2.1', '192.0.2.2', '192.0.2.3'] } },
  { name = 'a', account = 'alpha', egress = { gateways = [{ address = '192.0.2.4', transport = 'tcp' }] } },
  { name = 'b', account = 'alpha', egress = { gateways = ['192.0.2.5'] } },
]
plan = [{ name = 'az', order = 'cost', route = [
  { prefix = '', trunks = ['b', 'a'] },
  { prefix = '44', trunks = [{ trunk = 'a', priority = 2 }] },
  { prefix = '233', trunks = [{ trunk = 'a', priority = 2 }, { trunk = 'b', priority = 1 }] },
] }]
[[account]]
name = 'acme'
currency = 'USD'
sell_deck = 'sell'
balance = '-1234.5'
billing_period = 'twice_monthly'
invoice = { name = 'Acme, Inc.', first_day = 2027-01-15 }
[[account]]
name = 'alpha'
currency = 'USD'
vendor_balance = '-35.6'
";

fn read(tables: &Tables, kind: Kind, text: &str) -> Result<ResolvedTableChange, String> {
    let mut reader = TableRows::new("f.csv".as_ref(), kind).expect("it has an import");
    reader.feed(text.as_bytes());
    let list = reader.finish().and_then(|rows| rows.resolve(tables, RiskyEditOptIns::default()));
    list.map_err(|errors| errors.iter().map(ToString::to_string).collect::<Vec<_>>().join("\n"))
}

#[test]
fn files_give_the_same_tables_as_toml_and_a_repeated_import_changes_nothing() {
    let mut tables = Tables::default();
    for is_repeated in [false, true] {
        for (kind, file) in TableRows::KINDS.into_iter().zip(FILES) {
            let list = read(&tables, kind, file).expect("valid");
            let summary = list.summary(&tables);
            assert_eq!(if is_repeated { summary.same } else { summary.added }, summary.rows, "{kind}");
            tables.apply(list.as_change()).expect("applies");
        }
        assert_eq!(tables.diff(&tables_of(TOML)).lines(&tables), [""; 0]);
    }
}

#[test]
fn ambiguities_and_errors_are_reported_with_their_line() {
    for (file, error) in [
        ("name,Credit limt\nacme,5\n", "--column \"Credit limt=credit_limit\""),
        ("name,balance\nacme,5\n", "f.csv:2: account acme already has the opening `balance` -1234.5"),
        ("name,balance\nalpha,5 EUR\n", "is in USD, but an amount is in EUR"),
        ("name;balance\nalpha;1.250\n", "may separate thousands"),
        ("name;channels\nalpha;1.000\n", "is not a whole number"),
        ("name,channels\nalpha,1\nalpha,2\n", "f.csv:3: account alpha is also on line 2, with another `channels`"),
        ("name,balance\nalpha,-\n", "is not an amount"),
        ("name,currency,balance\nTotal,USD,-5\n", "looks like a line of sums"),
        ("name,balance\nalpah,-5\n", "f.csv:2: account alpah does not exist"),
        ("name,billing\nalpha,never\nacme,later\n", "f.csv:3: account acme"),
    ] {
        let errors = read(&tables_of(TOML), Kind::Account, file).map(drop).expect_err(file);
        assert!(errors.contains(error), "{errors}");
    }
}

#[test]
fn a_deeply_nested_cell_is_an_error_of_its_line() {
    let file = format!("plan,prefix,trunk\naz,49,{}{}\n", "[".repeat(127), "]".repeat(127));
    let errors = read(&tables_of(TOML), Kind::Route, &file).map(drop).expect_err("too deep");
    assert!(errors.starts_with("f.csv:2") && errors.contains("nested too deeply"), "{errors}");
}

#[test]
fn a_prepaid_account_gets_its_opening_balance_at_the_cut_over() {
    let mut tables = Tables::default();
    for file in ["name,currency,billing\nacme,USD,prepaid\n", "name,balance\nacme,25.50\n"] {
        let list = read(&tables, Kind::Account, file).expect(file);
        tables.apply(list.as_change()).expect("applies");
    }
    assert_eq!(tables.accounts()["acme"].balance, "25.5".parse().ok());
}
