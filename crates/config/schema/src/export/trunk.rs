//! Exports a trunk and its sections.

use super::{MASK, Section, brace, bracket, quote, rules};
use crate::rows::{Egress, Gateway, Ingress, Registration, Trunk};

pub(super) fn write(to: &mut Section, row: &Trunk) {
    to.text("name", &row.name);
    to.optional("external_id", row.external_id.as_ref());
    to.optional("account", row.account.as_ref());
    to.unless("disabled", row.disabled, false);
    to.optional("disabled_until", row.disabled_until.map(crate::time::show));
    to.unless("channels", row.channels, 0);
    to.unless("cps", row.cps, 0);
    to.text("without_leader", row.without_leader);
    to.unless("max_call_seconds", row.max_call_seconds, 0);
    to.text("media", row.media);
    to.text("srtp", row.srtp);
    to.list("codecs", &row.codecs);
    to.unless("transcode", row.transcode, false);
    to.list("licensed_codecs", &row.licensed_codecs);
    to.optional("dtmf", row.dtmf);
    super::recording(to, row.recording.as_deref());
    to.unless("session_expires", row.session_expires, Trunk::SESSION_EXPIRES);
    to.text("redirect", row.redirect);
    to.text("refer", row.refer);
    to.keyword("prack", row.prack);
    to.keyword("hold", row.hold);
    to.keyword("late_offer", row.late_offer);
    to.optional("tenant", row.tenant.as_ref());
    to.list("local_address", &row.local_address);
    if let Some(trust_rn) = row.trust_rn {
        to.put("trust_rn", trust_rn.to_string());
    }
    to.list("extensions", &row.extensions);
}

pub(super) fn ingress(row: &Ingress) -> Section {
    let mut to = Section::new("ingress");
    to.list("from", &row.from);
    to.optional("username", row.username.as_ref());
    if let Some(ha1) = &row.ha1 {
        to.hashes(ha1, row.digest);
    }
    to.optional("certificate", row.certificate.as_ref());
    to.unless("registers", row.registers, false);
    to.filled("tech_prefix", &row.tech_prefix);
    to.optional("plan", row.plan.as_ref());
    to.optional("sell_deck", row.sell_deck.as_ref());
    to.optional("buy_deck", row.buy_deck.as_ref());
    to.text("caller_policy", row.caller_policy);
    to.optional("default_caller", row.default_caller);
    to.list("allow", &row.allow);
    to.list("deny", &row.deny);
    rules::write(&mut to, &row.rules);
    to
}

pub(super) fn egress(row: &Egress) -> Section {
    let mut to = Section::new("egress");
    if !row.gateways.is_empty() {
        to.put("gateways", bracket(row.gateways.iter().map(gateway)));
    }
    to.filled("tech_prefix", &row.tech_prefix);
    to.optional("buy_deck", row.buy_deck.as_ref());
    to.unless("timeout_seconds", row.timeout_seconds, Egress::TIMEOUT_SECONDS);
    to.unless("progress_seconds", row.progress_seconds, Egress::PROGRESS_SECONDS);
    if row.reroute != Egress::REROUTE {
        to.put("reroute", bracket(row.reroute.iter().map(ToString::to_string)));
    }
    if let Some(row) = &row.register {
        let keys = registration(row);
        to.secret("register", brace(&keys, |entry| &entry.value), brace(&keys, |entry| &entry.masked));
    }
    if let Some(login) = &row.login {
        to.text("username", &login.username);
        to.secret("password", quote(&login.password), MASK.into());
    }
    to.optional("proxy", row.proxy.as_ref());
    to.keyword("early_media", row.early_media);
    rules::write(&mut to, &row.rules);
    to
}

fn gateway(row: &Gateway) -> String {
    let mut keys = Section::new("");
    keys.text("address", &row.address);
    keys.text("transport", row.transport);
    keys.unless("priority", row.priority, Gateway::PRIORITY);
    keys.unless("weight", row.weight, Gateway::WEIGHT);
    keys.unless("ping_seconds", row.ping_seconds, 0);
    brace(&keys, |entry| &entry.value)
}

fn registration(row: &Registration) -> Section {
    let mut keys = Section::new("");
    keys.text("registrar", &row.registrar);
    keys.text("username", &row.username);
    keys.secret("password", quote(&row.password), MASK.into());
    keys.unless("expires", row.expires, Registration::EXPIRES);
    keys
}

pub(super) fn stir(row: &crate::Stir) -> Section {
    let (mut to, default) = (Section::new("stir"), crate::Stir::DEFAULT);
    to.optional("sign", row.sign.as_ref());
    to.unless("verstat", row.verstat, default.verstat);
    to.optional("attestation", row.attestation);
    to.optional("verify", Some(row.verify).filter(|verify| *verify != default.verify));
    to.unless("max_age_seconds", row.max_age_seconds, default.max_age_seconds);
    to
}
