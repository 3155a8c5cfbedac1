//! Reads accounts, SIP users, DIDs, ported numbers and blocklists.

use super::fields::Fields;
use super::location::location;
use super::numbering::numbering;
use super::recording::recording;
use super::value::{
    Problem, Read, Value, currency, destination, e164, flag, list, money, name, parsed, prefix, price, set, text,
    whole, word, words,
};
use crate::REALM;
use crate::hours::is_zone;
use crate::row::Row;
use crate::rows::{
    Account, Billing, ByReason, Emergency, Extension, Name, Number, Ported, Screen, Srtp, User, WithoutLedger,
};
use crate::rows::{is_domain, is_domain_user, split_user};
use primitives::secret::{Algorithm, Ha1};

pub(super) fn account(fields: &mut Fields<'_, '_>) -> Option<Row> {
    let name = fields.need("name", name);
    let currency = fields.need("currency", currency);
    let billing = fields.get("billing", |value| word(value, Billing::of_word, Billing::WORDS)).unwrap_or_default();
    let balance = fields.get("balance", money);
    if balance.is_some() && billing != Billing::Prepaid {
        fields.wrong(
            "balance",
            "`balance` is for prepaid accounts",
            "write `billing = \"prepaid\"`, or remove `balance`",
        );
    }
    let credit_limit = fields.get("credit_limit", price);
    if credit_limit.is_some() && billing != Billing::Postpaid {
        fields.wrong(
            "credit_limit",
            "`credit_limit` is for postpaid accounts",
            "write `billing = \"postpaid\"`, or remove `credit_limit`",
        );
    }
    let (warn_below, warn_url) = (fields.get("warn_below", money), fields.get("warn_url", url));
    if warn_url.is_some() && warn_below.is_none() && !fields.has("warn_below") {
        fields.wrong("warn_url", "`warn_url` needs a threshold", "write `warn_below = \"20.00\"` too");
    }
    // Read every key before returning on the first error, or the rest would be reported as unknown.
    if fields.has("realm") && !fields.has("domain") {
        fields.wrong("realm", "`realm` needs a SIP domain", "write `domain` too");
    }
    let row = Account {
        external_id: fields.get("external_id", words),
        domain: fields.get("domain", domain),
        realm: fields.get("realm", realm),
        billing,
        balance,
        daily_spend_limit: fields.get("daily_spend_limit", price),
        sell_deck: fields.get("sell_deck", super::value::name),
        inbound_deck: fields.get("inbound_deck", super::value::name),
        vendor_credit_limit: fields.get("vendor_credit_limit", price),
        plan: fields.get("plan", super::value::name),
        channels: fields.get("channels", |value| whole(value, 0..=u32::MAX)).unwrap_or_default(),
        cps: fields.get("cps", |value| whole(value, 0..=u32::MAX)).unwrap_or_default(),
        fees: super::fees::fees(fields),
        bundles: super::fees::bundles(fields),
        announcements: super::announcement::announcements(fields),
        suspended: fields.get("suspended", flag).unwrap_or_default(),
        divert: fields.get("divert", destination),
        numbering: numbering(fields),
        fraud: super::fraud::fraud(fields),
        invoice: super::invoicing::invoicing(fields),
        credit_limit,
        timezone: fields.get("timezone", timezone),
        warn_below,
        warn_url,
        without_ledger: fields
            .get("without_ledger", |value| word(value, WithoutLedger::of_word, WithoutLedger::WORDS))
            .unwrap_or_default(),
        name: name?,
        currency: currency?,
    };
    Some(Row::Account(row.into()))
}

fn domain(value: &Value<'_>) -> Read<Name> {
    let text = text(value)?.to_ascii_lowercase();
    if is_domain(&text) {
        return Ok(text.into());
    }
    let hint = "write a host name without a port, for example \"acme.sip.example\"".into();
    Err(Problem { span: value.span(), what: format!("{text:?} is not a valid SIP domain"), hint })
}

/// Reads a digest realm. A realm is sent in a quoted string, where many phones do not handle escapes.
fn realm(value: &Value<'_>) -> Read<Name> {
    let text = words(value)?;
    if !text.contains(['"', '\\']) {
        return Ok(text);
    }
    Err(Problem {
        span: value.span(),
        what: "the realm contains a quote or backslash".into(),
        hint: "remove it".into(),
    })
}

