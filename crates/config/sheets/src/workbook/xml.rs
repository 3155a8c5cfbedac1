//! Walks an XML entry of a workbook archive as it is inflated.

use super::{Archive, damaged, unreadable};
use crate::ReadError;
use quick_xml::events::{BytesStart, Event};
use quick_xml::{Reader, XmlVersion};
use std::io::BufReader;

/// An event in an XML document. Names have no namespace prefix.
pub(super) enum XmlEvent<'n> {
    Start(&'n str, &'n BytesStart<'n>),
    End(&'n str),
    Text(&'n str),
}

pub(super) fn walk(
    archive: &mut Archive<'_>,
    entry: &str,
    mut visit: impl FnMut(XmlEvent<'_>) -> Result<(), ReadError>,
) -> Result<(), ReadError> {
    let mut reader = Reader::from_reader(BufReader::new(archive.by_name(entry).map_err(damaged)?));
    reader.config_mut().expand_empty_elements = true;
    let mut buffer = Vec::new();
    loop {
        buffer.clear();
        match reader.read_event_into(&mut buffer).map_err(unreadable)? {
            Event::Start(tag) => visit(XmlEvent::Start(tag.local_name().as_ref(), &tag))?,
            Event::End(tag) => visit(XmlEvent::End(tag.local_name().as_ref()))?,
            Event::Text(text) => visit(XmlEvent::Text(&text.xml10_content()))?,
            Event::CData(text) => visit(XmlEvent::Text(&text.xml10_content()))?,
            Event::GeneralRef(entity) => {
                let reference = format!("&{};", entity.xml10_content());
                visit(XmlEvent::Text(&quick_xml::escape::unescape(&reference).map_err(unreadable)?))?;
            }
            Event::Eof => return Ok(()),
            Event::Empty(_) | Event::Comment(_) | Event::Decl(_) | Event::PI(_) | Event::DocType(_) => {}
        }
    }
}

/// The value of an attribute, by its name with prefix.
pub(super) fn attribute(tag: &BytesStart<'_>, name: &str) -> Option<String> {
    let attribute = tag.try_get_attribute(name).ok()??;
    attribute.normalized_value(XmlVersion::Implicit1_0).ok().map(String::from)
}
