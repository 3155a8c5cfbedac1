//! Collects the cluster's findings: what each node finds by itself, how the nodes differ, and the state of trunks,
//! customers and calls.

mod costs;
mod links;
pub(super) mod monitor;

use super::Control;
use super::local::{LocalResponder, blocking};
use super::node_query::{NodeQuery, NodeReply};
use crate::findings::{self, FindingStarts};
use crate::node::machine::Diagnosis;
use crate::plane::ControlPlane as _;
use crate::reports::degradation::CallQualitySurvey;
use api::Finding;
use api::Severity::{Critical, Notice, Warning};
use primitives::clock::Wall;
use schema::resource::Audience;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;
use transcoder::Codec;

/// The clock offset that is reported, as in the alert rules.
const MAX_CLOCK_OFFSET_MS: u64 = 1_000;
/// How long a failed emergency call is reported, in milliseconds.
const FAILED_EMERGENCY_CALL_LOOKBACK_MS: u64 = 3_600_000;
/// How long the findings wait for the CDR history, before they use its last reading.
const CDR_CHECK_TIMEOUT: Duration = Duration::from_secs(4);
/// The interval at which the reporting node reads a week of costs, in milliseconds.
const COST_CHECK_INTERVAL_MS: u64 = 300_000;
/// The codecs that need libraries, with Debian's packages.
const CODEC_LIBRARIES: [(&str, &str); 4] = [
    ("opus", "libopus0"),
    ("G729", "libbcg729-0"),
    ("AMR", "libopencore-amrnb0"),
    ("AMR-WB", "libopencore-amrwb0 and libvo-amrwbenc0"),
];

/// Why the findings are collected.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum FindingsPurpose {
    /// An operator or a program asks for them.
    Request,
    /// This node reports them for the cluster. Slow checks may then reuse their last result.
    Report,
}

impl Control {
    pub(super) async fn findings(&self, purpose: FindingsPurpose) -> api::Findings {
        let is_report = purpose == FindingsPurpose::Report;
        let open = if is_report { self.local.open_findings() } else { FindingStarts::new() };
        let query = NodeQuery::Diagnose { is_report, open };
        let (cluster, own, heard, of_traffic) = tokio::join!(
            self.seen(),
            self.local.diagnose(),
            self.peers.ask(&query, read_diagnosis),
            self.check_traffic(purpose)
        );
        let replicated = self.parts.cluster.replicated_state();
        let named = |(id, diagnosis)| Some((replicated.member(id)?.name.to_string(), diagnosis));
        let mut nodes: BTreeMap<String, Diagnosis> = heard.replies.into_iter().filter_map(named).collect();
        nodes.insert(self.local.name.clone(), own);
        // An older release cannot be asked.
        for member in replicated.members().values() {
            let facts = &mut nodes.entry(member.name.to_string()).or_default().facts;
            facts.insert("protocol version".to_owned(), member.protocol.to_string());
        }
        let peers = self.parts.cluster.mesh().map(mesh::Handle::peers).unwrap_or_default();
        let offsets =
            peers.iter().filter(|peer| peer.is_heard()).filter_map(|peer| Some((peer.clock_ms?, &*peer.name)));

        let mut findings = findings::cluster::check_cluster(&cluster, &heard.missing);
        findings.extend(of_traffic);
        findings.extend(wrong_clocks(offsets.chain([(0, &*self.local.name)]).collect()));
        let voters = self.parts.tables.voters();
        let votes: Vec<_> = replicated.members().values().map(|it| (&*it.site, voters.contains(&it.id))).collect();
        findings.extend(fragile_quorum(&votes));
        findings.extend(differences(&nodes));
        findings.extend(self.essential_calls.findings(&self.parts.tables).await);
        // The author of a change is warned, but a customer or a program may have made it.
        let view = self.parts.tables.view();
        findings.extend(wholesale(&view, self.cdr_store().is_some()));
        for (name, why) in blocking(move || view.tables().failing_schedules()).await {
            let what = format!("schedule {name} would fail: {why}");
            findings.push(Warning.finding("schedules", what, "change or cancel the schedule"));
        }
        for warning in self.storage_warnings() {
            let alert = if warning.check == "backup" { "BackupOverdue" } else { "StorageUnconfirmed" };
            findings.push(Warning.finding(warning.check, warning.what, warning.fix).with_alert(alert));
        }
        let mut starts = FindingStarts::new();
        for (name, diagnosis) in nodes {
            findings.extend(diagnosis.findings.into_iter().map(|finding| finding.on(&name)));
            merge_starts(&mut starts, diagnosis.open);
        }
        findings::complete_findings(&mut findings, &starts, &api::show_time(supervise::now().wall));
        api::Findings { findings }
    }

