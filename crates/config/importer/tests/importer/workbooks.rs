//! Workbooks of Excel and LibreOffice, written here as those programs do: a title and two price lists, each on a sheet
//! of its own.

use crate::rate_sheets::import_file;
use importer::{DeletedPrefixPolicy, ImportList as _, RateOptions, Rates, ReadOptions, UserImportOptions, Users};
use primitives::clock::Wall;
use schema::Tables;
use std::io::{Cursor, Write as _};
use std::path::Path;
use zip::ZipWriter;
use zip::write::SimpleFileOptions;

/// A sheet: its name and the cells of its rows. A cell that parses as a number is one. `number|style` refers to
/// [`STYLES`].
type Sheet = (&'static str, &'static [&'static [&'static str]]);

const COVER: Sheet = ("Cover", &[&["Blue Heron GmbH"], &[], &["Wholesale price list"]]);
const STANDARD: Sheet =
    ("Standard", &[&["Destination", "Code", "Rate"], &["Ghana", "233", "0.2"], &["Ghana mobile", "23324", "0.25"]]);
const PREMIUM: Sheet = ("Premium", &[&["All in EUR"], &["Destination", "Code", "Rate"], &["Ghana", "233", "0.3"]]);

/// Cell styles after the default one: a name, the Excel format code, and how LibreOffice displays a number `N` with it.
const STYLES: [(&str, &str, &str); 5] = [
    ("pounds", "[$£-809]0.000", "£N"),
    ("cents", "0.0\\ \\c\\t", "N ct"),
    ("padded", "00", "0N"),
    ("struck", "General", "N"),
    // Merged with the cell below.
    ("tall", "General", "N"),
];

/// The text of a cell and the number of its style.
fn styled(cell: &str) -> (&str, usize) {
    let (text, style) = cell.split_once('|').unwrap_or((cell, ""));
    (text, STYLES.iter().position(|(name, ..)| *name == style).map_or(0, |at| at + 1))
}

/// The row and column, from 0, of each cell that is merged with the one below.
fn merged(rows: &'static [&[&str]]) -> impl Iterator<Item = (usize, usize)> {
    let cells = rows
        .iter()
        .enumerate()
        .flat_map(|(row, cells)| cells.iter().enumerate().map(move |(at, cell)| (row, at, cell)));
    cells.filter(|(.., cell)| cell.ends_with("|tall")).map(|(row, column, _)| (row, column))
}

fn zipped(files: &[(String, String)]) -> Vec<u8> {
    let mut archive = ZipWriter::new(Cursor::new(Vec::new()));
    for (name, text) in files {
        archive.start_file(name, SimpleFileOptions::default()).expect("in memory");
        archive.write_all(text.as_bytes()).expect("in memory");
    }
    archive.finish().expect("in memory").into_inner()
}

fn is_number(cell: &str) -> bool {
    cell.parse::<f64>().is_ok()
}

/// Office Open XML (ECMA-376, part 1, §18).
fn xlsx(sheets: &[Sheet]) -> Vec<u8> {
    zipped(&xlsx_parts(sheets))
}

