//! Reads trunks.

use super::accounts::{digest, secret};
use super::fields::Fields;
use super::numbering::numbering;
use super::rules::rules;
use super::value::{
    Problem, Read, Value, e164, flag, host, list, moment, name, parsed, prefix, set, short, tech_prefix, text,
    username, whole, word, words,
};
use crate::row::Row;
use crate::rows::{
    CallerPolicy, Dtmf, Egress, Gateway, Ingress, Media, Name, Redirect, Referral, Registration, Srtp, Transport,
    Trunk, WithoutLeader,
};
use crate::rows::{EarlyMedia, Hold, LateOffer, Login, Prack};
use primitives::codec::CONVERTIBLE;
use primitives::codec::{NAMES, NO_DIGITS, codec_name};
use rustc_hash::FxHashSet;

pub(super) fn trunk(fields: &mut Fields<'_, '_>) -> Option<Row> {
    let name = fields.need("name", name);
    let account = fields.get("account", super::value::name);
    let any = |value: &Value<'_>| whole(value, 0..=u32::MAX);
    let row = Trunk {
        external_id: fields.get("external_id", words),
        account,
        disabled: fields.get("disabled", flag).unwrap_or_default(),
        disabled_until: fields.get("disabled_until", moment),
        channels: fields.get("channels", any).unwrap_or_default(),
        cps: fields.get("cps", any).unwrap_or_default(),
        without_leader: fields
            .get("without_leader", |value| word(value, WithoutLeader::of_word, WithoutLeader::WORDS))
            .unwrap_or_default(),
        max_call_seconds: fields.get("max_call_seconds", any).unwrap_or_default(),
        media: fields.get("media", |value| word(value, Media::of_word, Media::WORDS)).unwrap_or_default(),
        srtp: fields.get("srtp", |value| word(value, Srtp::of_word, Srtp::WORDS)).unwrap_or_default(),
        codecs: fields.get("codecs", codecs).unwrap_or_default(),
        transcode: fields.get("transcode", flag).unwrap_or_default(),
        licensed_codecs: fields.get("licensed_codecs", |value| list(value, licensed_codec)).unwrap_or_default(),
        dtmf: fields.get("dtmf", |value| word(value, Dtmf::of_word, Dtmf::WORDS)),
        recording: super::recording::recording(fields),
        session_expires: fields.get("session_expires", session_expires).unwrap_or(Trunk::SESSION_EXPIRES),
        redirect: fields.get("redirect", |value| word(value, Redirect::of_word, Redirect::WORDS)).unwrap_or_default(),
        refer: fields.get("refer", |value| word(value, Referral::of_word, Referral::WORDS)).unwrap_or_default(),
        prack: fields.get("prack", |value| word(value, Prack::of_word, Prack::WORDS)).unwrap_or_default(),
        hold: fields.get("hold", |value| word(value, Hold::of_word, Hold::WORDS)).unwrap_or_default(),
        late_offer: fields
            .get("late_offer", |value| word(value, LateOffer::of_word, LateOffer::WORDS))
            .unwrap_or_default(),
        tenant: fields.get("tenant", tenant),
        local_address: fields.get("local_address", |value| set(value, parsed)).unwrap_or_default(),
        trust_rn: fields.get("trust_rn", flag),
        extensions: fields.get("extensions", |value| set(value, parsed)).unwrap_or_default(),
        numbering: numbering(fields),
        stir: super::stir::stir(fields),
        ingress: inner(fields, "ingress", ingress),
        egress: inner(fields, "egress", egress),
        ..Trunk::named(name.as_deref().unwrap_or_default())
    };
    if row.codecs.iter().all(|codec| codec == NO_DIGITS) && !row.codecs.is_empty() {
        fields.wrong("codecs", "the list allows no audio codec", "list the allowed codecs, such as \"PCMA\"");
    }
    let is_convertible = |codec: &String| CONVERTIBLE.contains(&codec.as_str()) || row.licensed_codecs.contains(codec);
    if !row.codecs.is_empty() && !row.codecs.iter().any(is_convertible) {
        let hint = format!("add one of {} to `codecs`, or set `licensed_codecs`", CONVERTIBLE.join(", "));
        if row.transcode {
            fields.wrong("transcode", "none of the trunk's codecs can be transcoded", &hint);
        } else if row.dtmf == Some(Dtmf::Inband) {
            fields.wrong("dtmf", "tones cannot be generated in any of the trunk's codecs", &hint);
        }
    }
    if row.dtmf == Some(Dtmf::Rfc4733) && row.codecs.iter().any(|codec| codec == NO_DIGITS) {
        fields.wrong("dtmf", "`codecs` excludes RFC 4733 events", &format!("remove \"{NO_DIGITS}\" from `codecs`"));
    }
    if !fields.has("ingress") && !fields.has("egress") {
        fields.wrong(
            "name",
            "the trunk has neither `ingress` nor `egress`",
            "write [trunk.ingress], [trunk.egress] or both",
        );
    }
    if row.egress.as_ref().is_some_and(|egress| egress.gateways.is_empty()) && !row.registers() {
        fields.wrong(
            "egress",
            "the trunk has no address to send calls to",
            "write `gateways` in [trunk.egress], or let the peer register",
        );
    }
    name.map(|_| Row::Trunk(row.into()))
}