    /// Adds the findings that other nodes have reported as open, so that this node closes them when they end.
    async fn adopt_open_findings(&self) {
        let query = NodeQuery::Diagnose { is_report: false, open: FindingStarts::new() };
        let heard = self.peers.ask(&query, read_diagnosis).await;
        let mut starts = self.local.finding_starts.lock();
        for (_, diagnosis) in heard.replies {
            merge_starts(&mut starts, diagnosis.open);
        }
    }

    /// Sends the open findings to the other nodes, one of which continues if this one fails.
    async fn share_open_findings(&self) {
        let query = NodeQuery::Diagnose { is_report: true, open: self.local.open_findings() };
        self.peers.ask(&query, read_diagnosis).await;
    }

    /// The findings about fraud, trunks, call quality and customers.
    async fn check_traffic(&self, purpose: FindingsPurpose) -> Vec<Finding> {
        let (trunks, rejections, of_cdrs) =
            tokio::join!(self.trunks(), self.rejected_sources(), self.check_cdrs(purpose));
        let parts = Arc::clone(&self.parts);
        blocking(move || {
            let (view, now) = (parts.tables.view(), supervise::now().wall);
            let incidents = crate::billing::incidents::list(&parts.tables, &api::IncidentFilter::default()).incidents;
            let mut all: Vec<Finding> = incidents.iter().map(findings::customers::check_incident).collect();
            for trunk in trunks.iter().flat_map(|listing| &listing.trunks) {
                all.extend(findings::trunks::check_trunk(&view, trunk, now));
            }
            all.extend(of_cdrs);
            all.extend(findings::trunks::check_demotions(&view, &parts.trunks.quality, now));
            let accounts = crate::billing::accounts::all(view.tables(), &parts.tables.ledger(), now, |_| true);
            for account in &accounts {
                all.extend(findings::customers::check_account(&view, account));
            }
            all.extend(findings::customers::check_rejections(&rejections.rejections, now));
            all
        })
        .await
    }

    /// The findings that need the CDR history.
    async fn check_cdrs(&self, purpose: FindingsPurpose) -> Vec<Finding> {
        let is_witness =
            self.parts.cluster.replicated_state().member(self.parts.cluster.own_node_id()).is_some_and(|me| me.witness);
        let Some(store) = self.cdr_store().filter(|_| !is_witness) else { return Vec::new() };
        let (view, readings) = (self.parts.tables.view(), Arc::clone(&self.cdr_readings));
        let check = move || {
            // A reading that waits for a failed node must not queue further ones.
            let mut readings = readings.try_lock()?;
            let _low = raft_store::LowThreadPriorityGuard::begin();
            readings.refresh(&*store, &view, purpose);
            Some(readings.findings.clone())
        };
        let fresh = tokio::time::timeout(CDR_CHECK_TIMEOUT, supervise::on_own_thread("findings", check)).await;
        let mut last = self.last_cdr_findings.lock();
        if let Ok(Some(Some(findings))) = fresh {
            *last = findings;
        } else if let Some(readings) = self.cdr_readings.try_lock() {
            last.clone_from(&readings.findings);
        }
        last.clone()
    }
}

/// What was last read from the CDR history. A failure to read it closes no finding.
#[derive(Default)]
pub(super) struct CdrReadings {
    survey: Option<CallQualitySurvey>,
    /// The findings about missing costs, with the time of their check.
    costs: Option<(Wall, Vec<Finding>)>,
    findings: Vec<Finding>,
}

