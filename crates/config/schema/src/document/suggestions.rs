//! Suggestions for unknown keys: a similar spelling, or the equivalent of another switch's term.

use crate::spelling::nearest;

/// Tandem's configuration keys, each with the names that other software uses for the same setting.
const KEY_SYNONYMS: [(&str, &[&str]); 22] = [
    ("udp", &["listen", "bind", "address", "host", "ip", "port"]),
    ("listen", &["bind", "address", "host", "ip", "port"]),
    ("advertise", &["external_ip", "public_ip", "external_address", "public_address", "externip", "nat"]),
    ("ports", &["port_min", "port_max", "port_range", "rtp_ports", "rtp_start", "rtp_end", "min_port", "max_port"]),
    ("join", &["nodes", "peers", "members", "seeds"]),
    ("cert", &["certificate", "crt", "certfile"]),
    ("key", &["private_key", "keyfile"]),
    ("data_dir", &["data", "folder", "directory", "path"]),
    ("gateways", &["host", "hosts", "server", "servers", "address", "proxy"]),
    ("from", &["ip", "ips", "source", "sources", "host", "hosts"]),
    ("registrar", &["server", "host", "domain", "proxy"]),
    ("username", &["user", "login", "auth_user"]),
    ("password", &["secret", "passwort", "pin"]),
    ("trunks", &["to", "gateway", "gateways", "carrier", "carriers"]),
    ("channels", &["max_channels", "max_calls", "call_limit"]),
    ("rate", &["price", "cost", "tariff"]),
    ("initial", &["increment", "interval", "minimum"]),
    ("connect_fee", &["setup_fee", "connection_fee"]),
    ("prefix", &["code", "destination", "dial_code"]),
    ("number", &["did", "ddi", "phone"]),
    ("to", &["destination", "target"]),
    ("caller", &["callerid", "caller_id", "clid"]),
];

/// Keys that belong in a nested table.
const NESTED_KEYS: [(&str, &str, &[&str]); 2] = [
    (
        "`trunk`",
        "[trunk.ingress]",
        &[
            "from",
            "certificate",
            "username",
            "password",
            "registers",
            "plan",
            "caller_policy",
            "default_caller",
            "allow",
            "deny",
        ],
    ),
    ("`trunk`", "[trunk.egress]", &["gateways", "register", "buy_deck", "timeout_seconds", "reroute"]),
];

/// The known key that was probably meant.
#[must_use]
pub fn meant<'k>(word: &str, known: &[&'k str]) -> Option<&'k str> {
    let low = word.to_lowercase().replace('-', "_");
    let alike = KEY_SYNONYMS.iter().filter(|(_, words)| words.contains(&low.as_str()));
    let alike = alike.filter_map(|(key, _)| known.iter().find(|known| *known == key)).copied().next();
    alike.or_else(|| nearest(word, known))
}

/// The suggested fix for a key that a table does not have.
pub(super) fn instead(owner: &str, key: &str, known: &[&str]) -> String {
    let below = NESTED_KEYS.iter().find(|(table, _, keys)| *table == owner && keys.contains(&key));
    match (below, meant(key, known)) {
        (Some((_, heading, _)), _) => format!("write it below {heading}"),
        (None, Some(near)) => format!("did you mean `{near}`?"),
        (None, None) => format!("it has {}", known.join(", ")),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn terms_of_other_switches_suggest_our_keys() {
        for (word, known, expected) in [
            ("port", &["udp", "tcp", "advertise"][..], Some("udp")),
            ("Port", &["listen", "tokens"], Some("listen")),
            ("external-ip", &["address", "advertise"], Some("advertise")),
            ("price", &["prefix", "closed", "rate"], Some("rate")),
            ("gatways", &["gateways"], Some("gateways")),
            ("colour", &["name", "account"], None),
        ] {
            assert_eq!(meant(word, known), expected, "{word}");
        }
        assert_eq!(instead("`trunk`", "username", &["name", "account"]), "write it below [trunk.ingress]");
    }
}
