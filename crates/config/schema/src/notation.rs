//! A peer's number format: its own settings, then its account's, then the defaults. This is only the data; `trunk` uses
//! it to parse and format numbers.

use crate::country::Country;
use crate::digits::Prefix;
use crate::rows::{Dials, Format, Identity, Numbering, Porting, RequestUri, Short};

/// Minimum digits of a number including its area code. Shorter ones are service numbers.
pub const MIN_NATIONAL_DIGITS: usize = 8;

/// The effective number format of a peer. Without a country, only international numbers are accepted.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub struct PeerNumberNotation {
    /// The peer's country.
    pub country: Option<Country>,
    /// Prepended to the peer's local numbers; empty if not configured.
    pub area_code: Prefix,
    /// The format of called numbers sent to the peer.
    pub called: Format,
    /// The format of calling numbers sent to the peer.
    pub caller: Format,
    /// The format of short numbers sent to the peer.
    pub short: Short,
    /// The format of emergency numbers sent to the peer.
    pub emergency: Short,
    /// The Request-URI to use if the peer has registered.
    pub request_uri: RequestUri,
    /// How routing numbers are sent to the peer.
    pub porting: Porting,
    /// The peer may put network codes before the numbers that it calls.
    pub has_porting_prefixes: bool,
    /// Caller names are not sent to the peer.
    pub is_nameless: bool,
    /// The accepted dialling formats and the identity headers to send, each as a bit set. Zero means the defaults.
    dials: u8,
    identity: u8,
}

impl PeerNumberNotation {
    /// Merges a peer's own settings with its account's.
    #[must_use]
    pub fn of(own: Option<&Numbering>, account: Option<&Numbering>) -> Self {
        let rows = || own.into_iter().chain(account);
        Self {
            country: rows().find_map(|row| row.country),
            area_code: rows().find_map(|row| row.area_code).unwrap_or_default(),
            called: rows().find_map(|row| row.called).unwrap_or_default(),
            caller: rows().find_map(|row| row.caller).unwrap_or_default(),
            short: rows().find_map(|row| row.short).unwrap_or_default(),
            emergency: rows().find_map(|row| row.emergency).unwrap_or_default(),
            request_uri: rows().find_map(|row| row.request_uri).unwrap_or_default(),
            porting: rows().find_map(|row| row.routing_number).unwrap_or_default(),
            has_porting_prefixes: rows().any(|row| !row.porting_prefixes.is_empty()),
            is_nameless: rows().find_map(|row| row.names) == Some(false),
            dials: rows().map(|row| bits(&row.dials, |way| way as u8)).find(|bits| *bits != 0).unwrap_or(0),
            identity: rows().map(|row| bits(&row.identity, |header| header as u8)).find(|bits| *bits != 0).unwrap_or(0),
        }
    }

    /// Whether a dialling format is accepted. If none are configured, the country's formats are, with local numbers
    /// only if an area code is set. Without a country, any digits may be an international number.
    #[must_use]
    pub fn understands(&self, way: Dials) -> bool {
        if self.dials != 0 {
            return self.dials >> way as u8 & 1 == 1;
        }
        match way {
            Dials::National | Dials::International => self.country.is_some(),
            Dials::Local => self.country.is_some() && !self.area_code.is_empty(),
            Dials::Nsn => false,
            Dials::E164 => self.country.is_none(),
        }
    }

    /// Whether the peer is explicitly configured to dial international numbers as bare digits.
    #[must_use]
    pub const fn means_e164(&self) -> bool {
        self.dials >> Dials::E164 as u8 & 1 == 1
    }

    /// The accepted dialling formats, as their configuration values.
    pub fn ways(self) -> impl Iterator<Item = Dials> {
        [Dials::National, Dials::International, Dials::Local, Dials::Nsn, Dials::E164]
            .into_iter()
            .filter(move |way| self.understands(*way))
    }

    /// Whether the caller's identity is sent to the peer in this header.
    #[must_use]
    pub const fn reads(&self, header: Identity) -> bool {
        if self.identity == 0 {
            return matches!(header, Identity::From | Identity::Asserted);
        }
        self.identity >> header as u8 & 1 == 1
    }
}

fn bits<T: Copy>(items: &[T], place: fn(T) -> u8) -> u8 {
    items.iter().fold(0, |bits, item| bits | 1 << place(*item))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_partner_inherits_unset_fields_from_its_account() {
        let country = "GB".parse().ok();
        let account = Numbering {
            country,
            dials: vec![Dials::National],
            identity: vec![Identity::RemoteParty],
            names: Some(false),
            called: Some(Format::National),
            ..Numbering::default()
        };
        let own = Numbering { called: Some(Format::E164), names: Some(true), ..Numbering::default() };
        let notation = PeerNumberNotation::of(Some(&own), Some(&account));
        assert_eq!((notation.country, notation.called, notation.is_nameless), (country, Format::E164, false));
        assert_eq!(notation.ways().collect::<Vec<_>>(), [Dials::National]);
        assert!(notation.reads(Identity::RemoteParty) && !notation.reads(Identity::From));
    }

    #[test]
    fn people_dial_as_usual_in_their_country() {
        let ways = |area_code: Option<&str>| {
            let area_code = area_code.map(|code| code.parse().expect("digits"));
            let row = Numbering { country: "US".parse().ok(), area_code, ..Numbering::default() };
            PeerNumberNotation::of(None, Some(&row)).ways().collect::<Vec<_>>()
        };
        assert_eq!(ways(None), [Dials::National, Dials::International]);
        assert_eq!(ways(Some("202")), [Dials::National, Dials::International, Dials::Local]);
        assert_eq!(PeerNumberNotation::default().ways().collect::<Vec<_>>(), [Dials::E164]);
        assert!(
            PeerNumberNotation::default().reads(Identity::From)
                && !PeerNumberNotation::default().reads(Identity::Preferred)
        );
    }
}