impl CdrReadings {
    /// Blocks.
    fn refresh(&mut self, store: &dyn cdr::Store, view: &routing::View, purpose: FindingsPurpose) {
        let now = supervise::now().wall;
        let failure = match CallQualitySurvey::take(store, now, self.survey.as_ref()) {
            Ok(survey) => {
                self.survey = Some(survey);
                None
            }
            Err(error) => {
                let what = "the CDR history cannot be read, so failing destinations are not detected";
                let fix = "check the nodes, or the database of `search_sink`";
                Some(Warning.finding("history", what, fix).with_evidence(error.to_string()))
            }
        };
        let is_recent = self.costs.as_ref().is_some_and(|(at, _)| now.0.abs_diff(at.0) < COST_CHECK_INTERVAL_MS);
        if failure.is_none() && (purpose == FindingsPurpose::Request || !is_recent) {
            self.costs = Some((now, costs::check_costs(store, view, now)));
        }
        self.findings =
            self.survey.iter().flat_map(|survey| findings::quality::check_quality(view, survey, now)).collect();
        self.findings.extend(self.costs.iter().flat_map(|(_, findings)| findings.clone()).chain(failure));
    }
}

fn read_diagnosis(reply: NodeReply) -> Option<Diagnosis> {
    if let NodeReply::Diagnosis(diagnosis) = reply { Some(diagnosis) } else { None }
}

/// Adds `others` to `starts`. Of two start times of one finding, the earlier counts.
fn merge_starts(starts: &mut FindingStarts, others: FindingStarts) {
    for (id, since) in others {
        if starts.get(&id).is_none_or(|known| since < *known) {
            starts.insert(id, since);
        }
    }
}

impl LocalResponder {
    fn open_findings(&self) -> FindingStarts {
        self.finding_starts.lock().clone()
    }

    pub(super) async fn answer_diagnose(&self, is_report: bool, open: FindingStarts) -> NodeReply {
        if is_report {
            *self.finding_starts.lock() = open;
        }
        NodeReply::Diagnosis(self.diagnose().await)
    }

    pub(super) async fn diagnose(&self) -> Diagnosis {
        let unclosed_period = self.unclosed_period.lock().clone();
        let open = self.open_findings();
        let (machine, parts) = (Arc::clone(&self.machine), Arc::clone(&self.parts));
        blocking(move || {
            let mut diagnosis = machine.diagnose(supervise::now().wall);
            diagnosis.open = open;
            diagnosis.findings.extend(unclosed_period.map(|finding| finding.with_alert("MonthNotClosed")));
            if let Some((at, what)) = parts.trunks.emergency_calls.last_failure()
                && supervise::now().wall.0 < at.0 + FAILED_EMERGENCY_CALL_LOOKBACK_MS
            {
                let fix = "contact the caller, and look at the call with `tandem calls show`";
                let finding = Critical.finding("essential calls", format!("{what} at {}", api::show_time(at)), fix);
                diagnosis.findings.push(finding.with_start(api::show_time(at)).with_alert("EmergencyCallFailed"));
            }
            if !parts.cdr.can_store_new_call() {
                let what = "the disk is full, failing or too slow, so the node cannot store CDRs and takes no calls";
                let fix = "free space in `data_dir`, or check its disk; the node returns to service by itself";
                diagnosis.findings.insert(0, Critical.finding("disk", what, fix).with_alert("CdrNotStoring"));
            }
            let (replicated, peers) = (parts.cluster.replicated_state(), parts.cluster.mesh().map(mesh::Handle::peers));
            let detoured = peers.iter().flatten().filter(|peer| peer.via.is_some());
            for member in detoured.filter_map(|peer| replicated.member(peer.id)) {
                let what = format!("the node reaches {} only through a third node", member.name);
                diagnosis.findings.push(Warning.finding("ports", what, format!("allow TCP to {}", member.mesh)));
            }
            if let Some(mesh) = parts.cluster.mesh() {
                for peer in peers.iter().flatten().filter(|peer| peer.is_heard()) {
                    if replicated.member(mesh.me()).is_some_and(|me| *me.site != *peer.site) {
                        diagnosis.findings.extend(links::check_link(&peer.name, peer.rtt, mesh.link_quality(peer.id)));
                    }
                }
            }
            for member in parts.tables.conflicting_members().into_iter().filter_map(|node| replicated.member(node)) {
                let what = format!("{} has another history of tables and balances, so changes are refused", member.name);
                let fix = "compare them with `tandem cluster resolve NODE --dry-run`, and keep one; see docs/operate/backup.md";
                diagnosis.findings.insert(0, Critical.finding("cluster", what, fix));
            }
            if !replicated.member(parts.cluster.own_node_id()).is_some_and(|me| me.witness) {
                diagnosis.findings.extend(missing_codecs(&parts.tables.view()));
                diagnosis.findings.extend(missing_ffmpeg(parts.tables.view().tables()));
                if let Some(settings) = parts.calls.settings() {
                    diagnosis.findings.extend(missing_signing_key(&parts.tables.view(), settings));
                }
            }
            diagnosis
        })
        .await
    }
}