fn xlsx_parts(sheets: &[Sheet]) -> Vec<(String, String)> {
    const OFFICE_NAMESPACE: &str = "http://schemas.openxmlformats.org/officeDocument/2006/relationships";
    const MAIN_NAMESPACE: &str = "http://schemas.openxmlformats.org/spreadsheetml/2006/main";
    const PACKAGE_NAMESPACE: &str = "http://schemas.openxmlformats.org/package/2006";
    let link = |id: usize, kind: &str, target: &str| {
        format!("<Relationship Id=\"r{id}\" Type=\"{OFFICE_NAMESPACE}/{kind}\" Target=\"{target}\"/>")
    };
    let links =
        |links: String| format!("<Relationships xmlns=\"{PACKAGE_NAMESPACE}/relationships\">{links}</Relationships>");
    let tab = |(id, (name, _)): (usize, &Sheet)| format!("<sheet name=\"{name}\" sheetId=\"{id}\" r:id=\"r{id}\"/>");
    let numbered = || (1..).zip(sheets);
    let tabs: String = numbered().map(tab).collect();
    let targets = numbered().map(|(id, _)| link(id, "worksheet", &format!("worksheets/sheet{id}.xml"))).collect();
    let mut files = vec![
        ("[Content_Types].xml".to_owned(), format!("<Types xmlns=\"{PACKAGE_NAMESPACE}/content-types\"></Types>")),
        ("_rels/.rels".to_owned(), links(link(1, "officeDocument", "xl/workbook.xml"))),
        (
            "xl/workbook.xml".to_owned(),
            format!(
                "<workbook xmlns=\"{MAIN_NAMESPACE}\" xmlns:r=\"{OFFICE_NAMESPACE}\"><sheets>{tabs}</sheets></workbook>"
            ),
        ),
        ("xl/_rels/workbook.xml.rels".to_owned(), links(targets)),
    ];
    let format =
        |(id, (_, code, _)): (usize, (&str, &str, &str))| format!("<numFmt numFmtId=\"{id}\" formatCode=\"{code}\"/>");
    let xf = |(id, (name, ..)): (usize, (&str, &str, &str))| {
        format!("<xf numFmtId=\"{id}\" fontId=\"{}\"/>", u8::from(name == "struck"))
    };
    let [formats, xfs] = [(164..).zip(STYLES).map(format).collect::<String>(), (164..).zip(STYLES).map(xf).collect()];
    let fonts = "<fonts><font></font><font><strike/></font></fonts>";
    let styles = format!("<styleSheet><numFmts>{formats}</numFmts>{fonts}<cellXfs><xf/>{xfs}</cellXfs></styleSheet>");
    files.push(("xl/styles.xml".to_owned(), styles));
    for (id, (_, rows)) in numbered() {
        let cell = |row: usize, (column, cell): (char, &&str)| match styled(cell) {
            (cell, style) if is_number(cell) => format!("<c r=\"{column}{row}\" s=\"{style}\"><v>{cell}</v></c>"),
            (cell, _) if cell.starts_with('=') => format!("<c r=\"{column}{row}\"><f>{}</f><v/></c>", &cell[1..]),
            (cell, _) => format!("<c r=\"{column}{row}\" t=\"inlineStr\"><is><t>{cell}</t></is></c>"),
        };
        let range = |(row, at): (usize, usize)| {
            format!("<mergeCell ref=\"{0}{1}:{0}{2}\"/>", &"ABCDEF"[at..=at], row + 1, row + 2)
        };
        let ranges: String = merged(rows).map(range).collect();
        let row = |(row, cells): (usize, &&[&str])| {
            let cells: String = ('A'..).zip(cells.iter()).map(|one| cell(row, one)).collect();
            format!("<row r=\"{row}\">{cells}</row>")
        };
        let rows: String = (1..).zip(rows.iter()).map(row).collect();
        let text = format!(
            "<worksheet xmlns=\"{MAIN_NAMESPACE}\"><sheetData>{rows}</sheetData><mergeCells>{ranges}</mergeCells></worksheet>"
        );
        files.push((format!("xl/worksheets/sheet{id}.xml"), text));
    }
    files
}

/// OpenDocument (1.3, part 3, §9).
fn ods(sheets: &[Sheet]) -> Vec<u8> {
    ods_with(sheets, "")
}