/// A user's name, with or without a SIP domain.
fn user_name(value: &Value<'_>) -> Read<Name> {
    let text = text(value)?;
    if is_domain_user(text) {
        return Ok(text.into());
    }
    let lowered = text.split_once('@').map(|(login, domain)| format!("{login}@{}", domain.to_ascii_lowercase()));
    let Some(lowered) = lowered.filter(|lowered| is_domain_user(lowered)) else { return name(value) };
    let what = format!("the SIP domain in {text:?} is not in lower case");
    Err(Problem { span: value.span(), what, hint: format!("write {lowered:?}") })
}

fn timezone(value: &Value<'_>) -> Read<Name> {
    let text = text(value)?;
    if is_zone(text) {
        return Ok(text.into());
    }
    let hint = "write one of the IANA names, for example \"Europe/Berlin\"".into();
    Err(Problem { span: value.span(), what: format!("{text:?} is not a known time zone"), hint })
}

/// An HTTP or HTTPS URL with a host.
pub(super) fn url(value: &Value<'_>) -> Read<Name> {
    const LONGEST: usize = 1024;
    let text = text(value)?;
    let rest = text.strip_prefix("https://").or_else(|| text.strip_prefix("http://"));
    let is_host = |rest: &str| rest.starts_with(|sign: char| sign.is_ascii_alphanumeric() || sign == '[');
    let is_plain = text.len() <= LONGEST && text.bytes().all(|sign| sign.is_ascii_graphic());
    if rest.is_some_and(is_host) && is_plain {
        return Ok(text.into());
    }
    let hint = match rest.is_some_and(|rest| rest.starts_with("***@")) {
        true => "write the credentials in place of `***`".into(),
        false => "write the full URL, for example \"https://billing.example/low-balance\"".into(),
    };
    Err(Problem { span: value.span(), what: format!("{text:?} is not an HTTP URL"), hint })
}

pub(super) fn user(fields: &mut Fields<'_, '_>) -> Option<Row> {
    let name = fields.need("name", user_name);
    let (login, domain) = name.as_deref().map(split_user).unzip();
    let (written, domain) = (fields.get("realm", realm), domain.flatten());
    if written.is_some() && name.is_some() && domain.is_none() {
        fields.wrong("realm", "`realm` is for users in a SIP domain", "write `name` as \"NAME@DOMAIN\"");
    }
    let realm = written.or_else(|| domain.filter(|_| fields.has("password")).map(Name::from));
    let ha1 = secret(fields, login, realm.as_deref().unwrap_or(REALM));
    if ha1.is_none() && !fields.has("password") && !fields.has("ha1") {
        fields.misses("password");
        fields.wrong("name", "the row has neither `password` nor `ha1`", "write `password = \"…\"`");
    }
    let row = User {
        external_id: fields.get("external_id", words),
        realm,
        account: fields.get("account", super::value::name),
        digest: digest(fields, ha1.as_ref()),
        caller: fields.get("caller", e164),
        plan: fields.get("plan", super::value::name),
        srtp: fields.get("srtp", |value| word(value, Srtp::of_word, Srtp::WORDS)).unwrap_or_default(),
        extension: fields.get("extension", extension),
        location: location(fields),
        recording: recording(fields),
        numbering: numbering(fields),
        channels: fields.get("channels", |value| whole(value, 0..=u32::MAX)).unwrap_or(User::CHANNELS),
        name: name?,
        ha1: ha1?,
    };
    Some(Row::User(row.into()))
}

/// A SIP user's extension, which must be a single number and not a range.
fn extension(value: &Value<'_>) -> Read<Extension> {
    let extension: Extension = parsed(value)?;
    if extension.as_str().contains('x') {
        let what = format!("\"{extension}\" is a range, but a user has a single extension");
        return Err(Problem { span: value.span(), what, hint: "write the digits of one number".into() });
    }
    Ok(extension)
}

/// Reads a password or its hashes. A password is returned only as hashes.
pub(super) fn secret(fields: &mut Fields<'_, '_>, username: Option<&str>, realm: &str) -> Option<Ha1> {
    let password = fields.get("password", words);
    let md5 = fields.get("ha1", |value| hash(value, 32));
    let sha256 = fields.get("ha1_sha256", |value| hash(value, 64));
    match (password, md5, sha256) {
        (Some(_), Some(_), _) | (Some(_), _, Some(_)) => {
            fields.wrong("ha1", "the row has both `password` and `ha1`", "keep one of them");
            None
        }
        (Some(password), None, None) => Some(Ha1::of_password(username?, realm, &password)),
        (None, Some(md5), sha256) => Some(Ha1 { md5, sha256 }),
        (None, None, Some(_)) => {
            fields.wrong(
                "ha1_sha256",
                "the row has `ha1_sha256` without `ha1`",
                "write `ha1` too, or `password` instead",
            );
            None
        }
        (None, None, None) => None,
    }
}

