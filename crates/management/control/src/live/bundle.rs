//! `tandem doctor --bundle`: versions, findings, tables, and every node's metrics and log.

mod redaction;

use super::Control;
use super::doctor::FindingsPurpose;
use super::local::{LocalResponder, blocking};
use super::node_query::{MAX_NODE_REPLY_PAGE_BYTES, NodeQuery, NodeReply};
use crate::plane::ControlPlane as _;
use api::{DiagnosticBundle, Problem};
use redaction::Redactor;
use schema::resource::Audience;
use schema::{Kind, Tables};
use serde_json::{Value, json};
use std::collections::BTreeMap;
use std::sync::Weak;

/// The most rows of each table.
const MAX_BUNDLED_ROWS: usize = 2_000;
/// The tables that decide how a call is handled. A new table is left out until its fields are reviewed.
const BUNDLED_TABLES: [Kind; 22] = [
    Kind::Account,
    Kind::Band,
    Kind::Deck,
    Kind::Exchange,
    Kind::Group,
    Kind::Lookup,
    Kind::Mailer,
    Kind::Menu,
    Kind::Number,
    Kind::Plan,
    Kind::Product,
    Kind::Profile,
    Kind::Queue,
    Kind::Route,
    Kind::Screen,
    Kind::Sink,
    Kind::Storage,
    Kind::Stream,
    Kind::Trunk,
    Kind::User,
    Kind::Webhook,
    Kind::Zone,
];

impl Control {
    pub(super) async fn collect_bundle(&self) -> Result<DiagnosticBundle, Problem> {
        let (findings, cluster, nodes, trunks) =
            tokio::join!(self.findings(FindingsPurpose::Request), self.seen(), self.all_nodes(), self.trunks());
        let readings = [
            ("findings.json", json!(findings)),
            ("cluster.json", json!(cluster)),
            ("nodes.json", json!(nodes)),
            ("trunks.json", json!(trunks?)),
        ];
        let (logs, mut missing) = self.collect_diagnostics(false).await;
        let (metrics, without_metrics) = self.collect_diagnostics(true).await;
        missing.extend(without_metrics);
        missing.sort_by(|one, other| one.node.cmp(&other.node));
        missing.dedup_by(|one, other| one.node == other.node);
        let view = self.parts.tables.view();
        let files = blocking(move || {
            let redactor = Redactor::new(rand::random());
            let mut files = BTreeMap::new();
            for (name, reading) in readings {
                files.insert(name.to_owned(), format!("{:#}\n", redactor.redact_json(reading)));
            }
            for kind in BUNDLED_TABLES.into_iter().filter(|kind| view.tables().count(*kind) > 0) {
                let table = redactor.redact_json(list_table(view.tables(), kind));
                files.insert(format!("tables/{}.json", format!("{kind:?}").to_lowercase()), format!("{table:#}\n"));
            }
            for (node, log) in logs {
                files.insert(format!("nodes/{node}/log.txt"), redactor.redact_text(&log));
            }
            for (node, text) in metrics {
                files.insert(format!("nodes/{node}/metrics.txt"), redactor.redact_metrics(&text));
            }
            files
        });
        Ok(DiagnosticBundle { files: files.await, missing })
    }

    /// The log or the metrics of each node by its name, and the nodes that sent none.
    async fn collect_diagnostics(&self, is_metrics: bool) -> (BTreeMap<String, String>, Vec<api::Missing>) {
        let read = |reply| if let NodeReply::Diagnostics { text } = reply { Some(text) } else { None };
        let query = NodeQuery::Diagnostics { is_metrics };
        let (own, others) = tokio::join!(self.local.read_diagnostics(is_metrics), self.peers.ask(&query, read));
        let replicated = self.parts.cluster.replicated_state();
        let mut texts = BTreeMap::from([(self.local.name.clone(), own)]);
        for (id, text) in others.replies {
            texts.extend(replicated.member(id).map(|member| (member.name.to_string(), text)));
        }
        (texts, others.missing)
    }
}

impl LocalResponder {
    pub(super) async fn answer_diagnostics(&self, is_metrics: bool) -> NodeReply {
        NodeReply::Diagnostics { text: self.read_diagnostics(is_metrics).await }
    }

    /// This node's latest log lines, or as many of its metrics as fit in a reply.
    async fn read_diagnostics(&self, is_metrics: bool) -> String {
        let Some(control) = self.control.get().and_then(Weak::upgrade) else { return String::new() };
        blocking(move || match &control.local.machine.diagnostic_sources {
            Some(sources) if is_metrics => shorten_metrics(&sources.render_metrics(control.samples())),
            Some(sources) => sources.recent_log(),
            None => String::new(),
        })
        .await
    }
}

fn list_table(tables: &Tables, kind: Kind) -> Value {
    let rows = tables.list((kind, None), None, (None, None)).take(MAX_BUNDLED_ROWS);
    json!({ "count": tables.count(kind), "rows": Vec::from_iter(rows.map(|row| tables.to_json(&row, &Audience::Provider))) })
}

/// The series of single trunks and accounts come last, because there may be too many.
fn shorten_metrics(metrics: &str) -> String {
    let mut series: Vec<&str> = metrics.lines().filter(|line| !line.is_empty() && !line.starts_with('#')).collect();
    series.sort_by_key(|line| line.contains("trunk=") || line.contains("account="));
    let mut text = String::new();
    for (index, line) in series.iter().enumerate() {
        if text.len() + line.len() > MAX_NODE_REPLY_PAGE_BYTES {
            text += &format!("# {} more series are left out\n", series.len() - index);
            break;
        }
        text += line;
        text.push('\n');
    }
    text
}
