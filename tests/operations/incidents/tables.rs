//! The customers and carriers of the incidents. Each has its own host, named like its trunk.

use super::name_server::GATEWAY;
use std::fmt::Write as _;
use std::net::SocketAddr;
use tests::Lab;

/// Customers with a trunk, an account and a plan of their name, and the carrier that the plan leads to.
const CUSTOMERS: [(&str, &str); 12] = [
    ("steady", "good"),
    ("moved", "main"),
    ("typo", "main"),
    ("broken", "main"),
    ("dialler", "slow"),
    ("agency", "slower"),
    ("unheard", "mute"),
    ("stolen", "main"),
    ("quiet", "main"),
    ("patient", "ringer"),
    ("talker", "strict"),
    ("loyal", "named"),
];
const CARRIERS: [&str; 8] = ["good", "main", "slow", "slower", "mute", "ringer", "strict", "named"];
/// Hosts that are in no table.
const UNLISTED_HOSTS: [&str; 3] = ["new-address", "phones", "name-server"];
/// The accounts with phones, and how many each has.
pub(super) const OFFICES: [&str; 3] = ["north", "south", "west"];
pub(super) const PHONES: usize = 20;
/// The DID that the customer `moved` presents.
pub(super) const MOVED_DID: &str = "+442079460000";

/// The host number of a party in the lab.
pub(super) fn host(name: &str) -> u8 {
    let mut all = CUSTOMERS.iter().map(|(name, _)| name).chain(&CARRIERS).chain(&UNLISTED_HOSTS);
    20 + u8::try_from(all.position(|known| *known == name).expect("a party of the incidents")).expect("few")
}

pub(super) fn address(lab: &Lab, name: &str) -> SocketAddr {
    SocketAddr::new(lab.host(host(name)), 5060)
}

/// A plan with one route.
pub(super) fn plan(name: &str, prefix: &str, carrier: &str) -> String {
    format!("[[plan]]\nname = \"{name}\"\nroute = [{{ prefix = \"{prefix}\", trunks = [\"{carrier}\"] }}]\n")
}

pub(super) fn account(name: &str, more: &str) -> String {
    format!("[[account]]\nname = \"{name}\"\ncurrency = \"EUR\"\nbilling = \"postpaid\"\n{more}\n")
}

/// The tables. Premium calls cost `speed` times 6.00 per minute.
pub(super) fn text(lab: &Lab, speed: u32) -> String {
    let deck = |name: &str, rate: &str| {
        format!(
            "[[deck]]\nname = \"{name}\"\ncurrency = \"EUR\"\nrate = [{{ prefix = \"44\", rate = \"{rate}\", initial = 1, next = 1 }}]\n"
        )
    };
    let mut text = deck("premium", &(6 * speed).to_string()) + &deck("retail", "0.02");
    for (name, carrier) in CUSTOMERS {
        let of_account = match name {
            "agency" => "channels = 10",
            "moved" => "plan = \"moved\"",
            "stolen" => "sell_deck = \"premium\"",
            "steady" => "sell_deck = \"retail\"\ncredit_limit = \"500\"",
            _ => "",
        };
        let channels = if name == "dialler" { "channels = 20\n" } else { "" };
        let login = match name {
            "typo" => "username = \"typo\"\npassword = \"typo-secret\"".to_owned(),
            _ => format!("from = [\"{}\"]", address(lab, name).ip()),
        };
        text += &(account(name, of_account) + &plan(name, "44", carrier));
        let _ = writeln!(
            text,
            "[[trunk]]\nname = \"{name}\"\naccount = \"{name}\"\n{channels}[trunk.ingress]\n{login}\nplan = \"{name}\""
        );
    }
    for name in CARRIERS {
        let at = if name == "named" { format!("{GATEWAY}:5060") } else { address(lab, name).to_string() };
        let _ = writeln!(text, "[[trunk]]\nname = \"{name}\"\n[trunk.egress]\ngateways = [{{ address = \"{at}\" }}]");
        if name == "main" {
            let _ =
                writeln!(text, "register = {{ registrar = \"{at}\", username = \"us\", password = \"our-secret\" }}");
        }
    }
    for office in OFFICES {
        text += &account(office, "");
        for phone in 0..PHONES {
            let _ = writeln!(
                text,
                "[[user]]\nname = \"{office}{phone}\"\naccount = \"{office}\"\npassword = \"phone-secret\""
            );
        }
    }
    text + &format!("[[number]]\nnumber = \"{MOVED_DID}\"\naccount = \"moved\"\nto = \"user:north0\"\n")
}