/// Reads a table within the trunk.
fn inner<'t, 'i, T>(
    fields: &mut Fields<'t, 'i>,
    key: &'static str,
    read: impl FnOnce(&mut Fields<'t, 'i>) -> Option<T>,
) -> Option<T> {
    let mut inner = fields.table(key)?;
    let row = read(&mut inner);
    fields.absorb(inner);
    row
}

/// Reads a session interval in seconds. No session interval may be shorter than 90 seconds (RFC 4028 §4).
fn session_expires(value: &Value<'_>) -> Read<u32> {
    if let Ok(0) = whole(value, 0..=u32::MAX) { Ok(0) } else { whole(value, 90..=86_400) }
}

/// Reads a codec list, removing duplicates under any alias.
fn codecs(value: &Value<'_>) -> Read<Vec<String>> {
    let mut codecs = list(value, codec)?;
    let mut seen = FxHashSet::default();
    codecs.retain(|codec| seen.insert(codec.clone()));
    Ok(codecs)
}

fn licensed_codec(value: &Value<'_>) -> Read<String> {
    let text = text(value)?;
    codec_name(text).filter(|name| primitives::codec::LICENSED.contains(name)).map(str::to_owned).ok_or_else(|| {
        Problem {
            span: value.span(),
            what: format!("{text:?} is not a codec that can be enabled"),
            hint: format!(
                "write one of {}; {} are always enabled",
                primitives::codec::LICENSED.join(", "),
                CONVERTIBLE.join(", ")
            ),
        }
    })
}

/// Reads a codec by any common alias and returns its SDP name (RFC 8866 §6.6). An unknown name is accepted as written,
/// because some phone may support it.
fn codec(value: &Value<'_>) -> Read<String> {
    let text = text(value)?;
    let is_of_word = |byte: u8| byte.is_ascii_alphanumeric() || matches!(byte, b'-' | b'_' | b'.');
    let word = Some(text).filter(|text| !text.is_empty() && text.bytes().all(is_of_word));
    let shuts_out = text.strip_prefix("no-").and_then(codec_name) == NO_DIGITS.strip_prefix("no-");
    match codec_name(text).or(shuts_out.then_some(NO_DIGITS)).or(word) {
        Some(name) => Ok(name.to_owned()),
        None => Err(Problem {
            span: value.span(),
            what: format!("{text:?} is not a valid codec"),
            hint: format!("write one of {}; or {NO_DIGITS}", NAMES.join(", ")),
        }),
    }
}

fn ingress(fields: &mut Fields<'_, '_>) -> Option<Ingress> {
    let user = fields.get("username", username);
    let ha1 = secret(fields, user.as_deref(), crate::REALM);
    let row = Ingress {
        from: fields.get("from", |value| set(value, parsed)).unwrap_or_default(),
        certificate: fields.get("certificate", certificate),
        registers: fields.get("registers", flag).unwrap_or_default(),
        tech_prefix: fields.get("tech_prefix", tech_prefix).unwrap_or_default(),
        plan: fields.get("plan", name),
        sell_deck: fields.get("sell_deck", name),
        buy_deck: fields.get("buy_deck", name),
        caller_policy: fields
            .get("caller_policy", |value| word(value, CallerPolicy::of_word, CallerPolicy::WORDS))
            .unwrap_or_default(),
        default_caller: fields.get("default_caller", e164),
        allow: fields.get("allow", |value| set(value, prefix)).unwrap_or_default(),
        deny: fields.get("deny", |value| set(value, prefix)).unwrap_or_default(),
        rules: rules(fields),
        username: user,
        digest: digest(fields, ha1.as_ref()),
        ha1,
    };
    check_ingress(fields, &row);
    Some(row)
}

/// Reads the certificate name that identifies a trunk, which must be a full host name. A wildcard would admit anyone
/// with a name under that domain.
fn certificate(value: &Value<'_>) -> Read<Name> {
    let text = text(value)?;
    let is_name = text.bytes().all(|byte| byte.is_ascii_alphanumeric() || matches!(byte, b'-' | b'.'));
    if is_name && text.contains(char::is_alphabetic) {
        return Ok(text.to_ascii_lowercase().into());
    }
    let hint = "write the name in its certificate, for example \"sip.acme.example\"".into();
    Err(Problem { span: value.span(), what: format!("{text:?} is not a valid host name"), hint })
}

/// Reads one label of a host name (RFC 1035 §2.3.1).
fn tenant(value: &Value<'_>) -> Read<Name> {
    let text = text(value)?;
    let is_label = text.bytes().all(|byte| byte.is_ascii_alphanumeric() || byte == b'-');
    if is_label && (1..=63).contains(&text.len()) && text.trim_matches('-') == text {
        return Ok(text.to_ascii_lowercase().into());
    }
    let hint = "write only the first part of the tenant's host name: \"acme\" for acme.sbc1.example.com".into();
    Err(Problem { span: value.span(), what: format!("{text:?} is not a DNS label"), hint })
}

