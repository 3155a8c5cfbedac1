//! What forms, previews and messages call the columns of the tables, and their values.

use schema::Kind;
use schema::resource::MASKED_DESTINATION;

/// The words of keys that are written in capitals.
const LABEL_ACRONYMS: &str = "api bic cdr cps dtmf iban id isup lrn mwi pin prack sdp sip siprec srtp tls udp uri url";

/// The labels that do not follow from a key. Each applies to the paths that end with its own, and the first one wins.
const COLUMN_LABEL_OVERRIDES: &[(&str, &str)] = &[
    ("account.balance", "Opening balance"),
    ("account.fee", "Monthly fees"),
    ("account.bundle", "Included minutes"),
    ("account.divert", "Divert calls to"),
    ("invoice.name", "Legal name"),
    ("invoice.address", "Postal address"),
    ("invoice.country", "Country of the address"),
    ("invoice.seller", "Invoiced by"),
    ("account.email", "Mail addresses"),
    ("account.warn_below", "Warn if the balance is below"),
    ("account.customer_countries", "Chosen countries"),
    ("pre_direction", "Direction before the street name"),
    ("post_direction", "Direction after the street name"),
    ("line_channels", "Channels per line"),
    ("number_channels", "Channels per number"),
    ("burst_price", "Burst price per minute"),
    ("defer_fees", "Fees use no credit until they are due"),
    ("unset", "Keys not inherited"),
    ("price_changes.from", "From date"),
    ("max_rate", "Highest price per minute"),
    ("cps", "Calls per second"),
    ("menu.prompt", "Greeting"),
    ("invalid_prompt", "After a wrong key"),
    ("timezone", "Time zone"),
    ("ingress", "Calls from the trunk"),
    ("ingress.from", "Source addresses"),
    ("ingress.username", "User name for calls from the trunk"),
    ("ingress.password", "Password for calls from the trunk"),
    ("ingress.registers", "Registers with us"),
    ("ingress.tech_prefix", "Tech prefix of calls from the trunk"),
    ("ingress.rules", "Rules for calls from the trunk"),
    ("egress.tech_prefix", "Tech prefix of calls to the trunk"),
    ("egress.rules", "Rules for calls to the trunk"),
    ("egress.buy_deck", "Buy deck for calls to the trunk"),
    ("egress.gateways", "Gateways for calls to the trunk"),
    ("register.username", "User name for the registration"),
    ("register.password", "Password for the registration"),
    ("ingress.requested", "Requested addresses"),
    ("ingress.unverified", "Unverified addresses"),
    ("ingress.plan", "Routing plan"),
    ("ingress.buy_deck", "Buy deck for incoming calls"),
    ("ingress.allow", "Allowed prefixes"),
    ("ingress.deny", "Denied prefixes"),
    ("egress", "Calls to the trunk"),
    ("egress.username", "User name at the carrier"),
    ("egress.password", "Password at the carrier"),
    ("egress.register", "Registration with the carrier"),
    ("username", "User name"),
    ("stir", "STIR/SHAKEN"),
    ("account.plan", "Routing plan"),
    ("user.plan", "Routing plan"),
    ("forward_to", "Forward all calls to"),
    ("webrtc_video", "Video in browsers"),
    ("user.caller", "Caller ID"),
    ("voicemail_pin", "Voicemail PIN"),
    ("voicemail_email", "Mail voicemail to"),
    ("voicemail_messages", "Most voicemail messages"),
    ("voicemail_seconds", "Longest voicemail"),
    ("voicemail_days", "Days to keep voicemail"),
    ("default_caller", "Default caller ID"),
    ("caller_policy", "Caller ID policy"),
    ("location", "Emergency location"),
    ("account.fraud", "Fraud control"),
    ("fraud.actions", "If detected"),
    ("number.to", "Calls go to"),
    ("port.to", "Calls go to"),
    ("options.to", "Calls go to"),
    ("original_to", "Original destination"),
    ("lookup.on_failure", "On failure"),
    ("on_failure", "If the call fails"),
    ("on_busy", "If busy"),
    ("on_no_answer", "If unanswered"),
    ("on_unreachable", "If unreachable"),
    ("texts_to", "Texts go to"),
    ("on_closed", "When closed"),
    ("on_overflow", "Overflow goes to"),
    ("group.hours", "Opening hours"),
    ("menu.hours", "Opening hours"),
];

/// The tables whose rows can be destinations.
pub(super) const DESTINATION_TABLES: [(Kind, &str); 9] = [
    (Kind::User, "Phone"),
    (Kind::Trunk, "Trunk"),
    (Kind::Group, "Ring group"),
    (Kind::Menu, "Menu"),
    (Kind::Queue, "Queue"),
    (Kind::Room, "Conference room"),
    (Kind::Announcement, "Announcement"),
    (Kind::Stream, "Stream"),
    (Kind::Plan, "Routing plan"),
];

/// `Sell deck` for `sell_deck`.
pub(crate) fn words(key: &str) -> String {
    let word =
        |word: &str| if LABEL_ACRONYMS.split(' ').any(|it| it == word) { word.to_uppercase() } else { word.into() };
    super::capitalised(&key.split('_').map(word).collect::<Vec<String>>().join(" "))
}

/// `gateways.address` for `gateways[0].address`.
pub(super) fn without_indexes(path: &str) -> String {
    path.split('.').filter_map(|key| key.split('[').next()).collect::<Vec<_>>().join(".")
}

/// Whether the last keys of a dotted path are `end`.
pub(super) fn ends_with(path: &str, end: &str) -> bool {
    path.strip_suffix(end).is_some_and(|rest| rest.is_empty() || rest.ends_with('.'))
}

/// The label of a column. Its path may begin with its table, as `number.to` does.
pub(crate) fn label(path: &str) -> String {
    let path = without_indexes(path);
    let listed = COLUMN_LABEL_OVERRIDES.iter().find(|(end, _)| ends_with(&path, end));
    listed.map_or_else(|| words(path.rsplit('.').next().unwrap_or_default()), |(_, label)| (*label).to_owned())
}

/// `Ring group sales` for `group:sales`.
pub(crate) fn destination(value: &str) -> String {
    if value == MASKED_DESTINATION {
        return "Set by your provider".to_owned();
    }
    let Some((table, name)) = value.split_once(':') else { return value.to_owned() };
    match DESTINATION_TABLES.iter().find(|(kind, _)| kind.as_str() == table) {
        Some((_, noun)) => format!("{noun} {name}"),
        None if table == "number" => name.to_owned(),
        None if table == "voicemail" => format!("Voicemail of {name}"),
        None => value.to_owned(),
    }
}
