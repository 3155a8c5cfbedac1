//! A call's forwarding history, read from and written as Diversion (RFC 5806) or History-Info (RFC 7044). The mapping
//! between the two is that of RFC 7544.

use crate::addr::NameAddr;
use crate::param::Params;
use crate::uri::{Scheme, unescape};
use crate::{Message, Name};

/// The most diversions that are read from a message, and the most unnamed ones that are written. It bounds the size of
/// History-Info, whose indexes grow with each entry.
const MAX_DIVERSIONS: usize = 10;

/// The most values of one header that are examined.
const MAX_HISTORY_HEADER_VALUES: usize = 64;

/// The causes of RFC 4458 with their Diversion reasons. Any other reason has the first cause.
const DIVERSION_CAUSES: [(u16, &str); 7] = [
    (404, "unknown"),
    (302, "unconditional"),
    (486, "user-busy"),
    (408, "no-answer"),
    (480, "deflection"),
    (487, "deflection"),
    (503, "unavailable"),
];

/// One forwarding of a call.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Diversion {
    /// The party that forwarded the call: a URI in angle brackets, without `cause` or embedded headers.
    pub address: String,
    /// Why it did so, as in RFC 4458 §2.2.
    pub cause: u16,
    /// The same as a Diversion reason, which can be more specific.
    pub reason: String,
    /// The party withholds its number.
    pub is_private: bool,
    /// The number of forwardings that this one stands for; at least 1.
    pub counter: u8,
}

impl Diversion {
    /// A single forwarding by `address`, for a Diversion `reason`.
    #[must_use]
    pub fn new(address: String, reason: &str) -> Self {
        let (cause, _) = DIVERSION_CAUSES
            .into_iter()
            .find(|(_, known)| known.eq_ignore_ascii_case(reason))
            .unwrap_or(DIVERSION_CAUSES[0]);
        Self { address, cause, reason: reason.to_owned(), is_private: false, counter: 1 }
    }

    /// The value of its Diversion header.
    #[must_use]
    pub fn value(&self) -> String {
        let privacy = if self.is_private { "full" } else { "off" };
        format!("{};reason={};counter={};privacy={privacy}", self.address, self.reason, self.counter)
    }

    fn user(&self) -> Option<String> {
        user(&NameAddr::parse(&self.address)?)
    }
}

/// The forwardings that a request lists in either header, oldest first. One that is in both is returned once, and a
/// party is private if any entry says so. Of a very long list, the first and the latest are kept.
#[must_use]
pub fn diversions(request: &Message) -> Vec<Diversion> {
    let entries =
        |name| Vec::from_iter(request.values(name).take(MAX_HISTORY_HEADER_VALUES).filter_map(NameAddr::parse));
    let (history, is_hidden) = (entries(Name::HistoryInfo), hides_history(request));
    let mut lists = [
        Vec::from_iter((1..history.len()).filter_map(|target| of_history(&history, target, is_hidden))),
        Vec::from_iter(entries(Name::Diversion).iter().rev().filter_map(of_diversion)),
    ];
    let private = Vec::from_iter(lists.iter().flatten().filter(|it| it.is_private).map(Diversion::user));
    // The longer list shows the order.
    lists.sort_by_key(|list| std::cmp::Reverse(list.len()));
    let [mut all, others] = lists;
    for other in others {
        let number = other.user();
        if all.iter().all(|known| known.user() != number) {
            all.push(other);
        }
    }
    all.iter_mut().for_each(|it| it.is_private = private.contains(&it.user()));
    while all.len() > MAX_DIVERSIONS {
        let dropped = all.remove(1);
        all[1].counter = (all[1].counter + dropped.counter).min(99);
    }
    all
}

