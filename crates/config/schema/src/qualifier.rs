//! Rate qualifiers: the conditions besides the destination under which a rate applies, and how well a call meets them.

use crate::breakout::DestinationName;
use crate::keyword::{is_name, words};
use serde::{Deserialize, Deserializer, Serialize, Serializer, de};
use smallvec::SmallVec;
use std::cmp::Ordering;
use std::collections::BTreeMap;
use std::fmt;
use std::hash::{Hash, Hasher};
use std::str::FromStr;
use std::sync::{PoisonError, RwLock};

words! {
    /// The jurisdiction of a call to a North American number.
    Jurisdiction {
        /// The caller and the called number are in different states.
        Interstate = "interstate",
        /// Both are in the same state.
        Intrastate = "intrastate",
        /// The state of either is unknown.
        Indeterminate = "indeterminate",
    }
}

/// The `origin` of calls whose caller ID is missing or invalid. No zone may have this name.
pub const INVALID_CALLER_ORIGIN: &str = "invalid";

/// The interned name of a zone or band, which compares as fast as an integer.
#[derive(Clone, Copy, PartialEq, Eq, Hash, Debug)]
pub struct ZoneOrBandName(DestinationName);

impl ZoneOrBandName {
    /// Interns a name.
    #[must_use]
    #[inline]
    pub fn of(name: &str) -> Self {
        Self(DestinationName::named(name))
    }

    /// The name.
    #[must_use]
    #[inline]
    pub fn as_str(self) -> &'static str {
        self.0.as_str()
    }
}

/// The parts of a [`RateQualifier`]. An absent part matches every call.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub struct RateConditions<'a> {
    /// The name of the caller's zone, or [`INVALID_CALLER_ORIGIN`].
    pub origin: Option<&'a str>,
    /// The call's jurisdiction.
    pub jurisdiction: Option<Jurisdiction>,
    /// The name of the time band in which the call starts.
    pub band: Option<&'a str>,
    /// The rate is added to the destination's rate instead of replacing it.
    pub surcharge: bool,
}

impl<'a> RateConditions<'a> {
    fn parse(text: &'a str) -> Result<Self, QualifierError> {
        let mut conditions = Self::default();
        for part in text.split(',').filter(|part| !part.is_empty()) {
            let bad = || QualifierError::Form(part.to_owned());
            match part.split_once('=') {
                Some(("origin", name)) => conditions.origin = Some(name),
                Some(("band", name)) => conditions.band = Some(name),
                Some(("jurisdiction", word)) => {
                    conditions.jurisdiction = Some(Jurisdiction::of_word(word).ok_or_else(bad)?);
                }
                None if part == "surcharge" => conditions.surcharge = true,
                Some(_) | None => return Err(bad()),
            }
        }
        Ok(conditions)
    }

    fn text(&self) -> String {
        let parts = [
            self.origin.map(|name| format!("origin={name}")),
            self.jurisdiction.map(|word| format!("jurisdiction={word}")),
            self.band.map(|name| format!("band={name}")),
            self.surcharge.then(|| "surcharge".to_owned()),
        ];
        parts.into_iter().flatten().collect::<Vec<_>>().join(",")
    }
}

/// The conditions of a rate, and part of its key. Its text form is `origin=eea,band=peak`.
///
/// A million rates share a few qualifiers, so each is stored once per process and never freed. Qualifiers sort by their
/// text, with [`RateQualifier::NONE`] first.
#[derive(Clone, Copy, Default)]
pub struct RateQualifier(Option<&'static InternedQualifier>);

struct InternedQualifier {
    text: String,
    origin: Option<ZoneOrBandName>,
    jurisdiction: Option<Jurisdiction>,
    band: Option<ZoneOrBandName>,
    surcharge: bool,
}

/// The most qualifiers that a process interns from user input.
const MAX_INTERNED_QUALIFIERS: usize = 100_000;

static INTERNED_QUALIFIERS: RwLock<BTreeMap<&'static str, &'static InternedQualifier>> = RwLock::new(BTreeMap::new());

/// Why conditions are not a valid qualifier.
#[derive(Clone, PartialEq, Eq, Debug, thiserror::Error)]
pub enum QualifierError {
    /// A part of the text form is unknown.
    #[error("`{0}` is not a qualifier; write origin=ZONE, jurisdiction=interstate, band=BAND or surcharge")]
    Form(String),
    /// The name of a zone or band is invalid.
    #[error("{0:?} is not a valid name for a zone or band; use 1 to 64 letters, digits, `.`, `_`, `-` or `+`")]
    Name(String),
    /// The process has interned too many qualifiers.
    #[error(
        "there are more than {MAX_INTERNED_QUALIFIERS} combinations of origin, jurisdiction and band; use fewer zones"
    )]
    TooMany,
}

impl RateQualifier {
    /// The qualifier of a rate that applies to every call.
    pub const NONE: Self = Self(None);

    /// The qualifier with these conditions.
    ///
    /// # Errors
    /// Fails for an invalid name, or if there are too many different qualifiers.
    pub fn new(conditions: RateConditions<'_>) -> Result<Self, QualifierError> {
        Self::intern(conditions, MAX_INTERNED_QUALIFIERS)
    }

    /// Parses a stored or replicated qualifier. It was accepted before, so no limit applies.
    pub(crate) fn stored(text: &str) -> Result<Self, QualifierError> {
        Self::intern(RateConditions::parse(text)?, usize::MAX)
    }

