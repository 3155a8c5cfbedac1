//! Files of served numbers, ported numbers and lines.

use crate::tables_of;
use importer::{DidImportOptions, DidList, Dno, ImportList, Numbers, Ported, PortedList, UserImportOptions, Users};
use primitives::secret::{DigestAlgorithm, Ha1};
use schema::{DEFAULT_REALM, Row, Tables};
use std::path::Path;

#[test]
fn ported_numbers_are_imported() {
    let read = |text: &str, replace: bool| {
        let mut reader = Ported::new(Path::new("p.csv"), replace, None);
        reader.feed(text.as_bytes());
        reader.finish()
    };
    let text = "lrn;number\n+4499;+442071230001\n+4498;+442071230000\n";
    let list = read(text, true).expect("a good file");
    let tables = tables_of("[[ported]]\nnumber = \"+4930123456\"\nlrn = \"+4911\"\n");
    let summary = list.summary(&tables);
    assert_eq!((summary.rows, summary.added, summary.removed, summary.same), (2, 2, 1, 0));
    let mut after = tables.clone();
    after.apply(&list.change(&tables).expect("it applies")).expect("it applies");
    let lrn = |number: &str| after.ported().get(number.parse().expect("it reads")).map(|lrn| lrn.to_string());
    assert_eq!(lrn("+442071230000").as_deref(), Some("+4498"));
    assert_eq!(lrn("+4930123456"), None);
    let mut there = PortedList::new(false);
    list.blocks().for_each(|block| there.add_block(&block).expect("a block"));
    assert!(there.ported() == list.ported());
    let messages: Vec<String> = read("number,lrn\n2025550143,+4498\n+44207,+4498\n+44207,+4497\n+44208,\n", false)
        .expect_err("bad")
        .iter()
        .map(ToString::to_string)
        .collect();
    assert_eq!(
        messages,
        [
            "p.csv:4, column 1 `number`: +44207 is a duplicate of line 3; remove one of the lines",
            "p.csv:5, column 2 `lrn`: the number has no LRN; to remove numbers that were ported back, import the full \
             list without them and with --replace",
            "p.csv:2: 2025550143 has no country code, and no other number in the file shows that it is +12025550143; \
             write it as +12025550143, or give --country",
        ]
    );
}

#[test]
fn network_codes_are_imported_with_one_warning_about_dids() {
    let mut tables = tables_of("number = [{ number = '+4930123456', to = 'number:+4940123456' }]");
    for warnings in [1, 0] {
        let mut reader = Ported::new(Path::new("p.csv"), false, None);
        reader.feed(b"number,lrn\n+33123456789,10200\n+4930123456,D123\n");
        let mut list = reader.finish().expect("a good file");
        list.complete(&tables);
        assert_eq!(list.report().warnings.iter().filter(|it| it.contains("1 (first +4930123456)")).count(), warnings);
        list.put_into(&mut tables);
    }
    assert_eq!(tables.ported().iter().map(|row| row.global()).collect::<Vec<_>>(), ["+3310200", "+49D123"]);
}

#[test]
fn did_block_is_imported_and_outlasts_a_file_without_the_column() {
    let read = |text: &str| {
        let mut reader = Numbers::new(Path::new("n.csv"), DidImportOptions::default());
        reader.feed(text.as_bytes());
        reader.finish()
    };
    let mut tables = Tables::default();
    for text in ["number,to,open_length\n+49301234,user:a,yes\n", "number,to\n+49301234,user:b\n"] {
        let mut list = read(text).expect("a good file");
        list.complete(&tables);
        list.put_into(&mut tables);
        assert!(tables.did("+4930123456".parse().expect("it reads")).is_some(), "{text}");
    }
    let errors = read("number,to,open_length\n+4930,user:a,yes\n").expect_err("a whole city");
    assert!(errors[0].to_string().contains("at least 6 digits"), "{errors:?}");
}

