//! Listings with live state.

use super::parse;
use super::text_table::cell_of;
use super::text_table::with_cells;
use super::text_table::{self, Column};
use super::{Client, escape, rows};
use crate::output::print_line;
use api::parse_time;
use clap::Args;
use serde::de::{DeserializeOwned, IgnoredAny};
use serde_json::{Value, json};
use std::process::ExitCode;
use std::time::{Duration, SystemTime, UNIX_EPOCH};

/// The filter and limit for listing calls.
#[derive(Args)]
pub(crate) struct CallFilter {
    /// Only calls from or to this trunk.
    #[arg(long, value_name = "NAME")]
    trunk: Option<String>,
    #[command(flatten)]
    page: PageArguments,
}

/// The row limit of a listing.
#[derive(Args)]
pub(crate) struct RowLimit {
    /// Maximum number of rows, up to 10000.
    #[arg(long, default_value_t = api::DEFAULT_LISTING_ROWS, value_name = "N")]
    limit: usize,
}

impl RowLimit {
    pub(super) const fn limit(&self) -> usize {
        self.limit
    }
}

/// Selects one page of a listing.
#[derive(Args)]
pub(crate) struct PageArguments {
    /// Only rows of this account.
    #[arg(long, value_name = "NAME")]
    account: Option<String>,
    /// Continue the listing that printed this cursor.
    #[arg(long, value_name = "CURSOR")]
    after: Option<String>,
    #[command(flatten)]
    most: RowLimit,
}

impl PageArguments {
    pub(super) const fn has_account(&self) -> bool {
        self.account.is_some()
    }

    /// The request for this page of a resource.
    pub(super) fn path(&self, resource: &str) -> String {
        let mut path = format!("{resource}?limit={}", self.most.limit);
        for (name, value) in [("account", &self.account), ("after", &self.after)] {
            path.extend(value.iter().map(|value| format!("&{name}={}", escape(value))));
        }
        path
    }
}

/// Prints a listing. `cells` computes the cells of a row that are not plain fields.
pub(super) fn list<T: DeserializeOwned>(
    client: &Client,
    path: &str,
    columns: &[Column],
    nothing: &str,
    cells: impl Fn(T) -> Value,
) -> anyhow::Result<ExitCode> {
    let answer = client.get(path)?;
    let Some(page) = client.unless_json::<PageOmissions>(&answer)? else { return Ok(ExitCode::SUCCESS) };
    let name = path.split_once('?').map_or(path, |(name, _)| name);
    let name = name.rsplit_once('/').map_or(name, |(_, last)| last);
    let shown = rows(answer, name)?.into_iter().map(|row| Ok(with_cells(&row, cells(parse(&row)?))));
    text_table::print(columns, &shown.collect::<anyhow::Result<Vec<_>>>()?, nothing);
    page.notes().iter().for_each(|line| print_line(line));
    Ok(ExitCode::SUCCESS)
}

/// For a [`list`] without computed cells.
pub(super) fn as_is(_: IgnoredAny) -> Value {
    Value::Null
}

/// The fields in which every listing of the API says what it omits.
#[derive(Default, serde::Deserialize)]
#[serde(default)]
pub(super) struct PageOmissions {
    pub(super) missing: Vec<api::Missing>,
    pub(super) more: bool,
    pub(super) next: Option<String>,
}

impl PageOmissions {
    pub(super) fn notes(&self) -> Vec<String> {
        let Self { missing, more, next } = self;
        let named = missing.iter().map(|one| format!("{} ({})", cell_of(&one.node), cell_of(&one.why)));
        let named = named.collect::<Vec<_>>().join(", ");
        let mut lines = Vec::new();
        if !missing.is_empty() {
            let what = if missing.len() == 1 { "its data" } else { "their data" };
            lines.push(format!("no answer from {named}: {what} is not shown"));
        }
        if *more {
            let next = next.as_ref().map(|next| format!(", and --after {next} the next page"));
            lines.push(format!("there are more; --limit shows more of them{}", next.unwrap_or_default()));
        }
        lines
    }
}

/// Notes on what a listing omits, and why.
pub(super) fn below(answer: &Value) -> Vec<String> {
    parse::<PageOmissions>(answer).unwrap_or_default().notes()
}