    fn intern(conditions: RateConditions<'_>, limit: usize) -> Result<Self, QualifierError> {
        if conditions == RateConditions::default() {
            return Ok(Self::NONE);
        }
        let RateConditions { origin, jurisdiction, band, surcharge } = conditions;
        if let Some(name) = origin.into_iter().chain(band).find(|name| !is_name(name)) {
            return Err(QualifierError::Name(name.to_owned()));
        }
        let text = conditions.text();
        if let Some(found) = INTERNED_QUALIFIERS.read().unwrap_or_else(PoisonError::into_inner).get(&*text) {
            return Ok(Self(Some(*found)));
        }
        let mut known = INTERNED_QUALIFIERS.write().unwrap_or_else(PoisonError::into_inner);
        if let Some(found) = known.get(&*text) {
            return Ok(Self(Some(*found)));
        }
        if known.len() >= limit {
            return Err(QualifierError::TooMany);
        }
        let (origin, band) = (origin.map(ZoneOrBandName::of), band.map(ZoneOrBandName::of));
        let new: &'static InternedQualifier =
            Box::leak(Box::new(InternedQualifier { text, origin, jurisdiction, band, surcharge }));
        known.insert(&new.text, new);
        Ok(Self(Some(new)))
    }

    /// Whether this is [`RateQualifier::NONE`].
    #[must_use]
    pub const fn is_none(self) -> bool {
        self.0.is_none()
    }

    /// Whether the rate is added to the destination's rate instead of replacing it.
    #[must_use]
    pub fn is_surcharge(self) -> bool {
        self.0.is_some_and(|known| known.surcharge)
    }

    /// The origin that the rate is restricted to.
    #[must_use]
    pub fn origin(self) -> Option<ZoneOrBandName> {
        self.0?.origin
    }

    /// The jurisdiction that the rate is restricted to.
    #[must_use]
    pub fn jurisdiction(self) -> Option<Jurisdiction> {
        self.0?.jurisdiction
    }

    /// The qualifier's parts.
    #[must_use]
    pub fn conditions(self) -> RateConditions<'static> {
        self.0.map_or_else(RateConditions::default, |known| RateConditions {
            origin: known.origin.map(ZoneOrBandName::as_str),
            jurisdiction: known.jurisdiction,
            band: known.band.map(ZoneOrBandName::as_str),
            surcharge: known.surcharge,
        })
    }

    /// The text form; empty for [`RateQualifier::NONE`].
    #[must_use]
    pub fn as_str(self) -> &'static str {
        self.0.map_or("", |known| &known.text)
    }

    fn address(self) -> *const InternedQualifier {
        self.0.map_or(std::ptr::null(), std::ptr::from_ref)
    }
}

impl PartialEq for RateQualifier {
    fn eq(&self, other: &Self) -> bool {
        self.address() == other.address()
    }
}

impl Eq for RateQualifier {}

impl Hash for RateQualifier {
    fn hash<H: Hasher>(&self, state: &mut H) {
        self.address().hash(state);
    }
}

impl Ord for RateQualifier {
    fn cmp(&self, other: &Self) -> Ordering {
        if self == other { Ordering::Equal } else { self.as_str().cmp(other.as_str()) }
    }
}

impl PartialOrd for RateQualifier {
    fn partial_cmp(&self, other: &Self) -> Option<Ordering> {
        Some(self.cmp(other))
    }
}

impl FromStr for RateQualifier {
    type Err = QualifierError;

    fn from_str(text: &str) -> Result<Self, QualifierError> {
        Self::new(RateConditions::parse(text)?)
    }
}

impl fmt::Display for RateQualifier {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.pad(self.as_str())
    }
}

impl fmt::Debug for RateQualifier {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{:?}", self.as_str())
    }
}

impl Serialize for RateQualifier {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        serializer.serialize_str(self.as_str())
    }
}

impl<'de> Deserialize<'de> for RateQualifier {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        Self::stored(&String::deserialize(deserializer)?).map_err(de::Error::custom)
    }
}

/// The properties of a call that qualifiers test. The default matches only unqualified rates.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub struct CallRatingClass<'a> {
    /// The zones that contain the caller, most specific first, or only [`INVALID_CALLER_ORIGIN`].
    pub origins: &'a [ZoneOrBandName],
    /// `None` unless the called number is North American.
    pub jurisdiction: Option<Jurisdiction>,
    /// The bands that contain the call's start, most specific first.
    pub bands: SmallVec<[ZoneOrBandName; 8]>,
}

/// How closely a qualifier fits a call. Among the rates of one prefix, the greatest wins.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug, Default)]
pub struct QualifierMatchRank(u32);

impl CallRatingClass<'_> {
    /// How closely a qualifier fits this call; `None` if it does not apply. The origin counts most, then the
    /// jurisdiction, then the band.
    #[must_use]
    pub fn fit(&self, qualifier: RateQualifier) -> Option<QualifierMatchRank> {
        const QUALIFIER_RANK_POSITION_BITS: u32 = 15;
        let Some(wanted) = qualifier.0 else { return Some(QualifierMatchRank::default()) };
        let in_list = |list: &[ZoneOrBandName], wanted: Option<ZoneOrBandName>| match wanted {
            None => Some(0),
            Some(wanted) => {
                let position = list.iter().position(|label| *label == wanted)?;
                Some(((1u32 << QUALIFIER_RANK_POSITION_BITS) - 1).saturating_sub(position as u32))
            }
        };
        let jurisdiction: u32 = match (wanted.jurisdiction, self.jurisdiction) {
            (None, _) => 0,
            (wanted, found) if wanted == found => 2,
            // Otherwise a caller could avoid the intrastate rate by sending no caller ID.
            (Some(Jurisdiction::Intrastate), Some(Jurisdiction::Indeterminate)) => 1,
            (Some(_), _) => return None,
        };
        let (origin, band) = (in_list(self.origins, wanted.origin)?, in_list(&self.bands, wanted.band)?);
        Some(QualifierMatchRank((origin << 2 | jurisdiction) << QUALIFIER_RANK_POSITION_BITS | band))
    }
}