fn check_ingress(fields: &Fields<'_, '_>, row: &Ingress) {
    let digest = fields.has("username");
    let secret = fields.has("password") || fields.has("ha1") || fields.has("ha1_sha256");
    if !digest && !fields.has("certificate") && (!fields.has("from") || fields.is_empty_list("from")) {
        fields.wrong(
            "from",
            "the trunk has no way to authenticate callers",
            "write `from`, `username` and `password`, or `certificate`",
        );
    }
    if digest && !secret {
        fields.wrong("username", "the trunk has a `username` and no `password`", "write `password = \"…\"`");
    }
    if secret && !digest {
        fields.wrong("password", "the trunk has a `password` and no `username`", "write `username = \"…\"`");
    }
    if row.registers && !digest {
        fields.wrong("registers", "a trunk that registers needs digest credentials", "write `username` and `password`");
    }
    if row.caller_policy == CallerPolicy::Replace && !fields.has("default_caller") {
        fields.wrong(
            "caller_policy",
            "the caller policy `replace` needs a caller ID to present",
            "write `default_caller = \"+…\"`",
        );
    }
}

fn egress(fields: &mut Fields<'_, '_>) -> Option<Egress> {
    let written = fields.items("gateways").unwrap_or_default();
    let count = written.len();
    let gateways: Vec<_> = written.into_iter().filter_map(|item| gateway(fields, item)).collect();
    let are_all_read = gateways.len() == count;
    for (at, gateway) in gateways.iter().enumerate() {
        let same = |before: &Gateway| before.address == gateway.address && before.transport == gateway.transport;
        if gateways[..at].iter().any(same) {
            fields.wrong("gateways", &format!("gateway `{}` is listed twice", gateway.address), "remove one of them");
        }
    }
    let row = Egress {
        gateways,
        tech_prefix: fields.get("tech_prefix", tech_prefix).unwrap_or_default(),
        buy_deck: fields.get("buy_deck", name),
        timeout_seconds: fields
            .get("timeout_seconds", |value| whole(value, 1..=300))
            .unwrap_or(Egress::TIMEOUT_SECONDS),
        progress_seconds: fields
            .get("progress_seconds", |value| whole(value, 1..=300))
            .unwrap_or(Egress::PROGRESS_SECONDS),
        reroute: fields
            .get("reroute", |value| set(value, |item| short(item, 300..=699)))
            .unwrap_or_else(|| Egress::REROUTE.to_vec()),
        register: inner_register(fields),
        login: login(fields),
        proxy: fields.get("proxy", host),
        early_media: fields
            .get("early_media", |value| word(value, EarlyMedia::of_word, EarlyMedia::WORDS))
            .unwrap_or_default(),
        rules: rules(fields),
    };
    // An invalid gateway is already reported. Return nothing, to avoid a false error that there are no gateways.
    are_all_read.then_some(row)
}

fn login(fields: &mut Fields<'_, '_>) -> Option<Login> {
    let (user, password) = (fields.get("username", username), fields.get("password", words));
    for (has, lacks) in [("username", "password"), ("password", "username")] {
        if fields.has(has) && !fields.has(lacks) {
            fields.wrong(
                lacks,
                &format!("the trunk has a `{has}` and no `{lacks}`"),
                &format!("write `{lacks} = \"…\"`"),
            );
        }
    }
    Some(Login { username: user?, password: password? })
}

/// Reads a gateway given by address, or as a table with options.
fn gateway<'t, 'i>(egress: &Fields<'t, 'i>, value: &'t Value<'i>) -> Option<Gateway> {
    if value.get_ref().is_str() {
        return Some(Gateway {
            address: egress.read("gateways", value, host)?,
            transport: Transport::default(),
            priority: Gateway::PRIORITY,
            weight: Gateway::WEIGHT,
            ping_seconds: 0,
        });
    }
    let mut fields = egress.item("gateways", value)?;
    let address = fields.need("address", host);
    let row = (|| {
        Some(Gateway {
            transport: fields
                .get("transport", |value| word(value, Transport::of_word, Transport::WORDS))
                .unwrap_or_default(),
            priority: fields.get("priority", |value| short(value, 0..=u16::MAX)).unwrap_or(Gateway::PRIORITY),
            weight: fields.get("weight", |value| short(value, 0..=u16::MAX)).unwrap_or(Gateway::WEIGHT),
            ping_seconds: fields.get("ping_seconds", |value| whole(value, 0..=3600)).unwrap_or_default(),
            address: address?,
        })
    })();
    fields.finish();
    row
}

fn inner_register(fields: &mut Fields<'_, '_>) -> Option<Registration> {
    inner(fields, "register", |fields| {
        let registrar = fields.need("registrar", host);
        let user = fields.need("username", username);
        let password = fields.need("password", words);
        let expires = fields.get("expires", |value| whole(value, 60..=86_400)).unwrap_or(Registration::EXPIRES);
        Some(Registration { registrar: registrar?, username: user?, password: password?, expires })
    })
}