#[test]
fn dids_are_imported() {
    let read = |text: &str| {
        let mut reader = Numbers::new(Path::new("n.csv"), DidImportOptions::default());
        reader.feed(text.as_bytes());
        reader.finish()
    };
    let messages = |text: &str| read(text).expect_err("bad").iter().map(ToString::to_string).collect::<Vec<_>>();
    let tables = tables_of(
        "[[account]]\nname = \"acme\"\ncurrency = \"EUR\"\n[[user]]\nname = \"alice\"\naccount = \"acme\"\npassword = \"p\"\n",
    );
    let text = "Number,Account,To,On Failure,Emergency Address,Ring Seconds\n\
                +442071230000,acme,user:alice,number:+4930123456,\"1 Road, London\",20\n\
                +442071230001,,user:alice,,,\n";
    let list = read(text).expect("a good file");
    let mut after = tables.clone();
    after.apply(&list.change(&tables).expect("it applies")).expect("it applies");
    let row = &after.numbers()[&"+442071230000".parse().expect("it reads")];
    assert_eq!(row.emergency_address.as_deref(), Some("1 Road, London"));
    assert_eq!((row.ring_seconds, row.account.as_deref()), (Some(20), Some("acme")));
    assert_eq!(list.summary(&after).same, 2);
    let mut there = DidList::new(true);
    list.numbers().values().take(1).for_each(|number| there.add(number.clone()));
    assert_eq!((there.summary(&after).same, there.summary(&after).removed), (1, 1));
    assert_eq!(
        messages("number,to,ring_seconds,account\n+44207,alice,0,a b\n"),
        [
            "n.csv:2, column 4 `account`: \"a b\" is not a valid name; use 1 to 64 letters, digits, `.`, `_`, `-` or `+`",
            "n.csv:2, column 2 `to`: \"alice\" can be a trunk or a user; write `trunk:alice`, or `user:alice` for a \
             SIP user",
            "n.csv:2, column 3 `ring_seconds`: \"0\" is not a valid number of seconds; write a number from 1 to 3600",
        ]
    );
    let text = "First Number,Last Number,To\n(202) 555-0143,,user:alice\n+12025550150,+12025550152,user: alice\n";
    let mut block = read(text).expect("a good file");
    assert_eq!(block.numbers().len(), 4);
    let known = tables_of(&format!(
        "{}[[number]]\nnumber = \"+12025550143\"\naccount = \"acme\"\nto = \"user:alice\"\nemergency_address = \"1 Road\"\n",
        "[[account]]\nname = \"acme\"\ncurrency = \"EUR\"\n[[user]]\nname = \"alice\"\naccount = \"acme\"\npassword = \"p\"\n"
    ));
    block.complete(&known);
    assert_eq!(block.summary(&known).same, 1, "what the file has no column for stays");
    let misfit = read("number,to\n+44207,user:alice\n+44208,user:bob\n").expect("it reads");
    assert_eq!(
        misfit.change(&tables).expect_err("no bob")[0].to_string(),
        "n.csv:3: +44208: `to` names user `bob`, which does not exist; write [[user]] with `name = \"bob\"`, or correct `to`"
    );
}

#[test]
fn file_wide_values_may_be_given_as_options() {
    let tables = tables_of(
        "[[account]]\nname = \"acme\"\ncurrency = \"EUR\"\n[[user]]\nname = \"alice\"\naccount = \"acme\"\npassword = \"p\"\n",
    );
    let options = DidImportOptions {
        account: Some("acme".into()),
        to: "user:alice".parse().ok(),
        country: "GB".parse().ok(),
        ..DidImportOptions::default()
    };
    let mut reader = Numbers::new(Path::new("n.csv"), options);
    reader.feed(b"Phone Number\n020 7946 0103\n2079460104\n");
    let list = reader.finish().expect("a good file");
    let rows: Vec<String> =
        list.numbers().values().map(|row| format!("{} {:?} {}", row.number, row.account.as_deref(), row.to)).collect();
    assert_eq!(rows, ["+442079460103 Some(\"acme\") user:alice", "+442079460104 Some(\"acme\") user:alice"]);
    assert!(list.fits(&tables).is_ok() && list.fits(&Tables::default()).is_err());
    let mut reader = Numbers::new(Path::new("n.csv"), DidImportOptions::default());
    reader.feed(b"number,to,emergency_address\n+442079460103,user:alice,\"1 High Street\nLondon\"\n");
    let address =
        reader.finish().expect("a good file").numbers().values().next().and_then(|row| row.emergency_address.clone());
    assert_eq!(address.as_deref(), Some("1 High Street London"));
    let mut reader = Numbers::new(Path::new("n.csv"), DidImportOptions::default());
    reader.feed(b"number\n+442079460103\n");
    let messages = reader.finish().expect_err("where to?");
    assert!(messages[0].to_string().contains("--column \"HEADER=to\", or give --to for all rows"), "{messages:?}");
}

#[test]
fn number_with_a_remark_is_an_error_and_not_a_note() {
    let fails = |line: &str| {
        let text = format!("number\n2025550101\n{line}\n2025550103\n");
        let mut dno = Dno::new(Path::new("d.csv"), true, "US".parse().ok());
        dno.feed(text.as_bytes());
        let options = DidImportOptions {
            to: "user:alice".parse().ok(),
            country: "US".parse().ok(),
            ..DidImportOptions::default()
        };
        let mut numbers = Numbers::new(Path::new("n.csv"), options);
        numbers.feed(text.as_bytes());
        [dno.finish().is_err(), numbers.finish().is_err()]
    };
    assert_eq!(fails("202-555-0102 x12"), [true, true]);
    assert_eq!(fails("202-555-0102 (IRS)"), [true, true]);
    assert_eq!(fails("Added on 2026-01-15 10:30"), [false, false]);
}