fn missing_signing_key(view: &routing::View, settings: &call::Settings) -> Option<Finding> {
    view.trunks().find_map(|trunk| {
        let key = trunk.stir().sign.as_deref().filter(|key| settings.stir.key(key).is_none())?;
        let what = format!("the node has no signing key `{key}`, so its calls to trunk {} are unsigned", trunk.name);
        Some(Warning.finding("certificates", what, "add the key to [stir] in node.toml, or correct `stir.sign`"))
    })
}

fn missing_ffmpeg(tables: &schema::Tables) -> Option<Finding> {
    let may_upload = |account: &Arc<schema::Account>| {
        Audience::Customer(account.name.clone()).manages(tables, schema::Kind::Announcement)
    };
    let is_used = || !tables.announcements().is_empty() || tables.accounts().values().any(may_upload);
    let what = "the node accepts announcements only as WAV files, not as MP3, M4A, Ogg or FLAC";
    (!audio_file::has_ffmpeg() && is_used()).then(|| Notice.finding("codecs", what, "install ffmpeg"))
}

/// Accounts that look like carriers but have no `kind`, and volume terms that cannot work.
fn wholesale(view: &routing::View, has_history: bool) -> Vec<Finding> {
    /// Few offices have this many channels.
    const LIKELY_CARRIER_MIN_CHANNELS: u32 = 100;
    let carriers = view.trunks().filter_map(|trunk| {
        let account = view.account(trunk.account.as_ref()?).filter(|account| account.kind.is_none())?;
        let sells = trunk.egress.as_ref().is_some_and(|egress| egress.buy_deck.is_some());
        (sells || account.channels.max(trunk.channels) >= LIKELY_CARRIER_MIN_CHANNELS).then_some(&*account.name)
    });
    let carriers = Vec::from_iter(std::collections::BTreeSet::from_iter(carriers));
    let kind = (!carriers.is_empty()).then(|| {
        let what = format!(
            "accounts that look like carriers have no `kind` ({}): {}",
            carriers.len(),
            carriers[..carriers.len().min(5)].join(", ")
        );
        Notice.finding(
            "accounts",
            what,
            "set `kind` to `carrier` for wholesale failover, hidden peers and loop detection, or to `business`",
        )
    });
    let uncounted = crate::routes::volumes::counted_trunks(view).next().filter(|_| !has_history).map(|trunk| {
        let what = format!("the commitment or cap of trunk {} has no effect without the CDR history", trunk.name);
        Warning.finding("accounts", what, "turn the CDR history on")
    });
    kind.into_iter().chain(uncounted).collect()
}

fn missing_codecs(view: &routing::View) -> Vec<Finding> {
    let missing = |(codec, packages): (&str, &str)| {
        let lists = |codecs: &[String]| codecs.iter().any(|listed| listed == codec);
        let trunk = view.trunks().find(|trunk| {
            let is_allowed = trunk.codecs.is_empty() || lists(&trunk.codecs);
            lists(&trunk.licensed_codecs) || codec == "opus" && trunk.transcode && is_allowed
        })?;
        let what = format!("trunk {} uses {codec}, but the node lacks its library and cannot transcode it", trunk.name);
        let fix = format!("install {packages}, and restart the node");
        (!Codec::described(codec, None)?.is_available()).then(|| Warning.finding("codecs", what, fix))
    };
    CODEC_LIBRARIES.into_iter().filter_map(missing).collect()
}

/// Finds a site or node whose failure ends the quorum of the others. Takes each member's site, and whether it votes.
fn fragile_quorum(members: &[(&str, bool)]) -> Option<Finding> {
    let voters: Vec<&str> = members.iter().filter(|(_, votes)| *votes).map(|(site, _)| *site).collect();
    let site = voters.iter().find(|site| 2 * voters.iter().filter(|other| other == site).count() >= voters.len())?;
    let sites = BTreeSet::from_iter(members.iter().map(|(site, _)| site)).len();
    let (failure, fix) = if sites > 2 {
        (
            format!("site {site}"),
            "start the nodes of the other sites; each gets its vote a few seconds after it has the tables",
        )
    } else if sites == 2 {
        (format!("site {site}"), "add a node or a witness at a third site")
    } else if members.len() == 2 {
        ("the leader".to_owned(), "add a third node or a witness")
    } else if members.len() > 2 && voters.len() == 1 {
        ("the leader".to_owned(), "start the other nodes; each gets its vote a few seconds after it has the tables")
    } else {
        return None;
    };
    Some(Warning.finding("quorum", format!("if {failure} fails, the quorum is lost and no call is taken over"), fix))
}

