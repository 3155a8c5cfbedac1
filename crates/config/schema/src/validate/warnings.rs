//! Warnings about settings that are valid but probably unintended. The document is still applied.
//!
//! Covers only settings that would block calls, have no effect or allow unauthorised access. Each kind is reported
//! once, with its first location.

mod extensions;

use crate::country::has_usual_length;
use crate::digits::Prefix;
use crate::document::{Document, nearest};
use crate::row::{Row, RowKey};
use crate::rows::{Account, Billing, Cidr, Currency, Exchange, Ingress, Number, Screen, Srtp, Transport, Trunk, User};
use crate::tables::Tables;
use primitives::clock::Wall;
use rust_decimal::Decimal;
use std::net::IpAddr;

/// Maximum number of DIDs whose length is checked.
const MAX_DID_LENGTH_CHECKS: usize = 10_000;

/// Well-known emergency numbers, checked even if no screen lists them: Europe and all mobile phones, America, Britain.
const COMMON_EMERGENCY_NUMBERS: [&str; 3] = ["112", "911", "999"];

/// Currencies in use (ISO 4217).
const CURRENCIES: &str = "AED AFN ALL AMD AOA ARS AUD AWG AZN BAM BBD BDT BGN BHD BIF BMD BND BOB BRL BSD BTN BWP BYN BZD CAD CDF CHF CLP CNY \
                          COP CRC CUP CVE CZK DJF DKK DOP DZD EGP ERN ETB EUR FJD FKP GBP GEL GHS GIP GMD GNF GTQ GYD HKD HNL HTG HUF IDR ILS INR \
                          IQD IRR ISK JMD JOD JPY KES KGS KHR KMF KPW KRW KWD KYD KZT LAK LBP LKR LRD LSL LYD MAD MDL MGA MKD MMK MNT MOP MRU MUR \
                          MVR MWK MXN MYR MZN NAD NGN NIO NOK NPR NZD OMR PAB PEN PGK PHP PKR PLN PYG QAR RON RSD RUB RWF SAR SBD SCR SDG SEK SGD \
                          SHP SLE SOS SRD SSP STN SVC SYP SZL THB TJS TMT TND TOP TRY TTD TWD TZS UAH UGX USD UYU UZS VES VND VUV WST XAF XCD XCG \
                          XOF XPF YER ZAR ZMW ZWG";

/// One kind of warning, with the first row that triggers it.
struct WarningKind {
    kind: &'static str,
    text: String,
    more: usize,
}

struct WarningCollector<'t> {
    after: &'t Tables,
    document: &'t Document,
    found: Vec<WarningKind>,
}

impl Tables {
    /// Returns the warnings for a document, one line per kind. `self` must already include the document.
    #[must_use]
    #[allow(clippy::wildcard_enum_match_arm, reason = "other tables have no warnings")]
    pub fn doubts(&self, document: &Document) -> Vec<String> {
        let mut doubts = WarningCollector { after: self, document, found: Vec::new() };
        let mut numbers = 0;
        for row in document.rows() {
            match row {
                Row::Account(row) => doubts.account(row),
                Row::Deck(row) => doubts.currency(&RowKey::Deck(row.name.clone()), row.currency),
                Row::Plan(row) => doubts.plan(&RowKey::Plan(row.name.clone())),
                Row::Route(route) => doubts.prefix(&row.key(), "prefix", route.prefix),
                Row::Rate(rate) => doubts.prefix(&row.key(), "prefix", rate.prefix),
                // The document's row lacks the settings of its profile.
                Row::Trunk(row) => doubts.trunk(self.trunks().get(&row.name).unwrap_or(row)),
                Row::Screen(row) => doubts.screen(row),
                Row::User(row) => doubts.user(row),
                Row::Number(row) if numbers < MAX_DID_LENGTH_CHECKS => {
                    numbers += 1;
                    doubts.number(row);
                }
                Row::Ported(ported) if self.did(ported.number).is_some_and(|did| did.status.is_active()) => {
                    doubts.doubt("ported DID", &row.key(), "number", || {
                        "it is also a DID, which keeps its calls; if it was ported out, delete the DID".to_owned()
                    });
                }
                Row::Ported(ported) if ported.lrn.as_lrn().is_some_and(is_like_network_code) => {
                    doubts.doubt("short LRN", &row.key(), "lrn", || {
                        "`lrn` is priced as a phone number; write a network code without + and country code".to_owned()
                    });
                }
                Row::Exchange(row) => doubts.exchange(row),
                Row::Stream(row) => doubts.stream(row),
                _ => {}
            }
        }
        let describe = |WarningKind { text, more, .. }: WarningKind| match more {
            0 => text,
            more => format!("{text} (and {more} more)"),
        };
        doubts.found.into_iter().map(describe).collect()
    }
}

