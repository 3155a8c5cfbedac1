//! Exports the tables as TOML, in a stable order. Default values are omitted.

mod menu;
mod rules;
mod trunk;

use crate::import_options::Profile;
use crate::row::{Kind, Row};
use crate::rows::{
    Account, Bundle, Coverage, Deck, Destination, Emergency, Exchange, Fee, ImportProfile, Number, Numbering, PlanHead,
    Rate, Route, RouteTrunk, Schedule, ScheduledChange, Screen, Srtp, User, Webhook, WithoutLedger,
};
use crate::tables::Tables;
use primitives::secret::{Algorithm, Ha1};
use std::fmt::{Display, Write};

impl Tables {
    /// A document that parses back to the same tables, with keys and rows in a stable order. Passwords of peers that
    /// authenticate to us appear only as HA1. Our passwords at carriers appear in plain text. Webhook secrets are
    /// omitted.
    #[must_use]
    pub fn to_toml(&self) -> String {
        let mut text = String::new();
        for row in self.rows() {
            write_row(&mut text, &row);
        }
        text
    }
}

fn write_row(text: &mut String, row: &Row) {
    let header = match row.key().kind() {
        Kind::Route => "plan.route",
        Kind::Rate => "deck.rate",
        kind @ (Kind::Account | Kind::Deck | Kind::Plan | Kind::Trunk | Kind::Number) => kind.as_str(),
        kind @ (Kind::User
        | Kind::Ported
        | Kind::Dno
        | Kind::Lookup
        | Kind::Stream
        | Kind::Group
        | Kind::Menu
        | Kind::Screen
        | Kind::Exchange
        | Kind::Webhook) => kind.as_str(),
        kind @ (Kind::Zone | Kind::State | Kind::Band | Kind::Announcement | Kind::Schedule) => kind.as_str(),
    };
    if !text.is_empty() {
        text.push('\n');
    }
    for section in sections(row) {
        if section.name.is_empty() {
            let _ = writeln!(text, "[[{header}]]");
        } else {
            let _ = writeln!(text, "\n[{header}.{}]", section.name);
        }
        for entry in section.keys.iter().filter(|entry| entry.key != WEBHOOK_SECRET) {
            let _ = writeln!(text, "{} = {}", entry.key, entry.value);
        }
    }
}

/// The keys under one header. A row's first section has no name.
pub(crate) struct Section {
    pub(crate) name: &'static str,
    pub(crate) keys: Vec<Entry>,
}

/// A key and its value as TOML.
pub(crate) struct Entry {
    pub(crate) key: &'static str,
    pub(crate) value: String,
    /// The value for display, with secrets masked.
    pub(crate) masked: String,
}

/// The key of a webhook's secret, which is the only key that is never exported.
const WEBHOOK_SECRET: &str = "secret";
const MASK: &str = "\"***\"";

impl Section {
    const fn new(name: &'static str) -> Self {
        Self { name, keys: Vec::new() }
    }

    pub(crate) fn get(&self, key: &str) -> Option<&Entry> {
        self.keys.iter().find(|entry| entry.key == key)
    }

    fn put(&mut self, key: &'static str, value: String) {
        self.keys.push(Entry { key, masked: value.clone(), value });
    }

    fn secret(&mut self, key: &'static str, value: String, masked: String) {
        self.keys.push(Entry { key, value, masked });
    }

    fn url(&mut self, key: &'static str, url: &str) {
        self.secret(key, quote(url), quote(&masked_url(url)));
    }

    fn text(&mut self, key: &'static str, value: impl Display) {
        self.put(key, quote(&value.to_string()));
    }

    fn optional(&mut self, key: &'static str, value: Option<impl Display>) {
        if let Some(value) = value {
            self.text(key, value);
        }
    }

    /// Adds a keyword unless it is the default.
    fn keyword<T: Display + PartialEq + Default>(&mut self, key: &'static str, word: T) {
        self.optional(key, Some(word).filter(|word| *word != T::default()));
    }

    /// Adds a string unless it is empty.
    fn filled(&mut self, key: &'static str, value: &str) {
        if !value.is_empty() {
            self.text(key, value);
        }
    }

    /// Adds a number or flag unless it has its default value.
    fn unless<T: Display + PartialEq>(&mut self, key: &'static str, value: T, default: T) {
        if value != default {
            self.put(key, value.to_string());
        }
    }

    fn list<T: Display>(&mut self, key: &'static str, items: &[T]) {
        if !items.is_empty() {
            self.put(key, bracket(items.iter().map(|item| quote(&item.to_string()))));
        }
    }

