//! Reviews the unmapped columns of a rate sheet. Each stops the import unless its header and all its cells are plainly
//! descriptive.

use super::fields::{ORIGIN_PREFIXES_FIELD, ORIGIN_ZONE_FIELD, UNUSED_COLUMN_FIELD};
use super::figures::{COMMON_INCREMENT_SECONDS, TextFigures, is_month};
use super::vocabulary::{
    CATEGORY_HEADERS, DATE_HEADERS, DESTINATION_NAME_HEADERS, DESTINATION_WORDS, IDENTIFIER_HEADERS,
    NETWORK_TYPE_WORDS, OLD_PRICE_WORDS, PRICE_ADJUSTMENT_HEADERS, PRICE_CHANGE_REMARKS, PRICE_HEADERS, PricingAspect,
    REMARK_FILLER_WORDS, SENTENCE_WORDS, STRONG_PRICING_WORDS,
};
use crate::cells::{RecordCells, is_nothing, is_struck};
use crate::columns::ColumnLayout;
use crate::currency;
use crate::file_errors::{FileErrors, begin};
use crate::money::is_zero;
use crate::phrase::header_words;
use crate::spelling::{plain, words};
use crate::values::flag;
use crate::values::whole;

/// The kind of content that a column's header indicates.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) enum ColumnContentKind {
    /// Labels that may be numbers: `ID`, `LATA`, `MCC`.
    Identifier,
    /// Names of places and operators.
    Name,
    /// Classes of destinations: `Type`, `Product`.
    Category,
    /// Route quality figures: `ASR`, `ACD`.
    Statistic,
    /// Mapped to `unused`: zeros, unset flags and names.
    Unused,
    /// An unrecognised header, so the cells decide.
    Unknown,
    /// A term that may affect pricing.
    Other(PricingAspect),
}

/// The state of the check that a rate sheet's unmapped columns do not affect pricing.
#[derive(Debug, Default)]
pub(super) struct UnmappedColumnReview {
    columns: Vec<UnmappedColumn>,
}

#[derive(Debug)]
struct UnmappedColumn {
    place: usize,
    kind: ColumnContentKind,
    /// The field that the column is read as, if any.
    field: Option<&'static str>,
    /// The last accepted value, cached because most rows repeat it.
    last: String,
}

impl UnmappedColumnReview {
    pub(super) fn of(layout: &ColumnLayout) -> Self {
        let watched = |&place: &usize| {
            Some(UnmappedColumn {
                place,
                kind: ColumnContentKind::of(&layout.headers[place])?,
                field: None,
                last: String::new(),
            })
        };
        let unused =
            |place| UnmappedColumn { place, kind: ColumnContentKind::Unused, field: None, last: String::new() };
        Self {
            columns: layout
                .unmapped
                .iter()
                .filter_map(watched)
                .chain(layout.places(UNUSED_COLUMN_FIELD).map(unused))
                .collect(),
        }
    }

    /// Adds a column of names to those checked for pricing terms, although it is imported as `field`.
    pub(super) fn watch(&mut self, place: usize, kind: ColumnContentKind, field: &'static str) {
        self.columns.push(UnmappedColumn { place, kind, field: Some(field), last: String::new() });
    }

    /// Reports each column once, at its first doubtful cell. `name` is the row's destination.
    pub(super) fn row(&mut self, cells: &RecordCells<'_>, name: &str, errors: &mut FileErrors) {
        self.columns.retain_mut(|column| {
            let text = cells.record.field(column.place).unwrap_or_default();
            if text.is_empty() || text == column.last {
                return true;
            }
            let concern =
                column.kind.concern(text, name).filter(|concern| !column.is_harmless(cells.layout, text, *concern));
            match concern {
                None => text.clone_into(&mut column.last),
                Some(concern) => column.report(cells, text, concern, errors),
            }
            concern.is_none()
        });
    }
}

impl UnmappedColumn {
    /// Whether a doubtful cell is an extra charge of zero, or a name that repeats what an origin column says.
    fn is_harmless(&self, layout: &ColumnLayout, text: &str, concern: PricingAspect) -> bool {
        match self.field {
            Some(_) => {
                concern == PricingAspect::Origin && layout.lacks(&[ORIGIN_ZONE_FIELD, ORIGIN_PREFIXES_FIELD]).len() < 2
            }
            None => is_zero(text) && PRICE_ADJUSTMENT_HEADERS.has_any(&header_words(&layout.headers[self.place])),
        }
    }