/// Reads the digest algorithm. A secret given as hashes must include the matching one.
pub(super) fn digest(fields: &mut Fields<'_, '_>, ha1: Option<&Ha1>) -> Algorithm {
    let digest = fields.get("digest", |value| word(value, Algorithm::of_token, Algorithm::TOKENS)).unwrap_or_default();
    if ha1.is_some_and(|ha1| ha1.under(digest).is_none()) {
        fields.wrong(
            "digest",
            "a SHA-256 digest needs `ha1_sha256`, which is missing",
            "write `ha1_sha256` too, or `password`",
        );
    }
    digest
}

fn hash(value: &Value<'_>, length: usize) -> Read<String> {
    let text = text(value)?;
    if text.len() == length && text.bytes().all(|byte| byte.is_ascii_hexdigit()) {
        return Ok(text.to_ascii_lowercase());
    }
    Err(Problem {
        span: value.span(),
        what: "the password hash has the wrong length or is not hexadecimal".into(),
        hint: format!("write the {length} hexadecimal digits of H(username:{REALM}:password)"),
    })
}

pub(super) fn number(fields: &mut Fields<'_, '_>) -> Option<Row> {
    let number = fields.need("number", e164);
    let to = fields.need("to", destination);
    let row = Number {
        external_id: fields.get("external_id", words),
        account: fields.get("account", name),
        on_failure: fields.get("on_failure", destination),
        ring_seconds: fields.get("ring_seconds", |value| whole(value, 1..=3600)),
        emergency_address: fields.get("emergency_address", |value| words(value).map(|text| text.to_string())),
        by_reason: by_reason(fields),
        location: location(fields),
        recording: recording(fields),
        number: number?,
        to: to?,
    };
    Some(Row::Number(row.into()))
}

fn by_reason(fields: &mut Fields<'_, '_>) -> Option<Box<ByReason>> {
    let row = ByReason {
        busy: fields.get("on_busy", destination),
        no_answer: fields.get("on_no_answer", destination),
        unreachable: fields.get("on_unreachable", destination),
    };
    (row != ByReason::default()).then(|| row.into())
}

pub(super) fn ported(fields: &mut Fields<'_, '_>) -> Option<Row> {
    let number = fields.need("number", e164);
    let lrn = fields.need("lrn", e164);
    Some(Row::Ported(Ported { number: number?, lrn: lrn? }))
}

pub(super) fn screen(fields: &mut Fields<'_, '_>) -> Option<Row> {
    let name = fields.need("name", name);
    let external_id = fields.get("external_id", words);
    let block_called = fields.get("block_called", |value| set(value, prefix)).unwrap_or_default();
    let block_caller = fields.get("block_caller", |value| set(value, prefix)).unwrap_or_default();
    let block_invalid_callers = fields.get("block_invalid_callers", flag).unwrap_or_default();
    let redress = super::stir::redress(fields);
    let emergency = fields.tables("emergency").unwrap_or_default();
    let emergency = emergency.into_iter().filter_map(|mut entry| {
        let read = read_emergency(&mut entry);
        // Discard the entry's line numbers, which would be mistaken for those of all entries.
        entry.finish();
        read
    });
    let emergency = emergency.collect();
    Some(Row::Screen(
        Screen { name: name?, external_id, block_called, block_caller, block_invalid_callers, redress, emergency }
            .into(),
    ))
}

fn read_emergency(fields: &mut Fields<'_, '_>) -> Option<Emergency> {
    let number = fields.need("number", prefix);
    let trunks = fields.need("trunks", |value| list(value, name));
    let country = fields.get("country", parsed);
    let test = fields.get("test", flag).unwrap_or_default();
    let callback_minutes =
        fields.get("callback_minutes", |value| whole(value, 0..=1440)).unwrap_or(Emergency::CALLBACK_MINUTES);
    if number.is_some_and(|number| number.is_empty()) || trunks.as_ref().is_some_and(Vec::is_empty) {
        fields.wrong("number", "an emergency number needs digits and at least one trunk", "write both");
    }
    Some(Emergency { number: number?, trunks: trunks?, country, test, callback_minutes })
}