#[test]
fn imported_users_keep_the_fields_that_the_file_omits() {
    let read = |text: &str, options: UserImportOptions| {
        let mut reader = Users::new(Path::new("u.csv"), options);
        reader.feed(text.as_bytes());
        reader.finish()
    };
    let acme = || UserImportOptions { account: Some("acme".into()), ..UserImportOptions::default() };
    let mut tables = tables_of(
        "[[account]]\nname = \"acme\"\ncurrency = \"EUR\"\n[[user]]\nname = \"alice\"\naccount = \"acme\"\npassword = \"old\"\nchannels = 3\n",
    );
    let old = tables.users()["alice"].ha1.clone();
    let mut list = read("Username;Password;Extension;Caller ID\nalice;;101;\nbob;s3cret;102;+442079460103\n", acme())
        .expect("a good file");
    list.check(&tables).expect("bob has a password");
    list.complete(&tables);
    assert_eq!(list.summary(&tables).to_string(), "2 rows: 1 added, 1 changed, 0 removed, 0 unchanged");
    tables.apply(&list.change(&tables).expect("it fits")).expect("it applies");
    let (alice, bob) = (&tables.users()["alice"], &tables.users()["bob"]);
    assert!(
        alice.ha1 == old && alice.channels == 3 && alice.extension.as_ref().is_some_and(|one| one.as_str() == "101")
    );
    assert_eq!((&bob.ha1, bob.account.as_deref()), (&Ha1::of_password("bob", DEFAULT_REALM, "s3cret"), Some("acme")));
    let strict = tables_of("[[user]]\nname = \"alice\"\npassword = \"old\"\ndigest = \"SHA-256\"\n");
    for text in ["name,password\nalice,new\n", "name,channels\nalice,2\n"] {
        let mut list = read(text, UserImportOptions::default()).expect("a good file");
        list.complete(&strict);
        let digests: Vec<_> =
            list.rows().map(|row| if let Row::User(user) = row { Some(user.digest) } else { None }).collect();
        assert_eq!(digests, [Some(DigestAlgorithm::Sha256)], "a new password is no weaker than the old one");
    }
    let messages = |errors: Vec<schema::Error>| errors.iter().map(ToString::to_string).collect::<Vec<_>>();
    assert_eq!(
        messages(read("name,extension\na b,101\ncarol,2xx\ncarol,12\ncarol,13\n", acme()).expect_err("bad")),
        [
            "u.csv:2, column 1 `name`: \"a b\" is not a valid name; use 1 to 64 letters, digits, `.`, `_`, `-` or `+`",
            "u.csv:3, column 2 `extension`: \"2xx\" is not a valid extension; write 2 to 8 digits, for example 101",
            "u.csv:5, column 1 `name`: carol is a duplicate of line 4; remove one of the lines",
        ]
    );
    let sparse =
        read("name,password,extension,caller\ndora,p,n/a,-\nTotal,,1,\n", acme()).expect("nothing is written twice");
    assert_eq!(sparse.rows().count(), 1, "a sum is no line");
    let apart = messages(read("name,password\ncarol,e\u{301}q9\n", acme()).expect_err("two signs"));
    assert!(
        apart[0].starts_with("u.csv:2, column 2 `password`: the password has combining") && !apart[0].contains("q9"),
        "{apart:?}"
    );
    let off = messages(read("name,password,Disabled\ncarol,p,1\n", acme()).expect_err("carol would be able to call"));
    assert!(off[0].contains("--ignore-column \"Disabled\""), "{off:?}");
    let new = read("name\ncarol\n", acme()).expect("it reads").check(&tables).expect_err("no password");
    assert_eq!(messages(new), ["u.csv:2: carol is new and has no password; add one in a `password` column"]);
    let misfit = read("name,password,plan\ncarol,p,x\n", acme()).expect("it reads").fits(&tables).expect_err("no plan");
    assert!(messages(misfit)[0].starts_with("u.csv:2: carol: `plan` names plan `x`"));
}

#[test]
fn import_neither_takes_a_number_from_its_customer_nor_revives_one() {
    let tables = tables_of(
        "number = [{ number = '+442079460100', to = 'number:+4930123456', status = 'porting_in' },\n\
         { number = '+442079460101', status = 'quarantined' }, { number = '+442079460102', status = 'free' }]",
    );
    let import = |options: DidImportOptions| {
        let mut reader = Numbers::new(Path::new("n.csv"), options);
        reader.feed(b"number,last_number,label\n+442079460100,+442079460103,London\n");
        let mut list = reader.finish().expect("a good file");
        list.complete(&tables);
        let rows = list.numbers().values().map(|row| format!("{} {}", row.status, row.label.as_deref().unwrap_or("-")));
        rows.collect::<Vec<_>>().join(", ")
    };
    let stock = DidImportOptions { stock: true, ..DidImportOptions::default() };
    assert_eq!(import(stock), "porting_in -, quarantined -, free London, free London");
    let assigned = DidImportOptions { to: "number:+4930123457".parse().ok(), ..DidImportOptions::default() };
    assert_eq!(import(assigned), "porting_in London, quarantined -, active London, active London");
}

#[test]
fn typed_national_number_needs_a_country() {
    let read = |text: &str, country: &str| importer::typed_number(text, country.parse().ok());
    assert_eq!([read("07700 900555", "GB"), read("+44 7700 900555", "US")], ["+447700900555".parse().ok(); 2]);
    assert_eq!([read("07700 900555", ""), read("999", "GB")], [None; 2]);
}