/// Whether an LRN is too short for its country, and no longer than a country code with a network code.
fn is_like_network_code(lrn: crate::E164) -> bool {
    lrn.digits().len() <= 9 && !has_usual_length(lrn)
}

impl WarningCollector<'_> {
    fn doubt(&mut self, kind: &'static str, key: &RowKey, field: &str, what: impl FnOnce() -> String) {
        if let Some(known) = self.found.iter_mut().find(|known| known.kind == kind) {
            known.more += 1;
            return;
        }
        let place = self.document.place(key, field).map_or_else(|| key.to_string(), |place| format!("{place}: {key}"));
        self.found.push(WarningKind { kind, text: format!("{place}: {}", what()), more: 0 });
    }

    fn account(&mut self, row: &Account) {
        let key = RowKey::Account(row.name.clone());
        self.callback(&key, row.location.as_deref());
        self.currency(&key, row.currency);
        let is_held = row.billing == Billing::Prepaid || row.credit_limit.is_some() || row.daily_spend_limit.is_some();
        let of_trunks = || self.after.trunks().find(crate::tables::IndexTerm::Account(&row.name));
        let is_priced = || row.sell_deck.is_some() || of_trunks().any(|trunk| trunk.sell_deck().is_some());
        let has_users = self.after.users().find(crate::tables::IndexTerm::Account(&row.name)).next().is_some();
        if !is_held && (has_users || of_trunks().any(|trunk| trunk.ingress.is_some())) && is_priced() {
            self.doubt("no limit", &key, "sell_deck", || {
                "a stolen password or a compromised PBX could run up unlimited charges; set `daily_spend_limit` above its spend on a busy day".to_owned()
            });
        }
        // A telephone service provider must route emergency calls.
        let Some(country) = row.numbering.as_deref().and_then(|numbering| numbering.country) else { return };
        let listed = || self.after.screens().values().flat_map(|screen| &screen.emergency);
        if !listed().any(|entry| entry.is_suitable_in(country)) {
            let consequence = if listed().any(|entry| entry.country.is_none() && !entry.test) {
                "use the trunks of another country's emergency number"
            } else {
                "follow the plan and its limits"
            };
            self.doubt("emergency", &key, "numbering", || {
                format!("no [[screen]] has an emergency number for callers in {country}, so their emergency calls {consequence}")
            });
        }
    }

    fn currency(&mut self, key: &RowKey, currency: Currency) {
        let known: Vec<&str> = CURRENCIES.split_whitespace().collect();
        if !known.contains(&currency.as_str()) {
            let near =
                nearest(currency.as_str(), &known).map_or(String::new(), |near| format!("; did you mean {near}?"));
            self.doubt("currency", key, "currency", || format!("{currency} is not a known currency{near}"));
        }
    }

    /// Warns if the exchange rates for the two directions of a currency pair disagree, because one is often inverted by
    /// mistake.
    fn exchange(&mut self, row: &Exchange) {
        let Exchange { from, to, rate, since } = *row;
        let Some(back) = self.after.exchange(to, from, since.unwrap_or(Wall(u64::MAX >> 1))) else { return };
        let (lost, won) = (Decimal::new(9, 1), Decimal::new(11, 1));
        if rate.checked_mul(back).is_none_or(|both| !(lost..=won).contains(&both)) {
            self.doubt("exchange", &Row::Exchange(*row).key(), "rate", || {
                format!("1 {from} is {rate} {to}, and 1 {to} is {back} {from}: one of them is the wrong way round")
            });
        }
    }

    fn plan(&mut self, key: &RowKey) {
        let RowKey::Plan(name) = key else { return };
        if self.after.plans().get(name).is_some_and(|plan| plan.iter().next().is_none()) {
            let text =
                "it has no route, so all its calls are rejected; write [[plan.route]] below it, with all its routes";
            self.doubt("no route", key, "name", || text.to_owned());
        }
        let margin = self.after.plans().get(name).and_then(|plan| plan.head().margin);
        if let Some(margin) = margin.filter(|margin| *margin >= Decimal::ONE) {
            self.doubt("margin", key, "margin", || {
                format!("every call must earn {margin} per minute, which few do; write \"{margin}%\" for a percentage of the price")
            });
        }
    }

    /// Warns about a prefix that can never match. Prefixes are matched against international numbers, which never start
    /// with 0 or contain a star.
    fn prefix(&mut self, key: &RowKey, field: &str, prefix: Prefix) {
        let text = prefix.to_string();
        let digits = text.trim_end_matches(['*', '#']);
        if text == "*"
            || text == "#"
            || digits.len() < text.len() && !digits.is_empty() && !text.starts_with(['*', '#'])
        {
            let hint = if digits.is_empty() {
                "\"\" for every number".to_owned()
            } else {
                format!("\"{digits}\" for all numbers with that prefix")
            };
            self.doubt("star", key, field, || {
                format!("`{field}` \"{text}\" matches only numbers that contain that character; write {hint}")
            });
        }
        // Some emergency numbers start with 0, so short prefixes are exempt.
        if text.starts_with('0') && text.len() > 3 || matches!(&*text, "0" | "00") {
            let abroad = ["0011", "011", "00"].iter().find_map(|way| text.strip_prefix(way));
            let hint = abroad
                .filter(|rest| !rest.is_empty())
                .map_or("write the country first, such as \"4420\"".to_owned(), |rest| format!("write \"{rest}\""));
            self.doubt("zero", key, field, || {
                format!("`{field}` \"{text}\" matches no number, because numbers are compared in E.164 form; {hint}")
            });
        }
    }

    fn rules(&mut self, key: &RowKey, row: &Trunk) {
        let lists = row.ingress.iter().map(|it| &it.rules).chain(row.egress.iter().map(|it| &it.rules));
        let mut patterns = lists.flat_map(|rules| rules.specs()).flat_map(|it| it.pattern.iter().chain(&it.if_user));
        if patterns.any(|pattern| pattern.starts_with("^+")) {
            self.doubt("bare plus", key, "rules", || {
                "`^+` in a rule does not match a plus sign; write '^\\+'".to_owned()
            });
        }
        // A profile's rules also serve the trunks that do register.
        let egress = row.egress.as_ref().filter(|egress| egress.register.is_none() && row.profile.is_none());
        if egress.is_some_and(|egress| !egress.rules.for_register().is_empty()) {
            self.doubt("no REGISTER", key, "rules", || {
                "a rule is for REGISTER, but the trunk has no `register`".to_owned()
            });
        }
    }

    fn trunk(&mut self, row: &Trunk) {
        let key = RowKey::Trunk(row.name.clone());
        self.callback(&key, row.location.as_deref());
        for (field, text) in self.after.doubtful_overrides(row) {
            self.doubt("override", &key, field, || text);
        }
        self.rules(&key, row);
        self.extensions(&key, "extensions", row.account.as_ref(), &row.extensions);
        if (1..30).contains(&row.max_call_seconds) {
            let text = format!(
                "every call ends after {} seconds; write the maximum duration in seconds, or 0 for no limit",
                row.max_call_seconds
            );
            self.doubt("short calls", &key, "max_call_seconds", || text);
        }
        if let Some(codec) = row.codecs.iter().find(|codec| !is_codec(codec)) {
            self.doubt("codec", &key, "codecs", || {
                format!(
                    "no codec is registered as {codec}; write its name in SDP, such as PCMA, PCMU, G722, G729 or opus"
                )
            });
        }
        let gateways = row.egress.iter().flat_map(|egress| &egress.gateways);
        let in_clear = gateways.into_iter().find(|gateway| gateway.transport != Transport::Tls);
        if let Some(gateway) = in_clear.filter(|_| row.srtp != Srtp::Off) {
            self.doubt("readable keys", &key, "srtp", || {
                format!(
                    "its SRTP keys are sent to {} in unencrypted SIP; write `transport = \"tls\"` there",
                    gateway.address
                )
            });
        }
        if let Some(ingress) = &row.ingress {
            self.ingress(&key, row, ingress);
        }
    }

    fn ingress(&mut self, key: &RowKey, row: &Trunk, ingress: &Ingress) {
        let fields =
            ingress.allow.iter().map(|one| ("allow", *one)).chain(ingress.deny.iter().map(|one| ("deny", *one)));
        fields.for_each(|(field, prefix)| self.prefix(key, field, prefix));
        if ingress.deny.iter().any(|prefix| prefix.is_empty()) {
            self.doubt("deny all", key, "deny", || {
                "`deny` contains \"\", which matches every number, so all its calls are rejected".to_owned()
            });
        }
        if ingress.username.is_none()
            && let Some(block) = ingress.from.iter().find(|block| is_wide(**block))
        {
            let payer = row.account.as_ref().map_or(String::new(), |account| format!(" at the cost of `{account}`"));
            self.doubt("anybody", key, "from", || {
                format!(
                    "`from` contains {block}: any host in that range may call{payer}; list only the partner's addresses"
                )
            });
        }
        // A plan would let a carrier call out at our cost.
        let is_carrier = row.egress.as_ref().is_some_and(|egress| egress.buy_deck.is_some());
        if ingress.plan.is_none() && !is_carrier && self.after.numbers().is_empty() {
            self.doubt("no plan", key, "plan", || {
                "its calls cannot be routed: it has no `plan`, and there is no [[number]]; write `plan` in [trunk.ingress]".to_owned()
            });
        }
    }

    fn screen(&mut self, row: &Screen) {
        let key = RowKey::Screen(row.name.clone());
        for (field, list) in [("block_called", &row.block_called), ("block_caller", &row.block_caller)] {
            if list.iter().any(|prefix| prefix.is_empty()) {
                self.doubt(field, &key, field, || {
                    format!(
                        "`{field}` contains \"\", which matches every number, so all calls in the cluster are rejected; remove it"
                    )
                });
            }
            list.iter().for_each(|prefix| self.prefix(&key, field, *prefix));
        }
        let served = |number: Prefix| {
            let all = self.after.screens().values().flat_map(|screen| &screen.emergency);
            all.into_iter().any(|entry| entry.number == number)
        };
        let stopped =
            COMMON_EMERGENCY_NUMBERS.iter().filter_map(|number| number.parse::<Prefix>().ok()).find_map(|number| {
                let by = row.block_called.iter().find(|prefix| !prefix.is_empty() && prefix.begins(number))?;
                (!served(number)).then_some((*by, number))
            });
        if let Some((by, number)) = stopped {
            self.doubt("emergency", &key, "block_called", || {
                format!("`block_called` \"{by}\" blocks emergency calls to {number} unless a screen lists a number for the caller's country; write [[screen.emergency]] with its trunks, which takes precedence")
            });
        }
    }

    /// Warns of a DID that a phone or PBX may present in an emergency call, if no address would go with that call.
    fn location(&mut self, row: &Number) {
        let (key, after) = (RowKey::Number(row.number), self.after);
        self.callback(&key, row.location.as_deref());
        let has_default = |account: Option<&crate::Name>| {
            account.and_then(|name| after.accounts().get(name)).is_some_and(|account| account.location.is_some())
        };
        let lacks_address = match &row.to {
            crate::Destination::User(name) => after
                .users()
                .get(name)
                .is_some_and(|user| user.location.is_none() && !has_default(user.account.as_ref())),
            crate::Destination::Trunk(name) => after
                .trunks()
                .get(name)
                .is_some_and(|trunk| trunk.location.is_none() && !has_default(trunk.account.as_ref())),
            crate::Destination::Number(_)
            | crate::Destination::Plan(_)
            | crate::Destination::Unassigned
            | crate::Destination::Announcement(_)
            | crate::Destination::Voicemail(_)
            | crate::Destination::Stream(_)
            | crate::Destination::Group(_)
            | crate::Destination::Menu(_)
            | crate::Destination::Queue(_)
            | crate::Destination::Room(_) => false,
        };
        if row.location.is_none() && lacks_address && after.screens().values().any(|row| !row.emergency.is_empty()) {
            self.doubt("location", &key, "number", || {
                "its emergency calls carry no address unless the caller supplies one; write [number.location]"
                    .to_owned()
            });
        }
    }

    fn callback(&mut self, key: &RowKey, location: Option<&crate::Location>) {
        let Some(callback) = location.and_then(|location| location.callback) else { return };
        if self.after.did(callback).is_none_or(|did| !did.in_service()) {
            self.doubt("callback", key, "location", || {
                format!("its `callback` {callback} is not a DID, so calls from the emergency service may not arrive")
            });
        }
    }

    fn stream(&mut self, row: &crate::Stream) {
        if row.on_disconnect == Some(crate::Destination::Stream(row.name.clone())) {
            self.doubt("stream loop", &RowKey::Stream(row.name.clone()), "on_disconnect", || {
                "`on_disconnect` is the stream itself, so every outage starts a new leg and CDR; name another \
                 destination, or remove it and raise `reconnect_seconds`"
                    .to_owned()
            });
        }
    }

    fn user(&mut self, row: &User) {
        let key = RowKey::User(row.name.clone());
        self.callback(&key, row.location.as_deref());
        self.extensions(&key, "extension", row.account.as_ref(), row.extension.as_slice());
        let Some(caller) = row.caller else { return };
        let owner = self.after.did(caller).and_then(|number| number.account.clone());
        if let Some(owner) = owner.filter(|owner| row.account.as_ref() != Some(owner)) {
            self.doubt("caller", &key, "caller", || format!("its caller ID {caller} is a number of account `{owner}`"));
        }
    }

    fn number(&mut self, row: &Number) {
        self.location(row);
        let stream = if let crate::Destination::Stream(name) = &row.to { self.after.streams().get(name) } else { None };
        let last = stream.and_then(|stream| stream.on_disconnect.as_ref()).unwrap_or(&row.to);
        let is_outside =
            |to: &&crate::Destination| matches!(to, crate::Destination::Number(to) if self.after.did(*to).is_none());
        let outside = stream.into_iter().flat_map(|stream| &stream.transfer_to).chain([last]).find(is_outside);
        if let (None, Some(crate::Destination::Number(to))) = (&row.account, outside) {
            self.doubt("unpaid forward", &RowKey::Number(row.number), "to", || {
                format!("no account pays for its calls to {to}; set `account`")
            });
        }
        if !row.open_length && !has_usual_length(row.number) {
            let key = RowKey::Number(row.number);
            self.doubt("length", &key, "number", || {
                "it is too long for its country; leave out the 0 after the country code".to_owned()
            });
        }
    }
}