/// The same, with a page footer.
fn ods_with(sheets: &[Sheet], footer: &str) -> Vec<u8> {
    const ODF_NAMESPACE: &str = "urn:oasis:names:tc:opendocument:xmlns";
    let cell = |cell: &&str| {
        let (text, style) = styled(cell);
        let (name, _, shown) = style.checked_sub(1).map_or(("plain", "", "N"), |at| STYLES[at]);
        let value = match text {
            _ if is_number(text) => format!("office:value-type=\"float\" office:value=\"{text}\""),
            _ if text.starts_with('=') => return format!("<table:table-cell table:formula=\"of:{text}\"/>"),
            _ => "office:value-type=\"string\"".to_owned(),
        };
        let span =
            format!("table:style-name=\"{name}\" table:number-rows-spanned=\"{}\"", 1 + u8::from(name == "tall"));
        format!("<table:table-cell {value} {span}><text:p>{}</text:p></table:table-cell>", shown.replace('N', text))
    };
    let row =
        |cells: &&[&str]| format!("<table:table-row>{}</table:table-row>", cells.iter().map(cell).collect::<String>());
    let table = |(name, rows): &Sheet| {
        format!("<table:table table:name=\"{name}\">{}</table:table>", rows.iter().map(row).collect::<String>())
    };
    let tables: String = sheets.iter().map(table).collect();
    let content = format!(
        "<office:document-content xmlns:office=\"{ODF_NAMESPACE}:office:1.0\" xmlns:table=\"{ODF_NAMESPACE}:table:1.0\" \
         xmlns:text=\"{ODF_NAMESPACE}:text:1.0\"><style:style style:name=\"struck\">\
         <style:text-properties style:text-line-through-style=\"solid\"/></style:style><office:body><office:spreadsheet>{tables}</office:spreadsheet></office:body>\
         </office:document-content>"
    );
    zipped(&[
        ("mimetype".to_owned(), "application/vnd.oasis.opendocument.spreadsheet".to_owned()),
        (
            "META-INF/manifest.xml".to_owned(),
            format!("<m:manifest xmlns:m=\"{ODF_NAMESPACE}:manifest:1.0\"></m:manifest>"),
        ),
        ("content.xml".to_owned(), content),
        ("styles.xml".to_owned(), format!("<style:footer><text:p>{footer}</text:p></style:footer>")),
    ])
}

/// The format of Excel 97 ([MS-XLS] 2.4): records in a stream of a compound file.
fn xls(sheets: &[Sheet]) -> Vec<u8> {
    xls_with(sheets, &[])
}

/// The same, with further records at the end of each sheet.
fn xls_with(sheets: &[Sheet], more: &[(u16, &[u8])]) -> Vec<u8> {
    const BOF: u16 = 0x0809;
    const EOF: u16 = 0x000a;
    const BOUND_SHEET: u16 = 0x0085;
    const NUMBER: u16 = 0x0203;
    const LABEL: u16 = 0x0204;
    const FONT: u16 = 0x0031;
    const XF: u16 = 0x00e0;
    const FORMAT: u16 = 0x041e;
    const MERGE_CELLS: u16 = 0x00e5;
    let short = |number: usize| u16::try_from(number).expect("it is small").to_le_bytes();
    let record = |kind: u16, data: &[&[u8]]| {
        let data = data.concat();
        [&kind.to_le_bytes()[..], &short(data.len())[..], &data[..]].concat()
    };
    let begin = |of: u8| record(BOF, &[&[0, 6, of, 0], &[0; 12]]);
    let cell = |row: usize, (column, cell): (usize, &&str)| {
        let (cell, style) = styled(cell);
        let place = [short(row), short(column), short(style)].concat();
        match cell.parse::<f64>() {
            Ok(number) => record(NUMBER, &[&place, &number.to_le_bytes()]),
            Err(_) => record(LABEL, &[&place, &short(cell.len()), &[0], cell.as_bytes()]),
        }
    };
    let sheet = |(_, rows): &Sheet| {
        let cells = |(row, cells): (usize, &&[&str])| (0..).zip(cells.iter()).flat_map(|one| cell(row, one)).collect();
        let range = |(row, column)| record(MERGE_CELLS, &[&[1, row, row + 1, column, column].map(short).concat()]);
        let ranges: Vec<u8> = merged(rows).flat_map(range).collect();
        let rows: Vec<Vec<u8>> = (0..).zip(rows.iter()).map(cells).collect();
        let more = more.iter().flat_map(|(kind, data)| record(*kind, &[data])).collect();
        [begin(0x10), rows.concat(), ranges, more, record(EOF, &[])].concat()
    };
    let bound = |name: &str, at: usize| {
        let at = u32::try_from(at).expect("it is small").to_le_bytes();
        record(BOUND_SHEET, &[&at, &[0, 0], &short(name.len())[..1], &[0], name.as_bytes()])
    };
    let mut globals =
        [begin(5), record(FONT, &[&[0; 16]]), record(FONT, &[&[0, 0, 8], &[0; 13]]), record(XF, &[&[0; 20]])].concat();
    for (id, (name, code, _)) in (164..).zip(STYLES) {
        let wide: Vec<u8> = code.encode_utf16().flat_map(u16::to_le_bytes).collect();
        globals.extend(record(FORMAT, &[&short(id), &short(wide.len() / 2), &[1], &wide]));
        globals.extend(record(XF, &[&short(usize::from(name == "struck")), &short(id), &[0; 16]]));
    }
    let mut at = globals.len() + sheets.iter().map(|(name, _)| bound(name, 0).len()).sum::<usize>() + 4;
    let mut bodies = Vec::new();
    for one in sheets {
        let body = sheet(one);
        globals.extend(bound(one.0, at));
        at += body.len();
        bodies.extend(body);
    }
    let mut file = cfb::CompoundFile::create(Cursor::new(Vec::new())).expect("in memory");
    let mut stream = file.create_stream("/Workbook").expect("in memory");
    stream.write_all(&[globals, record(EOF, &[]), bodies].concat()).expect("in memory");
    stream.flush().expect("in memory");
    drop(stream);
    file.flush().expect("in memory");
    file.into_inner().into_inner()
}