    fn hashes(&mut self, ha1: &Ha1, digest: Algorithm) {
        self.secret("ha1", quote(&ha1.md5), MASK.into());
        if let Some(sha256) = &ha1.sha256 {
            self.secret("ha1_sha256", quote(sha256), MASK.into());
        }
        if digest != Algorithm::default() {
            self.text("digest", digest.token());
        }
    }
}

/// The TOML sections of a row.
pub(crate) fn sections(row: &Row) -> Vec<Section> {
    let mut section = Section::new("");
    let mut inner = None;
    match row {
        Row::Account(row) => {
            account(&mut section, row);
            let (numbering, fraud) = (row.numbering.as_deref().map(numbering), row.fraud.as_deref().map(fraud));
            let invoice = row.invoice.as_deref().map(invoicing);
            let announcements = row.announcements.as_deref().map(announcements);
            return [Some(section), numbering, fraud, invoice, announcements].into_iter().flatten().collect();
        }
        Row::Deck(row) => deck(&mut section, row),
        Row::Rate(row) => rate(&mut section, row),
        Row::Plan(row) => plan(&mut section, row),
        Row::Route(row) => route(&mut section, row),
        Row::Number(row) => {
            number(&mut section, row);
            inner = row.location.as_deref().map(location);
        }
        Row::User(row) => {
            user(&mut section, row);
            let (numbering, location) =
                (row.numbering.as_deref().map(numbering), row.location.as_deref().map(location));
            return [Some(section), numbering, location].into_iter().flatten().collect();
        }
        Row::Screen(row) => {
            screen(&mut section, row);
            inner = row.redress.as_deref().map(redress);
        }
        Row::Dno(number) => section.text("number", number),
        Row::Exchange(row) => exchange(&mut section, row),
        Row::Stream(row) => stream(&mut section, row),
        Row::Group(row) => menu::group(&mut section, row),
        Row::Menu(row) => menu::menu(&mut section, row),
        Row::Webhook(row) => webhook(&mut section, row),
        Row::Lookup(row) => lookup(&mut section, row),
        Row::Schedule(row) => schedule(&mut section, row),
        Row::Zone(row) | Row::State(row) => {
            section.text("name", &row.name);
            section.put("prefixes", bracket(row.prefixes.iter().map(|prefix| quote(&prefix.to_string()))));
        }
        Row::Announcement(row) => {
            section.text("name", &row.name);
            let summary = format!("({:?}, digest {:08x})", row.audio, Row::Announcement(row.clone()).digest() as u32);
            section.secret("audio", format!("\"{}\"", crate::rows::audio_text(&row.audio)), summary);
        }
        Row::Band(row) => {
            section.text("name", &row.name);
            section.text("hours", &row.hours);
        }
        Row::Ported(row) => {
            section.text("number", row.number);
            section.text("lrn", row.lrn);
        }
        Row::Trunk(row) => {
            trunk::write(&mut section, row);
            let numbering = row.numbering.as_deref().map(numbering);
            let stir = row.stir.as_deref().map(trunk::stir);
            let ingress = row.ingress.as_ref().map(trunk::ingress);
            let egress = row.egress.as_ref().map(trunk::egress);
            return std::iter::once(section).chain(numbering).chain(stir).chain(ingress).chain(egress).collect();
        }
    }
    std::iter::once(section).chain(inner).collect()
}

fn account(to: &mut Section, row: &Account) {
    to.text("name", &row.name);
    to.optional("external_id", row.external_id.as_ref());
    to.text("currency", row.currency);
    to.text("billing", row.billing);
    to.unless("suspended", row.suspended, false);
    to.optional("divert", row.divert.as_ref());
    to.optional("domain", row.domain.as_ref());
    to.optional("realm", row.realm.as_ref());
    to.optional("balance", row.balance);
    to.optional("credit_limit", row.credit_limit);
    to.optional("daily_spend_limit", row.daily_spend_limit);
    to.optional("sell_deck", row.sell_deck.as_ref());
    to.optional("inbound_deck", row.inbound_deck.as_ref());
    to.optional("vendor_credit_limit", row.vendor_credit_limit);
    to.optional("plan", row.plan.as_ref());
    to.unless("channels", row.channels, 0);
    to.unless("cps", row.cps, 0);
    if !row.fees.is_empty() {
        to.put("fee", bracket(row.fees.iter().map(fee)));
    }
    if !row.bundles.is_empty() {
        to.put("bundle", bracket(row.bundles.iter().map(bundle)));
    }
    to.optional("timezone", row.timezone.as_ref());
    to.optional("warn_below", row.warn_below);
    if let Some(url) = &row.warn_url {
        to.url("warn_url", url);
    }
    to.optional("without_ledger", Some(row.without_ledger).filter(|word| *word != WithoutLedger::default()));
}