/// `tandem calls`
///
/// # Errors
/// Fails if the node is unreachable or rejects the request.
pub(crate) fn calls(client: &Client, which: &CallFilter) -> anyhow::Result<ExitCode> {
    let columns = [
        ("ID", "id"),
        ("STATE", "state"),
        ("ACCOUNT", "account"),
        ("FROM", "from"),
        ("CALLER", "caller"),
        ("TO", "to"),
        ("CALLED", "called"),
        ("SECS", "seconds"),
        ("CODEC", "codec"),
        ("NODE", "node"),
    ];
    let mut path = which.page.path("calls");
    path.extend(which.trunk.iter().map(|trunk| format!("&trunk={}", escape(trunk))));
    list(client, &path, &columns, "no call", call_row)
}

/// Shows each party as its trunk or SIP user, and the caller's account, or else the callee's.
fn call_row(call: api::Call) -> Value {
    let either = |first: String, second| if first.is_empty() { second } else { Some(first) };
    json!({
        "from": either(call.ingress_trunk, call.ingress_user),
        "to": either(call.egress_trunk, call.egress_user),
        "account": either(call.ingress_account.unwrap_or_default(), call.egress_account),
        "called": call.transferred_to.unwrap_or(call.called),
        "seconds": call.setup_seconds.unwrap_or(call.seconds),
    })
}

/// `tandem trunks`
///
/// # Errors
/// Fails if the node is unreachable or rejects the request.
pub(crate) fn trunks(client: &Client, account: Option<&str>) -> anyhow::Result<ExitCode> {
    let columns = [
        ("TRUNK", "name"),
        ("ACCOUNT", "account"),
        ("USED", "channels_used"),
        ("LIMIT", "channels_limit"),
        ("CPS", "cps_limit"),
        ("BY NODE", "nodes"),
        ("GATEWAYS", "gateways"),
        ("REGISTERED", "registered"),
    ];
    let path = account.map_or_else(|| "trunks".to_owned(), |account| format!("trunks?account={}", escape(account)));
    list(client, &path, &columns, "no trunk; apply a tables file", trunk_row)
}

/// `tandem trunks addresses`
pub(super) fn customer_addresses(client: &Client) -> anyhow::Result<ExitCode> {
    let columns = [("TRUNK", "trunk"), ("ACCOUNT", "account"), ("ADDRESS", "address"), ("STATE", "state")];
    list(client, "addresses", &columns, "no address awaits approval", as_is)
}

/// Condenses a trunk's lists: the nodes that use it, and each gateway with the sites that see a different state.
fn trunk_row(trunk: api::Trunk) -> Value {
    let using = trunk.nodes.iter().filter(|share| share.channels_used > 0);
    let by_node: Vec<String> = using.map(|share| format!("{} {}", share.node, share.channels_used)).collect();
    let until = trunk.disabled_until.as_ref().map(|until| format!(" until {until}")).unwrap_or_default();
    let disabled = trunk.disabled.then(|| format!("DISABLED{until}"));
    let gateways: Vec<String> = disabled.into_iter().chain(trunk.gateways.iter().map(gateway_text)).collect();
    // Only one node registers for the whole cluster.
    let registered = match trunk.nodes.iter().find_map(|share| share.why.as_ref()) {
        Some(why) => format!("{} ({why})", cell_of(trunk.registered == Some(true))),
        None => cell_of(trunk.registered),
    };
    json!({ "nodes": by_node.join(", "), "gateways": gateways, "registered": registered })
}

fn gateway_text(gateway: &api::Gateway) -> String {
    let why = |seen: &api::GatewaySite| seen.why.as_ref().map_or_else(String::new, |why| format!(": {why}"));
    let (alike, others): (Vec<_>, Vec<_>) = gateway.sites.iter().partition(|seen| seen.state == gateway.state);
    // A gateway stays up until it has failed several times.
    let label = if gateway.state == "up" { "last attempt: " } else { "" };
    let mut notes: Vec<String> =
        alike.into_iter().filter_map(|seen| Some(format!("{label}{}", seen.why.as_ref()?))).collect();
    notes.sort();
    notes.dedup();
    notes.extend(others.into_iter().map(|seen| format!("{} from {}{}", seen.state, seen.site, why(seen))));
    let but = if notes.is_empty() { String::new() } else { format!(" ({})", notes.join(", ")) };
    format!("{} {}{but}", gateway.address, gateway.show_state(&gateway.state))
}