/// These sheets in each workbook format.
fn files(sheets: &[Sheet]) -> [(&'static str, Vec<u8>); 3] {
    [("r.xlsx", xlsx(sheets)), ("r.ods", ods(sheets)), ("r.xls", xls(sheets))]
}

/// Prices with their codes and destinations, or all mistakes.
fn read(file: &str, bytes: &[u8], sheet: Option<&str>) -> Result<Vec<String>, Vec<String>> {
    let (deck, deleted, now) = ("d".into(), DeletedPrefixPolicy::Closed, Wall(0));
    let options = RateOptions { deck, from: None, replace: false, dates: None, decimal: None, deleted, now };
    let mut reader = Rates::new(Path::new(file), options)
        .with(ReadOptions { sheet: sheet.map(str::to_owned), ..ReadOptions::default() });
    bytes.chunks(1000).for_each(|piece| reader.feed(piece));
    match reader.finish() {
        Ok(list) => {
            let shown =
                list.prices().map(|price| format!("{} {} {}", price.prefix, price.rate, price.destination.as_str()));
            Ok(shown.collect())
        }
        Err(errors) => Err(errors.iter().map(ToString::to_string).collect()),
    }
}

#[test]
fn the_sheet_with_prices_is_found_beside_a_title() {
    for (file, bytes) in files(&[COVER, STANDARD]) {
        assert_eq!(read(file, &bytes, None).expect(file), ["233 0.2 Ghana", "23324 0.25 Ghana mobile"], "{file}");
    }
}

#[test]
fn one_of_several_rate_sheets_must_be_selected() {
    for (file, bytes) in files(&[COVER, STANDARD, PREMIUM]) {
        let messages = read(file, &bytes, None).expect_err(file);
        let several = "several sheets have a table to import: `Standard`, `Premium`; choose one with --sheet NAME";
        assert_eq!(messages, [format!("{file}:1: {several}")]);
        assert_eq!(read(file, &bytes, Some("premium")).expect(file), ["233 0.3 Ghana"]);
        assert_eq!(read(file, &bytes, Some("Standard")).expect(file).len(), 2);
        let messages = read(file, &bytes, Some("Retail")).expect_err(file).concat();
        assert!(
            messages.contains("has no sheet `Retail`") && messages.contains("`Cover`, `Standard`, `Premium`"),
            "{messages}"
        );
    }
    let messages = read("r.csv", b"Code,Rate\n44,1\n", Some("Standard")).expect_err("it has no sheets");
    assert_eq!(messages, ["r.csv:1: the file is not a workbook, so it has no sheets; remove --sheet"]);
}

#[test]
fn cells_mean_what_their_format_shows() {
    const FORMATTED_SHEET: Sheet = (
        "Rates",
        &[
            &["Country code", "Area code", "Rate", "Billing"],
            &["39", "6|padded", "1.5|cents", "60/1|tall"],
            &["39", "55", "0.02"],
        ],
    );
    const POUNDS: Sheet = ("Rates", &[&["Code", "Rate"], &["44", "0.01|pounds"]]);
    const STRIKETHROUGH_SHEET: Sheet = ("Rates", &[&["Code", "Rate"], &["44", "0.01"], &["447|struck", "0.02|struck"]]);
    const FORMULA: Sheet = ("Rates", &[&["Code", "Rate", "Setup fee"], &["44", "0.01", "=B2*2"]]);
    for (file, bytes) in files(&[FORMATTED_SHEET]) {
        assert_eq!(import_file(file, &bytes, &[]).as_deref(), Ok("3906 0.015 0 60/1; 3955 0.02 0 60/1"), "{file}");
    }
    for (sheet, error, formats) in [
        (POUNDS, "the file is in GBP", 3),
        (STRIKETHROUGH_SHEET, "struck through", 3),
        (FORMULA, "no stored result", 2),
    ] {
        for (file, bytes) in &files(&[sheet])[..formats] {
            let messages = import_file(file, bytes, &[]).expect_err(file);
            assert!(messages.contains(error), "{file}: {messages}");
        }
    }
}

#[test]
fn other_sheets_sheet_names_and_comments_are_reviewed() {
    const TERMS: Sheet = ("Terms", &[&["Blue Heron GmbH"], &["Ghana", "60/60"]]);
    const DOLLARS: Sheet = ("A-Z USD", STANDARD.1);
    let expected = Ok("233 0.2 0 1/1; 23324 0.25 0 1/1");
    for (file, bytes) in files(&[STANDARD, TERMS]) {
        let messages = import_file(file, &bytes, &[]).expect_err(file);
        assert!(
            messages.starts_with(&format!("{file} (Terms):2: the note \"Ghana 60/60\" may affect the billing")),
            "{messages}"
        );
        assert_eq!(import_file(file, &bytes, &[("ignore_note", "terms")]).as_deref(), expected);
    }
    for (file, bytes) in files(&[DOLLARS]) {
        assert!(import_file(file, &bytes, &[]).expect_err(file).contains("the file is in USD"));
    }
    let mut parts = xlsx_parts(&[STANDARD]);
    let comment = "<comments><comment ref=\"C3\"><text><r><t>Ana:</t></r><r><t>\nplus 0.05 setup</t></r></text></comment></comments>";
    parts.push(("xl/comments1.xml".to_owned(), comment.to_owned()));
    assert!(
        import_file("r.xlsx", &zipped(&parts), &[])
            .expect_err("a comment")
            .contains("\"plus 0.05 setup\" may affect the price")
    );
}

#[test]
fn page_headers_and_footers_are_reviewed() {
    let import = |tag: &str, text: &str| {
        let mut parts = xlsx_parts(&[STANDARD]);
        let end = format!("<headerFooter><{tag}>{}</{tag}></headerFooter></worksheet>", text.replace('&', "&amp;"));
        let (_, sheet) = parts.last_mut().expect("a sheet");
        *sheet = sheet.replace("</worksheet>", &end);
        import_file("r.xlsx", &zipped(&parts), &[])
    };
    let messages = import("oddFooter", "&LPage &P&R&\"Arial,Bold\"&10&KFF0000Billing 30/6").expect_err("an increment");
    assert!(messages.contains("\"Billing 30/6\" may affect the billing increment"), "{messages}");
    let messages = import("firstHeader", "&CCurrency: CHF").expect_err("another currency");
    assert!(messages.contains("the file is in CHF"), "{messages}");
    assert_eq!(import("oddFooter", "&L&A&C&12Page &P of &N").as_deref(), Ok("233 0.2 0 1/1; 23324 0.25 0 1/1"));
}

#[test]
fn footers_and_comments_of_xls_and_ods_are_reviewed() {
    const FOOTER: u16 = 0x0015;
    const TEXT_OBJECT: u16 = 0x01b6;
    const CONTINUE: u16 = 0x003c;
    let comment: [(u16, &[u8]); 4] = [
        (TEXT_OBJECT, &[0, 0, 0, 0, 0, 0, 0, 0, 0, 0, 12, 0, 16, 0]),
        (CONTINUE, b"\0Billing 30"),
        (CONTINUE, b"\x01/\x006\0"),
        (CONTINUE, &[65; 16]),
    ];
    for (file, bytes) in [
        ("r.xls", xls_with(&[STANDARD], &[(FOOTER, b"\x0e\0\0&RBilling 30/6")])),
        ("r.xls", xls_with(&[STANDARD], &comment)),
        ("r.ods", ods_with(&[STANDARD], "Billing<text:s/><text:span>30/6</text:span>")),
    ] {
        let messages = import_file(file, &bytes, &[]).expect_err(file);
        assert!(messages.contains("\"Billing 30/6\" may affect the billing increment"), "{messages}");
    }
    let pages = "Page <text:page-number>1</text:page-number>/<text:page-count>60</text:page-count>";
    assert!(import_file("r.ods", &ods_with(&[STANDARD], pages), &[]).is_ok());
}

#[test]
fn a_zero_that_a_script_stored_for_a_formula_is_no_price() {
    let import = |result: &str, settings: &str| {
        let mut parts = xlsx_parts(&[("Rates", &[&["Code", "Rate"], &["44", "=0.01*2"]])]);
        for (_, text) in &mut parts {
            *text = text.replace("<v/>", &format!("<v>{result}</v>"));
            *text = text.replace("</workbook>", &format!("<calcPr {settings}/></workbook>"));
        }
        import_file("r.xlsx", &zipped(&parts), &[])
    };
    let messages = import("0", "fullCalcOnLoad=\"1\"").expect_err("a placeholder");
    assert!(messages.contains("no stored result"), "{messages}");
    assert_eq!(import("0.02", "fullCalcOnLoad=\"1\"").as_deref(), Ok("44 0.02 0 1/1"));
    assert_eq!(import("0", "calcId=\"191029\"").as_deref(), Ok("44 0 0 1/1"));
}

#[test]
fn a_join_keeps_every_column_of_both_sheets() {
    const CODES: Sheet = ("Codes", &[&["Destination", "Code"], &["Ghana", "233"], &["Ghana", "2333"]]);
    const RATES: Sheet =
        ("Rates", &[&["Destination", "Rate (cents)", "Billing", "Restricted"], &["Ghana", "20", "60/60", "N"]]);
    for (file, bytes) in files(&[CODES, RATES]).into_iter().chain(files(&[RATES, CODES])) {
        assert!(import_file(file, &bytes, &[]).expect_err(file).contains("`Restricted`: the column is not mapped"));
        let read = import_file(file, &bytes, &[("column", "Restricted=closed")]);
        assert_eq!(read.as_deref(), Ok("233 0.20 0 60/60; 2333 0.20 0 60/60"), "{file}");
    }
}

#[test]
fn errors_are_reported_by_sheet_row_and_column() {
    const INVALID_SHEET: Sheet = ("March", &[&["Prices"], &["Code", "Rate"], &["233", "free"], &["44", "0.01"]]);
    for (file, bytes) in files(&[COVER, INVALID_SHEET]) {
        let messages = read(file, &bytes, None).expect_err(file).concat();
        assert!(
            messages.starts_with(&format!("{file} (March):3, column 2 `Rate`: \"free\" is not a price")),
            "{messages}"
        );
        let messages = read(file, &bytes, Some("Cover")).expect_err(file).concat();
        assert!(messages.starts_with(&format!("{file} (Cover):1: no header was recognized")), "{messages}");
    }
    // Including errors that appear only when checked against the tables.
    let mut reader = Users::new(Path::new("r.xlsx"), UserImportOptions::default());
    reader.feed(&xlsx(&[("Phones", &[&["name", "extension"], &["alice", "101"]])]));
    let errors = reader.finish().expect("it reads").check(&Tables::default()).expect_err("no password");
    assert!(errors[0].to_string().starts_with("r.xlsx (Phones):2: alice is new"), "{}", errors[0]);
}