/// Compares each node's offset in milliseconds with the median, so that a node with a wrong clock blames itself.
fn wrong_clocks(mut offsets: Vec<(i64, &str)>) -> Vec<Finding> {
    offsets.sort_unstable();
    let Some(&(median, reference)) = offsets.get(offsets.len() / 2) else { return Vec::new() };
    let finding = |(offset, node): (i64, &str)| {
        let (seconds, side) =
            ((offset.abs_diff(median) + 500) / 1000, if offset > median { "ahead of" } else { "behind" });
        let what = format!("the clock is {seconds} s {side} that of {reference}, so their CDRs' times disagree");
        Warning
            .finding("clock", what, "run NTP on both hosts: `timedatectl set-ntp true`")
            .on(node)
            .with_alert("ClocksDiffer")
    };
    offsets.into_iter().filter(|(offset, _)| offset.abs_diff(median) >= MAX_CLOCK_OFFSET_MS).map(finding).collect()
}

fn differences(nodes: &BTreeMap<String, Diagnosis>) -> Vec<Finding> {
    let mut facts = BTreeMap::<&str, BTreeMap<&str, Vec<&str>>>::new();
    for (node, diagnosis) in nodes {
        for (fact, value) in &diagnosis.facts {
            facts.entry(fact).or_default().entry(value).or_default().push(node);
        }
    }
    let finding = |(fact, values): (&str, BTreeMap<&str, Vec<&str>>)| {
        let groups = Vec::from_iter(values.iter().map(|(value, nodes)| format!("{value} on {}", nodes.join(", "))));
        let fix = match fact.ends_with("version") {
            true => "finish the rolling upgrade",
            false => "make it equal on all nodes, and restart those that change one at a time",
        };
        Warning.finding("differences", format!("the nodes differ in {fact}: {}", groups.join("; ")), fix)
    };
    facts.into_iter().filter(|(_, values)| values.len() > 1).map(finding).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn node_with_the_wrong_clock_blames_itself() {
        let [found] = &wrong_clocks(vec![(7_200_000, "a"), (7_200_900, "b"), (0, "me")])[..] else { panic!("one") };
        assert!(found.node.as_deref() == Some("me") && found.what.contains("7200 s behind that of a"), "{found:?}");
    }

    #[test]
    fn quorum_that_one_failure_ends_is_reported() {
        let what = |members: &[(&str, bool)]| fragile_quorum(members).map(|it| it.what).unwrap_or_default();
        assert!(what(&[("lon", false), ("fra", true)]).starts_with("if site fra fails"));
        assert!(what(&[("lon", true), ("fra", true), ("fra", true)]).starts_with("if site fra fails"));
        assert!(what(&[("fra", true), ("fra", false)]).starts_with("if the leader fails"));
        assert!(what(&[("fra", true), ("fra", false), ("fra", false)]).starts_with("if the leader fails"));
        assert_eq!(what(&[("fra", true), ("lon", true), ("ams", true)]), "");
        assert_eq!([what(&[("fra", true)]), what(&[("fra", true); 3])], ["", ""]);
    }

    #[test]
    fn only_nodes_that_report_a_fact_are_compared() {
        let node = |name: &str, value: Option<&str>| {
            let facts = value.map(|value| ("key".to_owned(), value.to_owned())).into_iter().collect();
            (name.to_owned(), Diagnosis { facts, ..Diagnosis::default() })
        };
        let mut nodes = BTreeMap::from([node("a", Some("1")), node("b", Some("1")), node("witness", None)]);
        assert_eq!(differences(&nodes), []);
        nodes.extend([node("c", Some("2"))]);
        assert_eq!(differences(&nodes)[0].what, "the nodes differ in key: 1 on a, b; 2 on c");
    }
}
