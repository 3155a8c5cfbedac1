//! Rate sheets through the command line and a real node: the options that answer the importer, and files made to
//! exhaust memory.

use std::io::{Cursor, Write as _};

use tests::tables::Tables;
use tests::{Lab, Node};
use zip::ZipWriter;
use zip::write::SimpleFileOptions;

const DECK: &str = "[[deck]]\nname = \"buy\"\ncurrency = \"EUR\"";

/// An XLSX file with one rate and this style sheet.
fn xlsx(styles: &str) -> Vec<u8> {
    const OOXML_NAMESPACE: &str = "http://schemas.openxmlformats.org/officeDocument/2006/relationships";
    let link = |kind: &str, target: &str| {
        format!(
            "<Relationships><Relationship Id=\"r\" Type=\"{OOXML_NAMESPACE}/{kind}\" Target=\"{target}\"/></Relationships>"
        )
    };
    let text = |text: &str| format!("<c t=\"inlineStr\"><is><t>{text}</t></is></c>");
    let rows = format!("<row>{}{}</row><row><c><v>48</v></c><c><v>0.03</v></c></row>", text("Code"), text("Rate"));
    let tabs =
        format!("<workbook xmlns:r=\"{OOXML_NAMESPACE}\"><sheets><sheet name=\"a\" r:id=\"r\"/></sheets></workbook>");
    let mut archive = ZipWriter::new(Cursor::new(Vec::new()));
    for (name, content) in [
        ("_rels/.rels", link("officeDocument", "xl/workbook.xml")),
        ("xl/_rels/workbook.xml.rels", link("worksheet", "worksheets/sheet1.xml")),
        ("xl/workbook.xml", tabs),
        ("xl/styles.xml", format!("<styleSheet>{styles}</styleSheet>")),
        ("xl/worksheets/sheet1.xml", format!("<worksheet><sheetData>{rows}</sheetData></worksheet>")),
    ] {
        archive.start_file(name, SimpleFileOptions::default()).expect("in memory");
        archive.write_all(content.as_bytes()).expect("in memory");
    }
    archive.finish().expect("in memory").into_inner()
}

/// The peak resident memory of a node, in KiB.
fn peak(node: &Node<'_>) -> u64 {
    let status = std::fs::read_to_string(format!("/proc/{}/status", node.id())).expect("it runs");
    let line = status.lines().find_map(|line| line.strip_prefix("VmHWM:")).expect("a peak");
    line.trim_end_matches("kB").trim().parse().expect("a number")
}

#[test]
fn a_workbook_that_exhausts_its_parser_leaves_the_node_unharmed() {
    let lab = Lab::shared();
    let node = Node::start(&lab, &Tables::default().with(DECK));
    let import = |name: &str, styles: &str| {
        std::fs::write(lab.path(name), xlsx(styles)).expect("written");
        node.cli(&["import", "rates", "--deck", "buy", &lab.path(name).to_string_lossy()])
    };
    // The parser copies the font's name into each of the cell formats: 2 GB, before any cell is read.
    let font = format!("<fonts><font><name val=\"{}\"/></font></fonts>", "x".repeat(1 << 20));
    let before = peak(&node);
    let (code, output) =
        import("bomb.xlsx", &format!("{font}<cellXfs>{}</cellXfs>", "<xf fontId=\"0\"/>".repeat(2_000)));
    assert!(code == Some(2) && output.contains("the workbook cannot be parsed within"), "{output}");
    assert!(peak(&node) < before + (100 << 10), "from {before} to {} KiB", peak(&node));
    let (code, output) = import("plain.xlsx", "");
    assert!(code == Some(0) && output.contains("1 added"), "{output}");
}