/// Whether a `codecs` entry is known. Vendor-specific codecs start with `X-`.
fn is_codec(word: &str) -> bool {
    let is_of_vendor = word.get(..2).is_some_and(|lead| lead.eq_ignore_ascii_case("x-"));
    is_of_vendor || word == primitives::codec::NO_TELEPHONE_EVENT || primitives::codec::codec_name(word).is_some()
}

/// Whether a CIDR block is too large to belong to one peer.
const fn is_wide(block: Cidr) -> bool {
    match block.network() {
        IpAddr::V4(_) => block.length() < 8,
        IpAddr::V6(_) => block.length() < 16,
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::ApplyScope;

    /// The warnings for a document applied to empty tables.
    fn warnings_for(text: &str) -> Vec<String> {
        let document = Document::parse(&[("t.toml".into(), text.to_owned())]).expect("it reads");
        let mut tables = Tables::default();
        let change = tables.plan_change(&document, ApplyScope::Merge).expect("it is valid");
        tables.apply_unchecked(&change);
        tables.doubts(&document)
    }

    const TRUNK: &str = "[[trunk]]\nname = \"t\"\n[trunk.egress]\ngateways = [{ address = \"h\" }]\n";
    const PLAN: &str = "[[plan]]\nname = \"p\"\n[[plan.route]]\nprefix = \"44\"\ntrunks = [\"t\"]\n";
    const INGRESS: &str = "[[trunk]]\nname = \"i\"\n[trunk.ingress]\nplan = \"p\"\nfrom = [\"192.0.2.1\"]\n";

    #[test]
    fn rules_that_never_act_get_a_warning() {
        let rule = "rules = [{ action = 'remove', on = 'register', headers = 'X-A', match = '^+49' }]";
        let messages = warnings_for(&format!("{TRUNK}{rule}")).join("\n");
        assert!(messages.contains("plus sign") && messages.contains("has no `register`"), "{messages}");
    }

    #[test]
    fn a_country_without_an_emergency_number_gets_a_warning() {
        let account = "[[account]]\nname = \"a\"\ncurrency = \"EUR\"\nnumbering = { country = \"FR\" }\n";
        let screen = |of: &str| {
            format!("{TRUNK}[[screen]]\nname = \"s\"\nemergency = [{{ number = \"112\", trunks = [\"t\"]{of} }}]\n")
        };
        let messages = warnings_for(account);
        assert!(messages.iter().any(|line| line.contains("emergency number for callers in FR")), "{messages:?}");
        let german = warnings_for(&format!("{account}{}", screen(", country = \"DE\"")));
        assert!(german.iter().any(|line| line.contains("callers in FR")), "{german:?}");
        let american = warnings_for(&format!("{}{}", account.replace("FR", "US"), screen("")));
        assert!(american.iter().any(|line| line.contains("another country's emergency number")), "{american:?}");
        for of in ["", ", country = \"FR\""] {
            assert_eq!(warnings_for(&format!("{account}{}", screen(of))), [""; 0], "{of}");
        }
    }

    #[test]
    fn a_network_code_written_as_an_lrn_gets_a_warning() {
        let count = |lrn| warnings_for(&format!("ported = [{{ number = '+33612345678', lrn = '{lrn}' }}]")).len();
        assert_eq!(["+3310200", "10200", "+33612340000"].map(count), [1, 0, 0]);
    }

    #[test]
    fn a_customer_with_unlimited_fraud_exposure_gets_a_warning() {
        let deck = "[[deck]]\nname = \"d\"\ncurrency = \"EUR\"\n";
        let account =
            |keys: &str| format!("{deck}[[account]]\nname = \"a\"\ncurrency = \"EUR\"\nsell_deck = \"d\"\n{keys}");
        let line = "[[user]]\nname = \"u\"\naccount = \"a\"\npassword = \"p\"\n";
        let pbx = format!("{TRUNK}{PLAN}{}", INGRESS.replace("name = \"i\"", "name = \"i\"\naccount = \"a\""));
        for caller in [line, &pbx] {
            let messages = warnings_for(&(account("") + caller));
            assert!(
                messages.len() == 1 && messages[0].starts_with("t.toml:7: account a: a stolen password"),
                "{messages:?}"
            );
            for held in ["daily_spend_limit = \"50\"", "credit_limit = \"500\"", "billing = \"prepaid\""] {
                assert_eq!(warnings_for(&(account(&format!("{held}\n")) + caller)), [""; 0], "{held}");
            }
        }
        assert_eq!(warnings_for(&account("")), [""; 0], "nobody calls for it");
        assert_eq!(warnings_for(&(account("").replace("sell_deck = \"d\"\n", "") + line)), [""; 0], "it has no prices");
    }

    #[test]
    fn useless_or_harmful_settings_are_reported_with_their_location() {
        let all = format!("{TRUNK}{PLAN}{INGRESS}");
        assert_eq!(warnings_for(&all), [""; 0]);
        let wrong = [
            (
                "prefix = \"44\"",
                "prefix = \"44*\"",
                "t.toml:8: route p \"44*\": `prefix` \"44*\" matches only numbers that contain that character; write \"44\"",
            ),
            (
                "prefix = \"44\"",
                "prefix = \"*\"",
                "t.toml:8: route p \"*\": `prefix` \"*\" matches only numbers that contain that character; write \"\"",
            ),
            ("plan = \"p\"\n", "", "t.toml:10: trunk i: its calls cannot be routed"),
            ("192.0.2.1", "0.0.0.0/0", "t.toml:14: trunk i: `from` contains 0.0.0.0/0"),
            (
                "[\"192.0.2.1\"]",
                "[\"192.0.2.1\"]\nallow = [\"0044\"]",
                "t.toml:15: trunk i: `allow` \"0044\" matches no number",
            ),
            ("[\"192.0.2.1\"]", "[\"192.0.2.1\"]\ndeny = [\"\"]", "t.toml:15: trunk i: `deny` contains \"\""),
            ("[[plan.route]]\nprefix = \"44\"\ntrunks = [\"t\"]\n", "", "t.toml:6: plan p: it has no route"),
            ("[[plan.route]]", "margin = 5\n[[plan.route]]", "t.toml:7: plan p: every call must earn 5 per minute"),
            (
                "name = \"t\"",
                "name = \"t\"\nmax_call_seconds = 4",
                "t.toml:3: trunk t: every call ends after 4 seconds",
            ),
        ];
        let messages = wrong.map(|(from, to, begin)| {
            assert!(all.contains(from), "{from}");
            let reported = warnings_for(&all.replacen(from, to, 1));
            (!(reported.len() == 1 && reported[0].starts_with(begin))).then_some(reported)
        });
        assert_eq!(messages, [const { None }; 9]);
    }

    #[test]
    fn a_did_that_forwards_off_net_without_an_account_is_warned_of() {
        let did = "[[number]]\nnumber = \"+441134960000\"\nto = \"number:+447700900123\"\n";
        assert!(warnings_for(did).concat().contains("no account pays for its calls to +447700900123"));
        let stream = "[[stream]]\nname = 's'\nurl = 'wss://a.example'\non_disconnect = 'number:+447700900123'\n";
        let streamed = did.replace("number:+447700900123", "stream:s") + stream;
        assert!(warnings_for(&streamed).concat().contains("no account pays for its calls to +447700900123"));
        assert_eq!(
            warnings_for(&format!("{did}account = \"a\"\n[[account]]\nname = \"a\"\ncurrency = \"EUR\"\n")),
            [""; 0]
        );
    }

    #[test]
    fn an_unknown_codec_is_accepted_with_a_warning() {
        let trunk = |codecs: &str| TRUNK.replacen("name = \"t\"", &format!("name = \"t\"\ncodecs = {codecs}"), 1);
        assert_eq!(warnings_for(&trunk("[\"alaw\", \"PCMA\", \"X-own\", \"no-telephone-event\"]")), [""; 0]);
        let messages = warnings_for(&trunk("[\"PCMA\", \"G711\"]"));
        assert!(messages[0].starts_with("t.toml:3: trunk t: no codec is registered as G711;"), "{messages:?}");
    }

    #[test]
    fn cleartext_keys_get_a_warning() {
        let trunk = |srtp: &str, transport: &str| {
            let transport = format!("address = \"h\", transport = \"{transport}\"");
            let named = format!("name = \"t\"\nsrtp = \"{srtp}\"");
            TRUNK.replace("name = \"t\"", &named).replace("address = \"h\"", &transport)
        };
        let messages = warnings_for(&trunk("required", "udp"));
        assert!(messages[0].starts_with("t.toml:3: trunk t: its SRTP keys are sent to h"), "{messages:?}");
        assert_eq!(
            (warnings_for(&trunk("required", "tls")), warnings_for(&trunk("off", "udp"))),
            (Vec::new(), Vec::new())
        );
    }

    #[test]
    fn screen_that_blocks_all_or_emergency_calls_gets_a_warning() {
        let screen = |blocked: &str| format!("[[screen]]\nname = \"s\"\nblock_called = [\"{blocked}\"]\n");
        assert!(warnings_for(&screen(""))[0].contains("all calls in the cluster are rejected"));
        assert!(warnings_for(&screen("112"))[0].contains("blocks emergency calls to 112"));
        let served = format!("{TRUNK}{}emergency = [{{ number = \"112\", trunks = [\"t\"] }}]\n", screen("112"));
        assert_eq!((warnings_for(&served), warnings_for(&screen("4487"))), (Vec::new(), Vec::new()));
    }

    #[test]
    fn inconsistent_exchange_rates_get_a_warning() {
        let rates = |back: &str| {
            format!(
                "[[exchange]]\nfrom = \"USD\"\nto = \"EUR\"\nrate = \"0.92\"\n[[exchange]]\nfrom = \"EUR\"\nto = \"USD\"\nrate = \"{back}\"\n"
            )
        };
        assert_eq!(warnings_for(&rates("1.08")), [""; 0]);
        assert!(warnings_for(&rates("0.92"))[0].contains("the wrong way round"));
        assert!(warnings_for("[[screen]]\nname = \"s\"\nblock_called = [\"00\"]\n")[0].contains("matches no number"));
    }

    #[test]
    fn a_kind_is_reported_once_and_the_others_are_counted() {
        let account = |name: &str| format!("[[account]]\nname = \"{name}\"\ncurrency = \"EUO\"\n");
        let messages = warnings_for(&[account("a"), account("b"), account("c")].concat());
        assert_eq!(messages, ["t.toml:3: account a: EUO is not a known currency; did you mean EUR? (and 2 more)"]);
    }

    #[test]
    fn a_number_of_another_account_and_an_undialable_one_are_reported() {
        let text = "[[account]]\nname = \"a\"\ncurrency = \"EUR\"\n[[user]]\nname = \"u\"\npassword = \"p\"\ncaller = \"+442079460103\"\n\
                    [[number]]\nnumber = \"+442079460103\"\naccount = \"a\"\nto = \"user:u\"\n\
                    [[number]]\nnumber = \"+4402079460104\"\nto = \"user:u\"\n";
        let messages = warnings_for(text);
        assert!(messages.iter().any(|line| line.contains("a number of account `a`")), "{messages:#?}");
        assert!(messages.iter().any(|line| line.contains("leave out the 0")), "{messages:#?}");
        assert_eq!(messages.len(), 2);
    }
}