fn fee(row: &Fee) -> String {
    let mut keys = Section::new("");
    keys.text("name", &row.name);
    keys.text("per", row.per);
    keys.text("amount", row.amount);
    with_coverage(keys, &row.numbers)
}

fn bundle(row: &Bundle) -> String {
    let mut keys = Section::new("");
    keys.text("name", &row.name);
    keys.put("minutes", row.minutes.to_string());
    with_coverage(keys, &row.destinations)
}

fn with_coverage(mut keys: Section, coverage: &Coverage) -> String {
    keys.list("prefixes", &coverage.prefixes);
    keys.list("except", &coverage.except);
    brace(&keys, |entry| &entry.value)
}

fn fraud(row: &crate::Fraud) -> Section {
    let limit = |limit: &crate::FraudLimit| {
        let mut keys = Section::new("");
        keys.text("group", &limit.group);
        keys.text("per", limit.per);
        keys.unless("channels", limit.channels, 0);
        keys.unless("calls", limit.calls, 0);
        keys.unless("minutes", limit.minutes, 0);
        keys.optional("spend", limit.spend);
        brace(&keys, |entry| &entry.value)
    };
    let mut to = Section::new("fraud");
    to.list("actions", &row.actions);
    to.unless("tolerance", row.tolerance, 1);
    to.list("ignore", &row.ignore);
    if !row.limits.is_empty() {
        to.put("limits", bracket(row.limits.iter().map(limit)));
    }
    to
}

fn invoicing(row: &crate::Invoicing) -> Section {
    let mut to = Section::new("invoice");
    to.text("name", &row.name);
    to.list("address", &row.address);
    to.optional("tax_id", row.tax_id.as_ref());
    to.optional("note", row.note.as_ref());
    to.optional("seller", row.seller.as_ref());
    to.optional("tax_percent", Some(row.tax_percent).filter(|percent| !percent.is_zero()));
    to.optional("tax_name", Some(&*row.tax_name).filter(|name| *name != crate::Invoicing::TAX_NAME));
    to.unless("due_days", row.due_days, crate::Invoicing::DUE_DAYS);
    to.optional("series", Some(&*row.series).filter(|name| *name != crate::Invoicing::SERIES));
    to
}

fn announcements(row: &crate::rows::Announcements) -> Section {
    let mut to = Section::new("announcements");
    row.each().for_each(|(key, name)| to.text(key, name));
    to
}

fn numbering(row: &Numbering) -> Section {
    let mut to = Section::new("numbering");
    to.optional("country", row.country);
    to.optional("area_code", row.area_code);
    to.list("dials", &row.dials);
    to.optional("called", row.called);
    to.optional("caller", row.caller);
    to.optional("short", row.short);
    to.optional("emergency", row.emergency);
    to.list("identity", &row.identity);
    if let Some(names) = row.names {
        to.put("names", names.to_string());
    }
    to.optional("domain", row.domain.as_ref());
    to.optional("request_uri", row.request_uri);
    to
}

fn deck(to: &mut Section, row: &Deck) {
    to.text("name", &row.name);
    to.optional("external_id", row.external_id.as_ref());
    to.text("currency", row.currency);
    to.optional("base", row.base.as_ref());
    let (rounding, default) = (row.rounding, crate::Rounding::DEFAULT);
    to.optional("round_seconds", Some(rounding.seconds).filter(|round| *round != default.seconds));
    to.optional("round_amount", Some(rounding.amount).filter(|round| *round != default.amount));
    to.unless("decimals", rounding.decimals, default.decimals);
    if let Some(profiles) = &row.import {
        to.put("import", bracket(profiles.iter().map(import_profile)));
    }
}

fn import_profile(profile: &ImportProfile) -> String {
    let mut keys = Section::new("");
    keys.list("headers", &profile.headers);
    for &option in Profile::STORED {
        let values: Vec<_> =
            profile.options.iter().filter(|(name, _)| name == option).map(|(_, value)| value).collect();
        match Profile::is_repeatable(option) {
            true => keys.list(option, &values),
            false => keys.optional(option, values.last()),
        }
    }
    brace(&keys, |entry| &entry.value)
}