/// `tandem numbers`
///
/// # Errors
/// Fails if the node is unreachable or rejects the request.
pub(super) fn numbers(client: &Client, path: &str) -> anyhow::Result<ExitCode> {
    let columns = [
        ("NUMBER", "number"),
        ("ACCOUNT", "account"),
        ("TO", "to"),
        ("STATE", "state"),
        ("ON FAILURE", "on_failure"),
        ("LABEL", "label"),
    ];
    list(client, path, &columns, "no number; add some with `tandem numbers add` or a tables file", number_row)
}

/// Formats a DID's failover destinations, each with its condition if it has one, and its diversion.
fn number_row(number: api::Number) -> Value {
    let api::Number { on_busy, on_no_answer, on_unreachable, on_failure, .. } = number;
    let targets =
        [("busy: ", on_busy), ("no answer: ", on_no_answer), ("unreachable: ", on_unreachable), ("", on_failure)];
    let targets: Vec<String> = targets.into_iter().filter_map(|(why, to)| Some(format!("{why}{}", to?))).collect();
    let until = number.until.map(|until| format!(" until {until}")).unwrap_or_default();
    let status = number.status.map(|status| status.replace('_', " ") + &until);
    let state = status.or(number.diverted_to.map(|to| format!("DIVERTED to {to}"))).or(number.state);
    json!({ "state": state, "on_failure": targets.join(", ") })
}

/// `tandem registrations`
///
/// # Errors
/// Fails if the node is unreachable or rejects the request.
pub(crate) fn registrations(client: &Client, page: &PageArguments) -> anyhow::Result<ExitCode> {
    let columns = [
        ("NAME", "name"),
        ("CONTACT", "contact"),
        ("EXPIRES", "expires_seconds"),
        ("VIA", "transport"),
        ("SOURCE", "source"),
        ("AGE", "age_seconds"),
        ("AGENT", "user_agent"),
    ];
    list(client, &page.path("registrations"), &columns, "nothing is registered", as_is)
}

/// `tandem registrations delete`
///
/// # Errors
/// The node cannot be reached, or the name is not registered.
pub(crate) fn unregister(client: &Client, name: &str) -> anyhow::Result<ExitCode> {
    client.delete(&format!("registrations/{}", escape(name)))?;
    print_line(&if client.json {
        json!({ "deleted": name }).to_string()
    } else {
        format!("{name} is no longer registered")
    });
    Ok(ExitCode::SUCCESS)
}

/// `tandem nodes`
///
/// # Errors
/// Fails if the node is unreachable or rejects the request.
pub(crate) fn nodes(client: &Client) -> anyhow::Result<ExitCode> {
    let columns = [
        ("NODE", "name"),
        ("SITE", "site"),
        ("STATE", "state"),
        ("CALLS", "calls"),
        ("AUDIO", "relay_sessions"),
        ("REGS", "registrations"),
        ("REV", "revision"),
        ("LEASE", "lease"),
        ("RTT", "rtt"),
        ("UP FOR", "up_for"),
        ("VERSION", "version"),
    ];
    let now = SystemTime::now().duration_since(UNIX_EPOCH).unwrap_or_default();
    list(client, "nodes", &columns, "no node", |node| node_row(node, now))
}

fn node_row(node: api::Node, now: Duration) -> Value {
    let started = node.started.as_deref().and_then(parse_time);
    json!({
        "lease": node.lease_remaining_ms.map(|ms| format!("{ms} ms")),
        "rtt": node.rtt_ms.map(|ms| format!("{ms:.1} ms")),
        "up_for": started.map(|began| span(now.saturating_sub(Duration::from_millis(began.0)))),
    })
}