    fn report(&self, cells: &RecordCells<'_>, text: &str, concern: PricingAspect, errors: &mut FileErrors) {
        let (layout, place) = (cells.layout, self.place);
        let (map, ignore) = (layout.map_option(place, self.field.unwrap_or("FIELD")), layout.ignore_option(place));
        let is_amount = text.starts_with("0.") || text.starts_with("0,");
        let header = plain(&layout.headers[place]);
        let is_seconds = whole(text).parse().is_ok_and(|seconds| COMMON_INCREMENT_SECONDS.contains(&seconds))
            && !["fee", "charge", "rate", "price", "cost", "peak"].iter().any(|word| header.contains(word));
        let is_next = ["inc", "next", "sub", "add"].iter().any(|start| header.starts_with(start));
        let likely: &[&str] = match concern {
            PricingAspect::Price | PricingAspect::Increment | PricingAspect::Unknown if is_seconds && is_next => {
                &["next", "initial", "increment"]
            }
            PricingAspect::Price | PricingAspect::Unknown if is_seconds => &["initial", "next"],
            PricingAspect::Blocking => &["closed", "open", "deleted", "status"],
            PricingAspect::Increment => &["increment", "initial", "next"],
            PricingAspect::Currency => &["currency"],
            PricingAspect::Price => match header {
                header if header.contains("offpeak") => &["rate:band=off-peak", "rate"],
                header if header.contains("peak") => &["rate:band=peak", "rate"],
                header if header.contains("weekend") => &["rate:band=weekend", "rate"],
                header if header.contains("surcharge") => &["rate:surcharge", "connect_fee"],
                _ => &["connect_fee", "first_rate", "rate"],
            },
            PricingAspect::Origin if is_amount => &["rate:origin=ZONE", "rate:origin=invalid"],
            PricingAspect::Origin => &["origin", "origin_prefixes", "jurisdiction"],
            PricingAspect::StartDate | PricingAspect::EndDate | PricingAspect::TimeZone => &["from", "from_time", "to"],
            PricingAspect::Unknown => &[],
        };
        let fields = if likely.is_empty() { String::new() } else { format!(" ({})", likely.join(", ")) };
        let (what, hint) = match self.field {
            Some(_) => (
                format!("the name {:?} may affect {}", begin(text), concern.subject()),
                format!("make sure that the row reflects it, then confirm that these are only names with {map}"),
            ),
            None => (
                format!("the column is not mapped, and {:?} may affect {}", begin(text), concern.subject()),
                format!("map it with {map}{fields}, or skip it with {ignore}"),
            ),
        };
        errors.cell(cells.line(), place, &layout.headers[place], what, hint);
        errors.offer(self.field.map_or_else(|| layout.answers(place, likely), |field| layout.answers(place, &[field])));
        if self.field.is_some() && matches!(concern, PricingAspect::Unknown | PricingAspect::StartDate) {
            errors.propose(0);
        }
    }
}

impl ColumnContentKind {
    /// Classifies a header. `None` for a column of previous prices, which needs no review.
    fn of(header: &str) -> Option<Self> {
        let words = header_words(header);
        let has = |wanted: &[&str]| words.iter().any(|word| wanted.contains(&&**word));
        let is_price = PRICE_HEADERS.has_any(&words);
        let is_unit = |unit: &str| ["", "min", "s", "sec", "seconds", "percent", "percentage"].contains(&unit);
        if ["asr", "acd"].iter().any(|name| words.concat().strip_prefix(name).is_some_and(is_unit)) {
            return Some(Self::Statistic);
        }
        if let Some(concern) = PricingAspect::of(&words).next() {
            return Some(Self::Other(concern));
        }
        // Accept numbers only under an unambiguous header: `Zone` is a label, but `Zone Factor` is not.
        let is_label = |word: &String| {
            [&IDENTIFIER_HEADERS, &DESTINATION_NAME_HEADERS, &CATEGORY_HEADERS, &REMARK_FILLER_WORDS]
                .iter()
                .any(|list| list.has(word))
                || word == "number"
                || word.parse::<u8>().is_ok()
        };
        let is_identifier = IDENTIFIER_HEADERS.has_any(&words) && words.iter().all(is_label);
        Some(match () {
            () if has(&["source"]) => Self::Other(PricingAspect::Origin),
            () if DATE_HEADERS.has_any(&words) => Self::Other(PricingAspect::StartDate),
            () if is_price && OLD_PRICE_WORDS.has_any(&words) => return None,
            () if has(&["change", "status", "action", "indicator"]) => Self::Unknown,
            // `Rate Center`, `Tariff Name` and `Call Type` are not prices.
            () if is_price && !has(&["center", "centre", "name", "id", "type", "plan"]) => {
                Self::Other(PricingAspect::Price)
            }
            () if has(&["active", "flag"]) => Self::Other(PricingAspect::Blocking),
            () if is_identifier || matches!(header, "#" | "№" | "N°" | "S/N") => Self::Identifier,
            () if CATEGORY_HEADERS.has_any(&words) => Self::Category,
            () if DESTINATION_NAME_HEADERS.has_any(&words) || IDENTIFIER_HEADERS.has_any(&words) => Self::Name,
            () => Self::Unknown,
        })
    }

