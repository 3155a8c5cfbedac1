//! Changes the lines of an SDP body, and keeps a kind of media from a trunk.
//!
//! The call pairs streams by position (RFC 3264 §6, §8), so a stream that the trunk never sees must still have its
//! place in the SDP that the call reads from that trunk. That placeholder is an `m=` line with port 0 and no other
//! line. A stream that the trunk has listed itself always gets another line. The trunk's last negotiated SDP therefore
//! shows which streams it knows, also after a failed offer or a takeover.

use crate::edit::{Edit, ValueExpander};
use crate::names;

/// The attributes on which the addresses, formats, direction, keys and preconditions of a stream depend.
const PROTECTED_SDP_ATTRIBUTES: &str = "rtpmap sendrecv sendonly recvonly inactive rtcp rtcp-mux mid group crypto fingerprint setup \
    connection tls-id ice-ufrag ice-pwd ice-lite candidate curr des conf";
/// The value of `media` for the lines before the first `m=`.
pub(crate) const SDP_SESSION_SECTION_NAME: &str = "session";

/// Whether a rule may change the lines that begin with `key`, such as `a=ptime`.
pub(crate) fn is_changeable(key: &str) -> bool {
    match key.split_once('=') {
        Some(("a", name)) => !PROTECTED_SDP_ATTRIBUTES.split(' ').any(|protected| protected.eq_ignore_ascii_case(name)),
        Some((kind, _)) => ["b", "s", "i", "u", "e", "p"].contains(&kind),
        None => false,
    }
}

/// The line with this key and value; `None` if that would be malformed (RFC 8866 §9).
pub(crate) fn line(key: &str, value: &str) -> Option<String> {
    match (key.get(..2), value.trim()) {
        (Some("a="), "") => Some(key.into()),
        (_, "") => None,
        (Some("b="), value) if !value.bytes().all(|byte| byte.is_ascii_digit()) => None,
        (Some("a=" | "b="), value) => Some(format!("{key}:{value}")),
        (_, value) => Some(format!("{key}{value}")),
    }
}

/// The inverse of [`line`].
fn key_and_value(line: &str) -> (&str, &str) {
    let line = line.trim_end();
    let is_named = line.starts_with(['a', 'b']);
    if is_named { line.split_once(':') } else { line.split_at_checked(2) }.unwrap_or((line, ""))
}

/// The session's own lines, or those of one stream.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
struct SdpSection(Vec<String>);

impl SdpSection {
    /// The fields of the `m=` line: kind, port, protocol and formats.
    fn fields(&self) -> impl Iterator<Item = &str> {
        self.0
            .first()
            .and_then(|line| line.strip_prefix("m="))
            .unwrap_or(SDP_SESSION_SECTION_NAME)
            .split_ascii_whitespace()
    }

    fn is(&self, kind: &str) -> bool {
        self.fields().next().is_some_and(|own| own.eq_ignore_ascii_case(kind))
    }

    fn is_any(&self, kinds: &[&str]) -> bool {
        kinds.iter().any(|kind| self.is(kind))
    }

    fn is_rejected(&self) -> bool {
        self.fields().nth(1) == Some("0")
    }

    fn is_placeholder(&self, kinds: &[&str]) -> bool {
        self.0.len() == 1 && self.is_rejected() && self.is_any(kinds)
    }

    fn reject(&mut self) {
        let fields = Vec::from_iter(self.fields().enumerate().map(|(at, field)| if at == 1 { "0" } else { field }));
        self.0[0] = format!("m={}", fields.join(" "));
        if self.0.len() == 1 {
            self.0.push("a=inactive".into());
        }
    }

    fn edit(&mut self, key: &str, edit: &Edit, writer: &mut ValueExpander<'_, '_>) {
        self.0.retain_mut(|old| {
            let (own, value) = key_and_value(old);
            if !names::is_selected(key, own) || !is_changeable(own) {
                return true;
            }
            let stays = !edit.removes(value);
            if let Some(new) = writer.rewritten(edit, value).and_then(|value| line(own, &value)) {
                *old = new;
            }
            // The session name is mandatory, so it goes only once it has a successor.
            stays || key == "s="
        });
        let Some(new) = writer.added(edit).and_then(|value| line(key, &value)) else { return };
        self.0.retain(|old| key != "s=" || !old.starts_with(key));
        // RFC 8866 §5 fixes the order of the types.
        let rank = |line: &str| "mvosiuepcbtrzka".find(|kind: char| line.starts_with(kind));
        let at = self.0.iter().position(|old| rank(old) > rank(key)).unwrap_or(self.0.len());
        self.0.insert(at, new);
    }
}

/// An SDP body, cut into lines.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub(crate) struct Sdp {
    session: SdpSection,
    streams: Vec<SdpSection>,
}

impl Sdp {
    pub(crate) fn parse(body: &[u8]) -> Self {
        let mut sdp = Self::default();
        for line in String::from_utf8_lossy(body).lines().filter(|line| !line.trim().is_empty()) {
            if line.starts_with("m=") {
                sdp.streams.push(SdpSection::default());
            }
            sdp.streams.last_mut().unwrap_or(&mut sdp.session).0.push(line.into());
        }
        sdp
    }

    pub(crate) fn to_bytes(&self) -> Vec<u8> {
        let lines = self.session.0.iter().chain(self.streams.iter().flat_map(|stream| &stream.0));
        String::from_iter(lines.flat_map(|line| [line.as_str(), "\r\n"])).into_bytes()
    }

    /// Changes the lines with this key in the sections of kind `media`, or in all. Rejected streams are left alone.
    pub(crate) fn edit(&mut self, key: &str, media: Option<&str>, edit: &Edit, writer: &mut ValueExpander<'_, '_>) {
        for section in std::iter::once(&mut self.session).chain(&mut self.streams) {
            if media.is_none_or(|kind| section.is(kind)) && !section.is_rejected() {
                section.edit(key, edit, writer);
            }
        }
    }

    /// Removes the streams of these kinds from SDP for the trunk. Those that it has listed in `negotiated` must keep
    /// their place, and are rejected instead.
    pub(crate) fn hide(&mut self, kinds: &[&str], negotiated: &Self) {
        self.reject(kinds);
        if self.streams.iter().any(|stream| !stream.is_any(kinds)) {
            let mut known = negotiated.streams.iter().map(|stream| !stream.is_placeholder(kinds));
            self.streams.retain(|stream| known.next() == Some(true) || !stream.is_any(kinds));
        }
    }

    /// Rejects the streams of these kinds in SDP from the trunk, and inserts the placeholders of `negotiated`.
    pub(crate) fn restore(&mut self, kinds: &[&str], negotiated: &Self) {
        self.reject(kinds);
        for (at, stream) in negotiated.streams.iter().enumerate() {
            if stream.is_placeholder(kinds) && at <= self.streams.len() {
                self.streams.insert(at, stream.clone());
            }
        }
    }

    fn reject(&mut self, kinds: &[&str]) {
        for stream in self.streams.iter_mut().filter(|stream| stream.is_any(kinds)) {
            stream.reject();
            // A group must not name a rejected stream (RFC 5888 §9.2).
            let Some(mid) = stream.0.iter().find_map(|line| line.strip_prefix("a=mid:")) else { continue };
            for group in self.session.0.iter_mut().filter(|line| line.starts_with("a=group:")) {
                *group = Vec::from_iter(group.split(' ').filter(|word| *word != mid)).join(" ");
            }
        }
    }
}
