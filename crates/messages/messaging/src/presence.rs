//! A SIP user's presence, and its document: PIDF (RFC 3863) with the activities of RPID (RFC 4480).
//!
//! A published document is reduced to a status and a note, so that no phone receives another phone's XML.

use quick_xml::Reader;
use quick_xml::escape::{escape, unescape};
use quick_xml::events::Event;

/// The most characters of a note that are kept.
const MAX_PRESENCE_NOTE_CHARS: usize = 100;

/// Whether a user can be reached.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub enum PresenceStatus {
    /// No phone is registered, or the user has chosen to appear so.
    Offline,
    /// Registered and idle.
    #[default]
    Available,
    /// The user has published that it is absent.
    Away,
    /// The user has published that it does not want to be disturbed.
    Busy,
    /// In a call.
    OnThePhone,
}

impl PresenceStatus {
    /// The name in the API.
    #[must_use]
    pub const fn name(self) -> &'static str {
        match self {
            Self::Offline => "offline",
            Self::Available => "available",
            Self::Away => "away",
            Self::Busy => "busy",
            Self::OnThePhone => "on_the_phone",
        }
    }

    /// The status for an element within `activities` (RFC 4480 §3.2).
    fn of_activity(name: &str) -> Option<Self> {
        match name {
            "unknown" | "note" | "other" | "working" => None,
            "on-the-phone" => Some(Self::OnThePhone),
            "busy" | "appointment" | "meeting" | "presentation" | "performance" => Some(Self::Busy),
            _ => Some(Self::Away),
        }
    }
}

/// What colleagues see of a user.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub struct Presence {
    /// The status.
    pub status: PresenceStatus,
    /// The user's own words; may be empty.
    pub note: String,
}

impl Presence {
    /// The document's content type.
    pub const CONTENT_TYPE: &str = "application/pidf+xml";

    /// Combines what a user has published with what the switch knows. Softphones publish "available" on their own, so
    /// that status does not hide a call.
    #[must_use]
    pub fn compose(published: Option<&Self>, is_registered: bool, is_in_call: bool) -> Self {
        let status = match published {
            Some(own) if own.status != PresenceStatus::Available || !is_in_call => return own.clone(),
            _ if is_in_call => PresenceStatus::OnThePhone,
            _ if is_registered => PresenceStatus::Available,
            _ => PresenceStatus::Offline,
        };
        Self { status, note: String::new() }
    }

    /// Reads a document; `None` unless it is well-formed XML with the root `presence`.
    #[must_use]
    pub fn parse(document: &str) -> Option<Self> {
        let mut reader = Reader::from_str(document);
        reader.config_mut().expand_empty_elements = true;
        let (mut path, mut text, mut note) = (Vec::<String>::new(), String::new(), String::new());
        let (mut is_closed, mut activity) = (None, None);
        loop {
            match reader.read_event().ok()? {
                Event::Start(tag) => {
                    let local = tag.local_name();
                    let name: &str = local.as_ref();
                    if path.last().is_some_and(|parent| parent == "activities") {
                        activity = activity.or(PresenceStatus::of_activity(name));
                    }
                    path.push(name.to_owned());
                    text.clear();
                }
                Event::End(_) => match &*path.pop()? {
                    "presence" if path.is_empty() => break,
                    "basic" => is_closed = Some(is_closed.unwrap_or(true) && text.trim() == "closed"),
                    "note" if note.is_empty() => {
                        let is_legal =
                            |letter: &char| !letter.is_control() && !matches!(letter, '\u{fffe}' | '\u{ffff}');
                        note = text.trim().chars().filter(is_legal).take(MAX_PRESENCE_NOTE_CHARS).collect();
                    }
                    _ => {}
                },
                Event::Text(part) => text.push_str(&part.xml10_content()),
                Event::CData(part) => text.push_str(&part.xml10_content()),
                Event::GeneralRef(name) => text.push_str(&unescape(&format!("&{};", name.xml10_content())).ok()?),
                Event::Eof => return None,
                Event::Empty(_) | Event::Comment(_) | Event::Decl(_) | Event::PI(_) | Event::DocType(_) => {}
            }
        }
        Some(Self {
            status: if is_closed == Some(true) { PresenceStatus::Offline } else { activity.unwrap_or_default() },
            note,
        })
    }

    /// Writes the document for `entity`, the URI that the subscriber requested.
    #[must_use]
    pub fn document(&self, entity: &str) -> String {
        let (basic, activities) = match self.status {
            PresenceStatus::Offline => ("closed", ""),
            PresenceStatus::Available => ("open", ""),
            PresenceStatus::Away => ("open", "<rpid:away/>"),
            PresenceStatus::Busy => ("open", "<rpid:busy/>"),
            // PJSIP knows only `away` and `busy`.
            PresenceStatus::OnThePhone => ("open", "<rpid:on-the-phone/><rpid:busy/>"),
        };
        let element = |name: &str, content: &str| match content {
            "" => String::new(),
            content => format!("<{name}>{content}</{name}>"),
        };
        let (entity, note) = (escape(entity), element("note", &escape(&*self.note)));
        format!(
            "<?xml version=\"1.0\" encoding=\"UTF-8\"?>\r\n<presence xmlns=\"urn:ietf:params:xml:ns:pidf\" \
             xmlns:dm=\"urn:ietf:params:xml:ns:pidf:data-model\" xmlns:rpid=\"urn:ietf:params:xml:ns:pidf:rpid\" \
             entity=\"{entity}\">\r\n<tuple id=\"t1\"><status><basic>{basic}</basic></status>{note}</tuple>\r\n\
             <dm:person id=\"p1\">{}</dm:person>\r\n</presence>\r\n",
            element("rpid:activities", activities)
        )
    }
}