fn of_diversion(entry: &NameAddr<'_>) -> Option<Diversion> {
    let param = |name: &str| entry.params.get(name).map(|value| value.trim_matches('"'));
    let is_token = |text: &&str| !text.is_empty() && text.bytes().all(|it| it.is_ascii_alphanumeric() || it == b'-');
    Some(Diversion {
        is_private: is_private(entry) || param("privacy").is_some_and(|value| value.eq_ignore_ascii_case("name")),
        counter: param("counter").and_then(|count| count.parse::<u8>().ok()).unwrap_or(1).clamp(1, 99),
        ..Diversion::new(bare(entry)?, param("reason").filter(is_token).unwrap_or("unknown"))
    })
}

/// The forwarding that led to the History-Info entry at index `at`, if it resulted from one.
fn of_history(entries: &[NameAddr<'_>], at: usize, is_hidden: bool) -> Option<Diversion> {
    let (target, earlier) = (&entries[at], &entries[..at]);
    let mapped = target.params.get("mp").and_then(|mp| earlier.iter().find(|it| it.params.get("index") == Some(mp)));
    let source = mapped.or(earlier.last())?;
    let known = |code: u16| DIVERSION_CAUSES.into_iter().find(|(cause, _)| *cause == code);
    let (cause, reason) = match target.parsed_uri()?.params.get("cause") {
        // An entry for the same user, such as its registered contact, may repeat the parameter.
        _ if target.params.has("rc") || target.params.has("np") => return None,
        Some(cause) => known(cause.parse().ok()?)?,
        // A peer without RFC 4458 only records the response that made it try another user.
        None if user(source) != user(target) => known(response_of(source)?).unwrap_or(DIVERSION_CAUSES[0]),
        None => return None,
    };
    Some(Diversion { cause, is_private: is_hidden || is_private(source), ..Diversion::new(bare(source)?, reason) })
}

/// The SIP status in the Reason header that an entry embeds.
fn response_of(entry: &NameAddr<'_>) -> Option<u16> {
    let uri = entry.parsed_uri()?;
    uri.header_values("Reason").filter_map(unescape).find_map(|reason| {
        let (_, params) = reason.split_once(';').filter(|(protocol, _)| protocol.trim().eq_ignore_ascii_case("SIP"))?;
        Params::new(params).get("cause")?.parse().ok()
    })
}

fn user(entry: &NameAddr<'_>) -> Option<String> {
    entry.parsed_uri()?.number()
}

fn bare(entry: &NameAddr<'_>) -> Option<String> {
    let uri = entry.parsed_uri()?;
    let user = uri.user?.split(';').next()?;
    Some(if uri.scheme == Scheme::Tel { format!("<tel:{user}>") } else { format!("<sip:{user}@{}>", uri.host) })
}

/// Whether the party in a Diversion or History-Info entry withholds its address (RFC 5806 §4, RFC 7044 §10.1).
#[must_use]
pub fn is_private(entry: &NameAddr<'_>) -> bool {
    let hides = |list: &str| lists(list, &["full", "uri", "history", "header", "session", "id"]);
    entry.params.get("privacy").is_some_and(hides)
        || entry.parsed_uri().is_some_and(|uri| uri.header_values("Privacy").filter_map(unescape).any(|it| hides(&it)))
}

/// Whether the Privacy header withholds all History-Info entries (RFC 7044 §10.1).
#[must_use]
pub fn hides_history(message: &Message) -> bool {
    message.lines(Name::Privacy).any(|line| lists(line, &["history", "header"]))
}

fn lists(list: &str, wanted: &[&str]) -> bool {
    list.split([';', ',', '"']).any(|value| wanted.iter().any(|wanted| value.trim().eq_ignore_ascii_case(wanted)))
}

/// The History-Info entries of a request that reaches `target` after `diversions`, oldest first. All addresses must be
/// SIP URIs in angle brackets, because a `tel:` URI cannot carry a cause or privacy.
#[must_use]
pub fn history_info(diversions: &[Diversion], target: &str) -> Vec<String> {
    // Forwardings that are only counted get an entry each, so that the recipient can count them too.
    let unnamed = Diversion::new("<sip:unknown@unknown.invalid>".to_owned(), "unknown");
    let target = Diversion::new(target.to_owned(), "unknown");
    let (mut parties, mut spare) = (Vec::<&Diversion>::new(), MAX_DIVERSIONS);
    for diversion in diversions {
        let count = usize::from(diversion.counter.saturating_sub(1)).min(spare);
        spare -= count;
        parties.extend(std::iter::repeat_n(&unnamed, count).chain([diversion]));
    }
    parties.push(&target);
    let entry = |at: usize| {
        let uri = parties[at].address.trim_end_matches('>');
        let privacy = if parties[at].is_private { "?Privacy=history" } else { "" };
        let Some(before) = at.checked_sub(1) else { return format!("{uri}{privacy}>;index=1") };
        let (cause, parent) = (parties[before].cause, ".1".repeat(before));
        format!("{uri};cause={cause}{privacy}>;index=1{parent}.1;mp=1{parent}")
    };
    (0..parties.len()).map(entry).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    fn read(headers: &str) -> Vec<Diversion> {
        diversions(&Message::parse(format!("INVITE sip:c@h SIP/2.0\r\n{headers}\r\n\r\n").into()).unwrap())
    }

    fn values(headers: &str) -> Vec<String> {
        read(headers).iter().map(Diversion::value).collect()
    }

    #[test]
    fn diversion_survives_the_round_trip_through_history_info() {
        let list = read("Diversion: <sip:b@h>;reason=\"user-busy\";privacy=full, <sip:a@h>;reason=no-answer");
        let entries = history_info(&list, "<sip:c@h>");
        let expected = [
            "<sip:a@h>;index=1",
            "<sip:b@h;cause=408?Privacy=history>;index=1.1;mp=1",
            "<sip:c@h;cause=486>;index=1.1.1;mp=1.1",
        ];
        assert_eq!(entries, expected);
        assert_eq!(read(&format!("History-Info: {}", entries.join(","))), list);
    }

    #[test]
    fn only_entries_that_result_from_forwarding_are_diversions() {
        let history = "History-Info: <sip:800@h>;index=1, <sip:a@h;cause=380>;index=1.1;mp=1, \
                       <sip:phone@h?Reason=SIP%3Bcause%3D408>;index=1.1.1;rc=1.1, \
                       <sip:b@h;cause=487>;index=1.1.2;mp=1.1, <sip:b@pbx;cause=487>;index=1.1.2.1;rc=1.1.2";
        assert_eq!(values(history), ["<sip:a@h>;reason=deflection;counter=1;privacy=off"]);
    }

    #[test]
    fn an_embedded_reason_serves_as_the_cause() {
        let history =
            "Privacy: id;history\r\nHistory-Info: <sip:a@h?Reason=SIP%3Bcause%3D302>;index=1,<sip:b@h>;index=2";
        assert_eq!(values(history), ["<sip:a@h>;reason=unconditional;counter=1;privacy=full"]);
    }

    #[test]
    fn a_forwarding_in_both_headers_counts_once() {
        let both = "History-Info: <sip:b@h?Privacy=history>;index=1, <sip:c@h;cause=404>;index=1.1\r\n\
                    Diversion: <sip:b@other>;reason=time-of-day, <tel:+1>";
        let expected = [
            "<tel:+1>;reason=unknown;counter=1;privacy=off",
            "<sip:b@other>;reason=time-of-day;counter=1;privacy=full",
        ];
        assert_eq!(values(both), expected);
        assert!(read("Diversion: <sip:a@h>, <sip:a@h>;privacy=uri")[1].is_private);
    }

    #[test]
    fn counted_forwardings_become_a_bounded_number_of_entries() {
        let entries = history_info(&read("Diversion: <sip:a@h>;counter=2"), "<sip:c@h>");
        assert_eq!(entries[..2], ["<sip:unknown@unknown.invalid>;index=1", "<sip:a@h;cause=404>;index=1.1;mp=1"]);
        let long = read(&format!("Diversion: {}<sip:a@h>", "<sip:b@h>;counter=255,".repeat(99)));
        assert_eq!(history_info(&long, "<sip:c@h>").len(), 2 * MAX_DIVERSIONS + 1);
    }
}