/// Formats a duration in its two largest units.
fn span(of: Duration) -> String {
    let seconds = of.as_secs();
    let (minutes, hours, days) = (seconds / 60, seconds / 3600, seconds / 86_400);
    match () {
        () if days > 0 => format!("{days}d {}h", hours % 24),
        () if hours > 0 => format!("{hours}h {}m", minutes % 60),
        () if minutes > 0 => format!("{minutes}m {}s", seconds % 60),
        () => format!("{seconds}s"),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn trunk_listing_shows_usage_and_sites_that_disagree_on_a_gateway() {
        let site = |site: &str, state: &str, why: Option<&str>| api::GatewaySite {
            site: site.into(),
            state: state.into(),
            why: why.map(str::to_owned),
        };
        let (silent, busy) = (Some("does not answer"), Some("answers 503"));
        let share = |node: &str, used, registered| api::Share {
            node: node.into(),
            channels_used: used,
            registered,
            ..api::Share::default()
        };
        let trunk = api::Trunk {
            nodes: vec![share("fra-1", 3, Some(true)), share("lon-1", 0, Some(false))],
            gateways: vec![
                api::Gateway {
                    unconfirmed: false,
                    address: "g".into(),
                    state: "up".into(),
                    sites: vec![site("fra", "up", busy), site("lon", "down", silent)],
                },
                api::Gateway {
                    unconfirmed: false,
                    address: "h".into(),
                    state: "down".into(),
                    sites: vec![site("fra", "down", busy), site("lon", "down", busy)],
                },
            ],
            registered: Some(true),
            ..api::Trunk::default()
        };
        let shown = |trunk: &api::Trunk| trunk_row(trunk.clone());
        let row = shown(&trunk);
        let gateways =
            json!(["g up (last attempt: answers 503, down from lon: does not answer)", "h down (answers 503)"]);
        assert_eq!((&row["nodes"], &row["gateways"]), (&json!("fra-1 3"), &gateways));
        assert_eq!(row["registered"], "yes", "one node registers for all");
        let refused = api::Share { why: Some("registration refused: 403".into()), ..share("fra-1", 0, Some(false)) };
        let row = shown(&api::Trunk { nodes: vec![refused], registered: Some(false), ..trunk });
        assert_eq!(row["registered"], "no (registration refused: 403)");
    }

    #[test]
    fn omissions_are_noted_below_a_listing() {
        assert!(below(&json!({ "calls": [], "more": false, "missing": [] })).is_empty());
        let missing = json!([{ "node": "lon-1", "site": "lon", "why": "down" }]);
        let message = below(&json!({ "more": true, "missing": missing }));
        assert_eq!(message[0], "no answer from lon-1 (down): its data is not shown");
        assert!(message[1].contains("--limit"), "{message:?}");
    }

    #[test]
    fn a_number_shows_where_its_calls_go_for_each_reason() {
        let shown = |fields: Value| {
            number_row(parse(&with_cells(json!({ "number": "+4420", "to": "" }), fields)).unwrap())["on_failure"]
                .as_str()
                .map(str::to_owned)
        };
        let number = json!({ "on_busy": "user:bob", "on_no_answer": "user:joe", "on_failure": "trunk:pbx" });
        assert_eq!(shown(number).as_deref(), Some("busy: user:bob, no answer: user:joe, trunk:pbx"));
        assert_eq!(shown(json!({})).as_deref(), Some(""));
    }

    #[test]
    fn a_node_that_does_not_answer_has_dashes_and_one_that_does_its_time() {
        let member = json!({ "name": "lon-1", "site": "lon", "state": "up" });
        let silent = node_row(parse(&member).unwrap(), Duration::ZERO);
        assert!(silent["lease"].is_null() && silent["up_for"].is_null());
        let live = json!({ "started": "1970-01-01T00:00:10.000Z", "lease_remaining_ms": 987, "rtt_ms": 0.42 });
        let node = node_row(parse(&with_cells(member, live)).unwrap(), Duration::from_secs(10 + 3723));
        assert_eq!(
            (&node["lease"], &node["rtt"], &node["up_for"]),
            (&json!("987 ms"), &json!("0.4 ms"), &json!("1h 2m"))
        );
        assert_eq!(span(Duration::from_secs(90_000)), "1d 1h");
        assert_eq!((span(Duration::from_secs(61)), span(Duration::from_secs(9))), ("1m 1s".into(), "9s".into()));
    }
}