    /// The aspect of pricing, if any, that a cell in this kind of column may affect.
    fn concern(self, text: &str, name: &str) -> Option<PricingAspect> {
        let text = &*whole(text);
        if is_nothing(text) || self == Self::Identifier && text.bytes().all(|byte| byte.is_ascii_digit()) {
            return None;
        }
        let words: Vec<String> = words(text).collect();
        let by_words = || PricingAspect::of(&words).next();
        match self {
            Self::Unknown if is_change(&words) || describes(text, name) => None,
            Self::Unknown => by_figures(text).or_else(by_words).or(Some(PricingAspect::Unknown)),
            Self::Other(concern) => Some(concern),
            Self::Unused | Self::Category | Self::Name if is_deletion_mark(text) => Some(PricingAspect::Blocking),
            Self::Unused if is_zero(text) || flag(text) == Some(false) => None,
            Self::Unused if text.contains(char::is_alphabetic) => Self::Name.concern(text, name),
            Self::Unused => by_figures(text).or(Some(PricingAspect::Unknown)),
            Self::Statistic => text
                .contains(|sign: char| !matches!(sign, '0'..='9' | '.' | ',' | ':' | '%' | ' '))
                .then_some(PricingAspect::Unknown),
            _ if is_struck(text) => Some(PricingAspect::Blocking),
            // `NO` is Norway.
            _ if flag(text).is_some() && text != "NO" => Some(PricingAspect::Blocking),
            _ if STRONG_PRICING_WORDS.has_any(&words) => by_words().or(Some(PricingAspect::Blocking)),
            // A short code may match a keyword by chance.
            Self::Identifier => by_figures(text).or_else(|| by_words().filter(|_| text.len() > 3)),
            // An operator may be called `3`; other numbers are codes, amounts or seconds.
            _ if text != "3" && !text.contains(char::is_alphabetic) => {
                by_figures(text).or(Some(PricingAspect::Unknown))
            }
            _ if words.iter().any(|word| word == "per") => Some(PricingAspect::Price),
            // A place name may match a pricing term, which is harmless unless it is next to a number.
            Self::Name if !text.contains(|sign: char| sign.is_ascii_digit()) => by_figures(text),
            Self::Name | Self::Category => by_figures(text).or_else(by_words),
        }
    }
}

fn by_figures(text: &str) -> Option<PricingAspect> {
    let figures = TextFigures::numeric(text);
    let is_code = || text.len() == 3 && currency::of_word(text).is_some();
    let is_currency = || ["$", "€", "£", "USD", "GBP"].iter().any(|sign| text.contains(sign)) || is_code();
    let is_date = !figures.dates.is_empty()
        || text.contains(|sign: char| sign.is_ascii_digit()) && words(text).any(|word| is_month(&word));
    let concern = figures.concerns().next().or(is_date.then_some(PricingAspect::StartDate));
    concern.or_else(|| is_currency().then_some(PricingAspect::Currency))
}

/// Whether a cell is a common abbreviation for a deleted or blocked row.
pub(super) fn is_deletion_mark(text: &str) -> bool {
    ["d", "del", "rem", "blk"].iter().any(|mark| mark.eq_ignore_ascii_case(text))
}

/// Whether a remark only says how the price has moved: `Increase`, `No change`, `New code`.
pub(super) fn is_change(words: &[String]) -> bool {
    let rest = match words {
        [not, change, rest @ ..] if matches!(&**not, "no" | "not") && change.starts_with("change") => rest,
        _ if PRICE_CHANGE_REMARKS.has_any(words) => words,
        _ => return false,
    };
    rest.iter().all(|word| PRICE_CHANGE_REMARKS.has(word) || REMARK_FILLER_WORDS.has(word))
}

/// Whether free text only describes a destination: it names a kind of network or place or repeats part of `name`, and
/// its other words are proper names.
pub(super) fn describes(text: &str, name: &str) -> bool {
    let (all, name): (Vec<String>, Vec<String>) = (words(text).collect(), words(name).collect());
    let is_place = |word: &String| {
        NETWORK_TYPE_WORDS.has(word) || DESTINATION_WORDS.has(word) || word.len() > 1 && name.contains(word)
    };
    let is_harmless = |token: &str| {
        let word = plain(token);
        // A participle is a status, even with a capital: `Mobile Paused`.
        let is_proper_name = token.starts_with(char::is_uppercase) && !word.ends_with("ed") && !word.ends_with("ing");
        word.is_empty() || is_place(&word) || REMARK_FILLER_WORDS.has(&word) || is_proper_name
    };
    all.iter().any(is_place)
        && !is_struck(text)
        && text.split(|sign: char| !sign.is_alphanumeric()).all(is_harmless)
        && !SENTENCE_WORDS.has_any(&all)
        && PricingAspect::of(&all).next().is_none()
        && currency::mentioned(text).is_empty()
}
