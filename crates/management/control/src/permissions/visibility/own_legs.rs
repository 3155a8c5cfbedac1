//! Reduces a SIP trace to what a customer may see: the messages that its own equipment sent and received.

use api::TraceStep;
use schema::Tables;
use std::net::SocketAddr;

/// The messages between Tandem and the trunks and SIP users of `account`. Decisions are dropped, and the attempts are
/// numbered again so that they do not show how many others there were.
pub(super) fn own_legs(ladder: Vec<TraceStep>, tables: &Tables, account: &str) -> Vec<TraceStep> {
    // A trace does not say whether a name is a trunk's or a user's.
    let is_own = |party: &str| {
        let trunk = tables.trunks().get(party).map(|trunk| trunk.account.as_deref());
        let user = tables.users().get(party).map(|user| user.account.as_deref());
        trunk.or(user).is_some() && trunk.into_iter().chain(user).all(|owner| owner == Some(account))
    };
    let host = |step: &TraceStep| step.remote.as_deref()?.parse::<SocketAddr>().ok().map(|remote| remote.ip());
    let mut legs = Vec::new();
    for note in ladder.iter().filter(|step| step.party.as_deref().is_some_and(is_own)) {
        // A third party that takes a leg's place, as in a call pickup, gets its label but has another address.
        let peer = ladder.iter().filter(|step| step.leg == note.leg).find_map(host);
        let leg = peer.map(|peer| (note.leg.clone(), peer)).filter(|leg| !legs.contains(leg));
        legs.extend(leg);
    }
    let shown = |step: TraceStep| {
        let place = legs.iter().position(|(leg, peer)| *leg == step.leg && host(&step) == Some(*peer))?;
        let attempt = legs[..=place].iter().filter(|(leg, _)| leg != "a").count();
        Some(if step.leg == "a" { step } else { TraceStep { leg: format!("b{attempt}"), ..step } })
    };
    ladder.into_iter().filter(|step| matches!(&*step.way, "in" | "out")).filter_map(shown).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    const TABLES: &str = r#"
[[trunk]]
name = "pbx"
account = "acme"
ingress = { from = ["192.0.2.1"] }
[[trunk]]
name = "alpha"
ingress = { from = ["192.0.2.2"] }
[[user]]
name = "bob"
account = "bravo"
password = "p"
[[user]]
name = "alpha"
account = "bravo"
password = "p"
"#;

    #[test]
    fn an_account_sees_only_the_messages_of_its_own_equipment() {
        let document = schema::Document::parse(&[("t.toml".into(), TABLES.to_owned())]).unwrap();
        let mut tables = Tables::default();
        tables.apply_unchecked(&schema::Change { put: document.rows().cloned().collect(), delete: Vec::new() });
        let note = |leg: &str, party: &str| TraceStep {
            leg: leg.into(),
            way: "note".into(),
            party: Some(party.into()),
            ..TraceStep::default()
        };
        let message = |leg: &str, what: &str, host: u8| TraceStep {
            leg: leg.into(),
            way: "in".into(),
            what: what.into(),
            remote: Some(format!("192.0.2.{host}:5060")),
            ..TraceStep::default()
        };
        let ladder = [
            message("a", "INVITE", 1),
            note("a", "pbx"),
            note("b1", "alpha"),
            message("b1", "503", 2),
            note("b2", "bob"),
            message("b2", "200", 3),
            message("a", "pickup", 4),
            message("?", "stray", 1),
        ];
        let seen = |account: &str| -> Vec<String> {
            own_legs(ladder.to_vec(), &tables, account)
                .iter()
                .map(|step| format!("{} {}", step.leg, step.what))
                .collect()
        };
        assert_eq!(seen("acme"), ["a INVITE"]);
        assert_eq!(seen("bravo"), ["b1 200"], "its user `alpha` has the name of a carrier's trunk");
        assert_eq!(seen("rival"), [""; 0]);
    }
}