fn rate(to: &mut Section, row: &Rate) {
    to.text("prefix", row.prefix);
    let conditions = row.qualifier.conditions();
    to.optional("origin", conditions.origin);
    to.optional("jurisdiction", conditions.jurisdiction);
    to.optional("band", conditions.band);
    to.unless("surcharge", conditions.surcharge, false);
    to.text("rate", row.rate);
    to.optional("first_rate", row.first_rate);
    to.text("connect_fee", row.connect_fee);
    to.put("initial", row.initial.to_string());
    to.put("next", row.next.to_string());
    to.optional("from", row.from.map(crate::time::show));
    to.optional("to", row.to.map(crate::time::show));
    to.unless("closed", row.closed, false);
    to.filled("destination", row.destination.as_str());
}

fn exchange(to: &mut Section, row: &Exchange) {
    to.text("from", row.from);
    to.text("to", row.to);
    to.text("rate", row.rate);
    to.optional("since", row.since.map(crate::time::show));
}

fn plan(to: &mut Section, row: &PlanHead) {
    to.text("name", &row.name);
    to.optional("external_id", row.external_id.as_ref());
    to.text("order", row.order);
    to.optional("margin", row.margin);
    to.optional("margin", row.margin_percent.map(|percent| format!("{percent}%")));
    to.unless("short_call_seconds", row.short_call_seconds.unwrap_or(0), 0);
}

fn route(to: &mut Section, row: &Route) {
    to.text("prefix", row.prefix);
    to.put("trunks", bracket(row.trunks.iter().map(route_trunk)));
    to.optional("hours", row.hours.as_ref());
    to.optional("origin", row.origin.as_ref());
}

fn route_trunk(item: &RouteTrunk) -> String {
    let mut keys = Section::new("");
    keys.text("trunk", &item.trunk);
    if let Some(priority) = item.priority {
        keys.put("priority", priority.to_string());
    }
    keys.unless("weight", item.weight, RouteTrunk::DEFAULT_WEIGHT);
    keys.unless("hairpin", item.hairpin, false);
    if keys.keys.len() == 1 { quote(&item.trunk) } else { brace(&keys, |entry| &entry.value) }
}

fn number(to: &mut Section, row: &Number) {
    to.text("number", row.number);
    to.optional("external_id", row.external_id.as_ref());
    to.optional("account", row.account.as_ref());
    to.text("to", &row.to);
    to.optional("on_failure", row.on_failure.as_ref().map(Destination::to_string));
    if let Some(by_reason) = &row.by_reason {
        to.optional("on_busy", by_reason.busy.as_ref());
        to.optional("on_no_answer", by_reason.no_answer.as_ref());
        to.optional("on_unreachable", by_reason.unreachable.as_ref());
    }
    to.unless("ring_seconds", row.ring_seconds.unwrap_or(0), 0);
    to.optional("emergency_address", row.emergency_address.as_ref());
    recording(to, row.recording.as_deref());
}

fn user(to: &mut Section, row: &User) {
    to.text("name", &row.name);
    to.optional("external_id", row.external_id.as_ref());
    to.optional("account", row.account.as_ref());
    to.optional("realm", row.realm.as_ref());
    to.hashes(&row.ha1, row.digest);
    to.optional("caller", row.caller);
    to.optional("plan", row.plan.as_ref());
    to.optional("extension", row.extension.as_ref());
    to.unless("channels", row.channels, User::CHANNELS);
    to.optional("srtp", Some(row.srtp).filter(|srtp| *srtp != Srtp::Off));
    recording(to, row.recording.as_deref());
}

fn recording(to: &mut Section, row: Option<&crate::Recording>) {
    let Some(row) = row else { return };
    to.unless("record", row.record, false);
    to.optional("siprec", row.siprec.as_ref());
    to.unless("record_required", row.record_required, false);
    to.optional("record_notice", row.record_notice.as_ref());
}

fn screen(to: &mut Section, row: &Screen) {
    to.text("name", &row.name);
    to.optional("external_id", row.external_id.as_ref());
    to.list("block_called", &row.block_called);
    to.list("block_caller", &row.block_caller);
    to.unless("block_invalid_callers", row.block_invalid_callers, false);
    if !row.emergency.is_empty() {
        to.put("emergency", bracket(row.emergency.iter().map(emergency)));
    }
}

fn redress(row: &crate::Redress) -> Section {
    let mut to = Section::new("redress");
    to.optional("url", row.url.as_ref());
    to.optional("tel", row.tel);
    to.optional("email", row.email.as_ref());
    to
}