#[test]
fn a_sheet_is_imported_once_its_questions_are_answered_and_a_later_notice_supersedes_it() {
    let lab = Lab::shared();
    let node = Node::start(&lab, &Tables::default().with(DECK));
    let import = |text: &str, options: &[&str]| {
        let file = lab.write("rates.csv", text);
        node.cli(&[&["import", "rates", "--deck", "buy", &file.to_string_lossy()], options].concat())
    };
    let sheet = "Billing is 30/6\nDestination,Code,Rate,Restricted,Start (CET),Promo\n\
                 Poland,48,0.03,N,2099-02-10,1\nPoland premium,4870,1.5,Y,2099-02-10,0\n";
    let (code, output) = import(sheet, &[]);
    assert_eq!(code, Some(2), "{output}");
    for option in ["--ignore-note \"Billing is 30/6\"", "--column \"Restricted=FIELD\"", "--ignore-column \"Promo\""] {
        assert!(output.contains(option), "{option}: {output}");
    }
    let mapping = ["--column", "Restricted=closed", "--column", "Start (CET)=from", "--ignore-column", "Promo"];
    let answers = ["--ignore-note", "Billing is", "--increment", "30/6", "--timezone", "+01:00"];
    let (code, output) = import(sheet, &[mapping, answers].concat());
    assert_eq!(code, Some(0), "{output}");
    let expected = [
        "columns: Destination=destination, Code=prefix, Rate=rate, Restricted=closed, Start (CET)=from",
        "not imported: Promo",
        "options stored with the deck: --column Restricted=closed --column 'Start (CET)=from' --ignore-column Promo \
         --ignore-note 'Billing is 30/6' --increment 30/6 --timezone +01:00",
        "  PREFIX  DESTINATION     RATE     CONNECT FEE  INCREMENT  FROM",
        "  48      Poland          0.03     0            30/6       2099-02-09T23:00:00Z",
        "  4870    Poland premium  blocked  -            -          2099-02-09T23:00:00Z",
    ];
    assert_eq!(output.lines().skip(1).take(6).collect::<Vec<_>>(), expected, "{output}");
    let (code, output) = import(&sheet.replace("1.5", "1.6"), &[]);
    assert!(code == Some(0) && output.contains("0 added, 1 changed"), "the options are stored: {output}");
    let (_, exported) = node.cli(&["export"]);
    assert!(exported.contains("timezone = \"+01:00\""), "{exported}");
    let notice = "Code,Rate,From\n48,0.02,2099-02-01\n";
    let url = format!("{}/api/v1/import/rates?deck=buy&preview=true", node.url());
    let (status, preview) = tests::node::send("POST", &url, "text/csv", notice);
    let preview = &serde_json::from_str::<serde_json::Value>(&preview).expect("JSON")["preview"];
    assert_eq!((status, &preview["rows"][0][1]), (200, &"0.02".into()), "{preview}");
    assert_eq!(preview["questions"][0]["answers"][1], serde_json::json!({"option": "layout", "value": "new"}));
    let (code, output) = import(notice, &["--layout", "new"]);
    assert!(code == Some(0) && output.contains("1 added, 0 changed, 1 removed"), "{output}");
    let (_, tables) = node.cli(&["export"]);
    assert!(tables.contains("\"0.02\"") && !tables.contains("\"0.03\"") && tables.contains("\"4870\""), "{tables}");
}

#[test]
fn a_script_is_shown_the_proposed_mapping_and_imports_with_it() {
    let lab = Lab::shared();
    let node = Node::start(&lab, &Tables::default().with(DECK));
    let file = lab.write("rates.csv", "Peru,51,0.02,30,6\nChile,56,0.03,60,60\n").display().to_string();
    let mut command = vec!["import", "rates", "--deck", "buy", &file];
    let (code, refusal) = node.cli(&command);
    assert!(code == Some(2) && refusal.contains("30/6"), "{refusal}");
    command
        .extend(refusal.lines().find_map(|line| line.strip_prefix("To accept it, add: ")).expect(&refusal).split(' '));
    let (code, output) = node.cli(&command);
    assert!(code == Some(0) && output.contains("2 added"), "{output}");
    assert!(output.contains("1=destination, 2=prefix, 3=rate, 4=initial, 5=next"), "{output}");
}

#[test]
fn the_undated_key_of_a_rate_follows_undated_imports() {
    let lab = Lab::shared();
    let node = Node::start(&lab, &Tables::default().with(DECK));
    let send = |method: &str, path: &str, kind: &str, body: &str| {
        let (status, reply) = tests::node::send(method, &format!("{}/api/v1/{path}", node.url()), kind, body);
        assert!((200..300).contains(&status), "{method} {path}: {reply}");
        reply
    };
    for rows in ["44,0.01", "44,0.02\n49,0.03"] {
        send("POST", "import/rates?deck=buy", "text/csv", &format!("prefix,rate\n{rows}\n"));
    }
    let json = "application/json";
    assert!(send("GET", "decks/buy/rates/44", json, "").contains("\"0.02\""));
    send("PATCH", "decks/buy/rates/44", json, r#"{"rate":"0.04"}"#);
    send("DELETE", "decks/buy/rates/49?confirm=true", json, "");
    let tables = node.cli(&["export"]).1;
    assert_eq!(
        [1, 2, 3, 4].map(|cents| tables.contains(&format!("\"0.0{cents}\""))),
        [true, false, false, true],
        "{tables}"
    );
}
