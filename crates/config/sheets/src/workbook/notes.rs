//! Text outside the grid, where carriers put terms: cell comments, text boxes, page headers and footers.

use super::biff::{self, TextOutsideGrid};
use super::xml::{XmlEvent, walk};
use super::{Archive, Workbook, damaged};
use crate::ReadError;
use std::io::BufReader;

impl TextOutsideGrid {
    pub(super) fn add_to(self, book: &mut Workbook) -> Result<(), ReadError> {
        match self {
            Self::Plain(text) => book.add_comment(&text),
            Self::Margin(text) => without_codes(&text).lines().try_for_each(|section| book.add_comment(section)),
        }
    }
}

/// Collects the notes of an archive with these entries. The comments of ODS are read with its cells.
pub(super) fn read(archive: &mut Archive<'_>, names: &[String], book: &mut Workbook) -> Result<(), ReadError> {
    for name in names {
        let is_in = |folders: [&str; 2]| folders.iter().any(|folder| name.starts_with(folder));
        if name == "styles.xml" {
            read_ods_margins(archive, name, book)?;
        } else if name.ends_with(".xml") && is_in(["xl/comments", "xl/drawings/drawing"]) {
            read_comments(archive, name, book)?;
        } else if name.ends_with(".xml") && name.starts_with("xl/worksheets/") {
            read_margins(archive, name, book)?;
        } else if name.ends_with(".bin") && is_in(["xl/comments", "xl/worksheets/sheet"]) {
            biff::read_xlsb_notes(BufReader::new(archive.by_name(name).map_err(damaged)?), |note| note.add_to(book))?;
        }
    }
    Ok(())
}

/// Cell comments and text boxes (ECMA-376 part 1, §18.7 and §20.5).
fn read_comments(archive: &mut Archive<'_>, entry: &str, book: &mut Workbook) -> Result<(), ReadError> {
    let (mut text, mut is_text) = (String::new(), false);
    walk(archive, entry, |node| {
        match node {
            XmlEvent::Start(name, _) => is_text = name == "t",
            XmlEvent::Text(piece) if is_text => text.push_str(piece),
            XmlEvent::End("comment" | "p") => book.add_comment(&std::mem::take(&mut text))?,
            XmlEvent::End(_) | XmlEvent::Text(_) => is_text = false,
        }
        Ok(())
    })
}

/// Page headers and footers (ECMA-376 part 1, §18.3.1.46).
fn read_margins(archive: &mut Archive<'_>, entry: &str, book: &mut Workbook) -> Result<(), ReadError> {
    let (mut text, mut is_text) = (String::new(), false);
    walk(archive, entry, |node| {
        match node {
            XmlEvent::Start(name, _) => is_text = name.ends_with("Header") || name.ends_with("Footer"),
            XmlEvent::Text(piece) if is_text => text.push_str(piece),
            XmlEvent::End(_) if is_text => {
                is_text = false;
                TextOutsideGrid::Margin(std::mem::take(&mut text)).add_to(book)?;
            }
            XmlEvent::End(_) | XmlEvent::Text(_) => {}
        }
        Ok(())
    })
}

/// Page headers and footers (OpenDocument 1.3, part 3, §16.9). Fields such as the page number hold placeholders.
fn read_ods_margins(archive: &mut Archive<'_>, entry: &str, book: &mut Workbook) -> Result<(), ReadError> {
    let (mut paragraph, mut is_field) = (None::<String>, false);
    walk(archive, entry, |node| {
        match (node, &mut paragraph) {
            (XmlEvent::Start("p", _), _) => (paragraph, is_field) = (Some(String::new()), false),
            (XmlEvent::Start("s" | "tab" | "line-break", _), Some(text)) => text.push(' '),
            (XmlEvent::Start(name, _), _) => is_field = !matches!(name, "span" | "a"),
            (XmlEvent::Text(piece), Some(text)) if !is_field => text.push_str(piece),
            (XmlEvent::End("p"), _) => book.add_comment(&paragraph.take().unwrap_or_default())?,
            (XmlEvent::End(_), _) => is_field = false,
            (XmlEvent::Text(_), _) => {}
        }
        Ok(())
    })
}

/// A page header without its `&` codes for fonts, colours and fields. The left, centre and right section are one line
/// each.
fn without_codes(header: &str) -> String {
    let (mut text, mut rest) = (String::new(), header);
    while let Some((before, code)) = rest.split_once('&') {
        text.push_str(&before.replace('\n', " "));
        let mut signs = code.chars();
        let (first, after) = (signs.next(), signs.as_str());
        match first {
            Some('&') => text.push('&'),
            Some('L' | 'C' | 'R') => text.push('\n'),
            Some(_) | None => {}
        }
        rest = match first {
            Some('"') => after.split_once('"').map_or(after, |(_, tail)| tail),
            Some('K') => after.get(6..).unwrap_or(after),
            Some('0'..='9') => after.strip_prefix(|sign: char| sign.is_ascii_digit()).unwrap_or(after),
            Some(_) | None => after,
        };
    }
    text.push_str(&rest.replace('\n', " "));
    text
}