fn webhook(to: &mut Section, row: &Webhook) {
    to.text("name", &row.name);
    to.url("url", &row.url);
    if let Some(secret) = &row.secret {
        to.secret(WEBHOOK_SECRET, quote(&secret.text()), MASK.into());
    }
    to.list("events", &row.events);
    to.optional("account", row.account.as_ref());
}

fn stream(to: &mut Section, row: &crate::Stream) {
    to.text("name", &row.name);
    to.text("url", &row.url);
    if let Some(password) = &row.password {
        to.secret("password", quote(password), MASK.into());
    }
    to.list("parameters", &row.parameters.iter().map(|(name, value)| format!("{name}={value}")).collect::<Vec<_>>());
    to.unless("reconnect_seconds", row.reconnect_seconds, crate::Stream::RECONNECT_SECONDS);
    to.optional("on_disconnect", row.on_disconnect.as_ref());
}

fn location(row: &crate::Location) -> Section {
    let mut to = Section::new("location");
    to.text("country", row.country);
    row.parts.iter().for_each(|(part, text)| to.text(part.as_str(), text));
    to.optional("callback", row.callback);
    to
}

fn lookup(to: &mut Section, row: &crate::Lookup) {
    to.text("name", &row.name);
    to.url("url", &row.url);
    if let Some(password) = &row.password {
        to.secret("password", quote(password), MASK.into());
    }
    to.list("provides", &row.provides);
    to.text("calls", row.calls);
    to.list("prefixes", &row.prefixes);
    to.list("trunks", &row.trunks);
    to.list("accounts", &row.accounts);
    to.list("routes", &row.routes);
    to.unless("timeout_ms", row.timeout_ms, crate::Lookup::TIMEOUT_MS);
    to.unless("cache_seconds", row.cache_seconds, 0);
    to.text("on_failure", row.on_failure);
    row.fields.iter().for_each(|(result, pointer)| to.text(result.field_key(), pointer));
}

fn schedule(to: &mut Section, row: &Schedule) {
    let change = |change: &ScheduledChange| {
        let mut keys = Section::new("");
        keys.text("action", change.action);
        keys.text("table", &change.table);
        keys.optional("parent", change.parent.as_ref());
        keys.optional("key", change.key.as_ref());
        keys.optional("row", change.row.as_ref());
        brace(&keys, |entry| &entry.value)
    };
    to.text("name", &row.name);
    to.text("at", crate::time::show(row.at));
    to.put("changes", bracket(row.changes.iter().map(change)));
    to.unless("confirm", row.confirm, false);
    to.optional("error", row.error.as_ref());
}

fn emergency(entry: &Emergency) -> String {
    let mut keys = Section::new("");
    keys.text("number", entry.number);
    keys.list("trunks", &entry.trunks);
    keys.optional("country", entry.country);
    keys.unless("test", entry.test, false);
    keys.unless("callback_minutes", entry.callback_minutes, Emergency::CALLBACK_MINUTES);
    brace(&keys, |entry| &entry.value)
}

fn bracket(items: impl Iterator<Item = String>) -> String {
    format!("[{}]", items.collect::<Vec<_>>().join(", "))
}

fn brace(keys: &Section, value: fn(&Entry) -> &String) -> String {
    let pairs: Vec<_> = keys.keys.iter().map(|entry| format!("{} = {}", entry.key, value(entry))).collect();
    format!("{{ {} }}", pairs.join(", "))
}

/// Replaces the credentials in a URL (RFC 3986 §3.2.1) with `***`. Even the user name may be an API key.
pub(crate) fn masked_url(url: &str) -> String {
    let Some((scheme, rest)) = url.split_once("://") else { return url.to_owned() };
    let authority = rest.split(['/', '?', '#']).next().unwrap_or_default();
    authority.rfind('@').map_or_else(|| url.to_owned(), |at| format!("{scheme}://***{}", &rest[at..]))
}

/// Quotes text as a TOML basic string.
pub(crate) fn quote(text: &str) -> String {
    let mut quoted = String::with_capacity(text.len() + 2);
    quoted.push('"');
    for sign in text.chars() {
        match sign {
            '"' | '\\' => quoted.extend(['\\', sign]),
            sign if sign.is_control() => {
                let _ = write!(quoted, "\\u{:04X}", u32::from(sign));
            }
            sign => quoted.push(sign),
        }
    }
    quoted.push('"');
    quoted
}
