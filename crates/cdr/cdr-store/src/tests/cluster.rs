//! Several nodes' histories, connected in memory.

use super::{START_MS, after_hours, everything, rows};
use crate::{ClusterAccess, ClusterMember, CsvFiles, History, MemoryStore, Options, RetentionCutoffs};
use cdr::{Cdr, Column, Sink, Store};
use parking_lot::Mutex;
use primitives::clock::Wall;
use proto::{AccessHistoryReply, AccessHistoryRequest};
use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;
use tempfile::TempDir;

#[derive(Clone, Default)]
struct Network {
    nodes: Arc<Mutex<BTreeMap<u64, (ClusterMember, History)>>>,
    last_resolution: Arc<Mutex<Option<Wall>>>,
}

struct View(u64, Network, Option<u32>);

impl ClusterAccess for View {
    fn me(&self) -> u64 {
        self.0
    }

    fn members(&self) -> Vec<ClusterMember> {
        self.1.nodes.lock().values().map(|(member, _)| member.clone()).collect()
    }

    fn now(&self) -> Wall {
        after_hours(100)
    }

    fn expiry(&self) -> RetentionCutoffs {
        let rows = Wall(self.2.map_or(0, |days| self.now().0 - u64::from(days) * primitives::clock::DAY_MS));
        RetentionCutoffs { rows, numbers: Wall(0), is_agreed: true }
    }

    fn last_resolution(&self) -> Option<Wall> {
        *self.1.last_resolution.lock()
    }

    fn ask(&self, node: u64, request: AccessHistoryRequest, _: Duration) -> Result<AccessHistoryReply, String> {
        let (member, history) = self.1.nodes.lock()[&node].clone();
        assert!(member.has_history && !member.is_down);
        Ok(history.answer(request))
    }

    /// Node 4 is of an older release.
    fn is_legacy(&self, node: u64) -> bool {
        self.0 == 4 || node == 4
    }

    fn ask_legacy(&self, node: u64, request: String, _: Duration) -> Result<String, String> {
        let (member, history) = self.1.nodes.lock()[&node].clone();
        assert!(member.has_history && !member.is_down);
        let reply = history.answer_legacy(&request);
        assert!(request.len().max(reply.len()) < 600_000);
        Ok(reply)
    }
}

struct Lab {
    folder: TempDir,
    network: Network,
    keep_days: Option<u32>,
}

impl Lab {
    fn new(sites: &[&str], keep_days: Option<u32>) -> Self {
        let lab = Self { folder: tempfile::tempdir().unwrap(), network: Network::default(), keep_days };
        (1..).zip(sites).for_each(|(id, site)| lab.join(id, site, true));
        lab
    }

    fn join(&self, id: u64, site: &str, is_on: bool) {
        self.join_with_store(id, site, is_on, None);
    }

    fn join_with_store(&self, id: u64, site: &str, is_on: bool, memory: Option<MemoryStore>) {
        let folder = self.folder.path().join(id.to_string());
        let options = Options { folder, memory, is_on };
        let member = ClusterMember { id, site: site.to_owned(), has_history: true, is_down: false };
        self.network
            .nodes
            .lock()
            .insert(id, (member, History::new(options, Box::new(View(id, self.network.clone(), self.keep_days)))));
    }

    fn node(&self, id: u64) -> History {
        self.network.nodes.lock()[&id].1.clone()
    }

    fn change(&self, id: u64, change: impl FnOnce(&mut ClusterMember)) {
        change(&mut self.network.nodes.lock().get_mut(&id).unwrap().0);
    }

    /// Runs the background work of all running nodes, whose logs are delivered up to this hour.
    fn settle(&self, hour: u64) {
        let nodes: Vec<_> = self.network.nodes.lock().values().cloned().collect();
        let files = CsvFiles {
            node: "fra-1".to_owned(),
            merge: Box::new(|rows| panic!("an archive is charged: {rows:?}")),
            folder: self.folder.path().to_owned(),
            escape: |text| text.replace('=', "%3D").into(),
        };
        for _ in 0..3 {
            for (_, node) in nodes.iter().filter(|(it, node)| it.has_history && !it.is_down && node.is_on()) {
                node.load(&files).unwrap();
                node.synchronise(Some(after_hours(hour))).unwrap();
                node.retain().unwrap();
            }
        }
    }

    /// How many rows each node has in its own database.
    fn stored(&self) -> Vec<u64> {
        let nodes: Vec<_> = self.network.nodes.lock().values().cloned().collect();
        let count = |node: &History| {
            let status: serde_json::Value = serde_json::from_str(&node.answer_legacy("\"status\"")).unwrap();
            status["status"]["days"].as_array().into_iter().flatten().map(|day| day["rows"].as_u64().unwrap()).sum()
        };
        nodes.iter().map(|(_, node)| count(node)).collect()
    }

    fn found(&self, id: u64) -> Vec<Cdr> {
        self.node(id).search(&everything()).unwrap().rows
    }
}

impl Drop for Lab {
    fn drop(&mut self) {
        self.network.nodes.lock().clear();
    }
}

#[test]
fn history_survives_the_loss_of_one_holder_after_the_other() {
    let (lab, rows) = (Lab::new(&["fra", "fra", "ams", "lon"], None), rows(1_500, 30));
    lab.node(2).write(&rows).unwrap();
    lab.node(4).write(&rows[..9]).unwrap();
    lab.settle(30);
    assert_eq!(lab.stored(), [1_500, 0, 1_500, 0], "the holders are in different sites");
    let expected = lab.found(1);
    assert_eq!(expected.len(), 1_500);
    for (lost, stored) in [(1, &[1_500, 1_500, 0][..]), (3, &[1_500, 1_500])] {
        lab.change(lost, |member| member.is_down = true);
        assert!(lab.found(2) == expected, "while the node is down");
        lab.network.nodes.lock().remove(&lost);
        assert!(lab.found(2) == expected && lab.found(4) == expected, "before its successor has caught up");
        lab.settle(30);
        assert_eq!(lab.stored(), stored);
    }
}

#[test]
fn rows_of_a_reverted_holder_that_worked_alone_are_copied_after_the_resolution() {
    let lab = Lab::new(&["fra", "lon"], None);
    let rows = rows(45, 1);
    let store = MemoryStore::default();
    lab.join_with_store(1, "fra", true, Some(store.clone()));
    lab.node(1).write(&rows[..10]).unwrap();
    lab.settle(2);
    let image = store.image();
    lab.node(1).write(&rows[10..20]).unwrap();
    lab.settle(2);

    lab.change(2, |member| member.is_down = true);
    lab.join_with_store(1, "fra", true, Some(image));
    lab.node(1).write(&rows[20..30]).unwrap();
    lab.node(1).write(&rows[30..]).unwrap();
    lab.change(2, |member| member.is_down = false);
    lab.settle(2);
    assert_eq!(lab.stored(), [45, 35], "ten new rows are at positions that count as copied");
    *lab.network.last_resolution.lock() = Some(after_hours(3));
    lab.settle(3);
    assert_eq!(lab.stored(), [45, 45]);
}

#[test]
fn another_node_stands_in_for_a_holder_that_is_down() {
    let (lab, rows) = (Lab::new(&["fra", "ams", "lon"], None), rows(20, 30));
    lab.settle(1);
    lab.change(1, |member| member.is_down = true);
    lab.node(2).write(&rows).unwrap();
    lab.node(3).erase(rows[0].get(Column::CallerIn)).unwrap();
    lab.settle(30);
    assert_eq!((lab.stored(), lab.node(3).complete_until()), (vec![0, 20, 20], Ok(after_hours(1))));
    lab.change(1, |member| member.is_down = false);
    lab.settle(30);
    assert_eq!((lab.stored(), lab.node(3).complete_until()), (vec![20, 20, 0], Ok(after_hours(30))));
    assert_eq!(lab.found(1).iter().filter(|row| row.get(Column::CallerIn) == "erased").count(), 1);
}

#[test]
fn erasure_reaches_a_holder_that_was_down() {
    let (lab, rows) = (Lab::new(&["fra", "ams"], None), rows(5, 1));
    lab.node(1).write(&rows).unwrap();
    lab.change(1, |member| member.is_down = true);
    lab.node(2).erase(rows[0].get(Column::CallerIn)).unwrap();
    lab.change(1, |member| member.is_down = false);
    lab.settle(1);
    assert!(lab.found(1) == lab.found(2) && !lab.found(1).contains(&rows[0]));
}

#[test]
fn starting_node_waits_for_erasures_even_with_its_history_switched_off() {
    let (lab, rows) = (Lab::new(&["fra"], None), rows(1, 1));
    lab.node(1).erase(rows[0].get(Column::CallerIn)).unwrap();
    lab.join(2, "ams", false);
    let (node, job) = (lab.node(2), lab.node(2).erasure_job());
    assert_eq!(node.redaction().erased(&rows[0]), None);
    let first_round = std::thread::spawn(job);
    assert_eq!(node.current_redaction().erased(&rows[0]).unwrap().get(Column::CallerIn), "erased");
    first_round.join().unwrap();
}

#[test]
fn an_empty_new_holder_does_not_answer_in_place_of_the_other() {
    let lab = Lab::new(&["fra"], None);
    lab.node(1).write(&rows(5, 1)).unwrap();
    lab.join(2, "ams", true);
    lab.change(1, |member| member.is_down = true);
    lab.settle(1);
    assert!(matches!(lab.node(2).search(&everything()), Err(cdr::Error::Unavailable(_))));
}

#[test]
fn a_search_right_after_the_start_waits_for_the_first_round() {
    let (lab, rows) = (Lab::new(&["fra"], None), rows(1, 1));
    lab.node(1).write(&rows).unwrap();
    let files = CsvFiles {
        node: "fra-1".to_owned(),
        merge: Box::new(|rows| panic!("an archive is charged: {rows:?}")),
        folder: lab.folder.path().to_owned(),
        escape: |text| text.into(),
    };
    let slow_feed = || {
        std::thread::sleep(Duration::from_millis(200));
        None
    };
    let jobs = lab.node(1).jobs(files, slow_feed);
    let first_round = std::thread::spawn(move || jobs.map(|(_, mut job)| job()));
    assert_eq!(lab.found(1), rows);
    first_round.join().unwrap();
}

#[test]
fn history_moves_to_upgraded_nodes_and_avoids_those_that_switch_it_off() {
    let lab = Lab::new(&["fra", "ams", "lon"], None);
    lab.join(2, "ams", false);
    lab.join(4, "par", true);
    lab.change(1, |member| member.has_history = false);
    lab.node(4).write(&rows(10, 1)).unwrap();
    lab.settle(1);
    assert_eq!((lab.stored(), lab.node(3).complete_until()), (vec![0, 0, 10, 10], Ok(Wall(0))));
    lab.change(1, |member| member.has_history = true);
    lab.settle(2);
    assert_eq!((lab.stored(), lab.node(4).complete_until()), (vec![10, 0, 10, 0], Ok(after_hours(2))));
}

#[test]
fn csv_files_of_earlier_releases_are_loaded_once_and_old_days_expire() {
    let lab = Lab::new(&["fra"], Some(3));
    let write = |name: &str, text: &str| std::fs::write(lab.folder.path().join(name), text).unwrap();
    write("a.csv", "id,caller_in,ended\nold,1,2026-03-01T23:59:59.999Z\nkept,=1,2026-03-02T00:00:00.000Z\ncut\n");
    write("b.part", "id,ended\nunfinished,2026-03-03T00:00:00.000Z\n");
    lab.settle(1);
    write("fra-1-29990101T000000Z-1.csv", "id,ended\nnew,2026-03-03T00:00:00.000Z\n");
    lab.network.nodes.lock().clear();
    lab.join(1, "fra", true);
    lab.settle(1);
    let found = lab.found(1);
    assert_eq!((found.len(), found[0].id(), found[0].get(Column::CallerIn)), (1, "kept", "%3D1"));
    assert_eq!(lab.node(1).write(&[Cdr::default(), super::row(1, START_MS)]).unwrap().len(), 1);

    lab.network.nodes.lock().clear();
    let mut lab = lab;
    lab.keep_days = Some(2);
    lab.join(1, "fra", true);
    lab.settle(1);
    assert_eq!(lab.stored(), [0]);
}

#[test]
fn every_node_redacts_other_copies_of_erased_masked_and_expired_rows() {
    let (lab, rows) = (Lab::new(&["fra", "ams", "lon"], None), rows(5, 1));
    let number = rows[0].get(Column::CallerIn);
    assert_eq!(lab.node(3).redaction().apply(&rows[0]), None);
    lab.node(1).erase(number).unwrap();
    let redaction = lab.node(3).redaction();
    assert_eq!(redaction.apply(&rows[0]).unwrap().get(Column::CallerIn), "erased");
    let header = format!("From: <sip:{number}@pbx.example>");
    assert!(redaction.is_mentioned(&header, Wall(0)) && !redaction.is_mentioned(&header, Wall(u64::MAX)));
    let masking = crate::RedactionRules { first_unmasked_day: u64::MAX, ..Default::default() };
    assert_eq!(masking.apply(&rows[0]), Some(rows[0].masked()));
    let expired = crate::RedactionRules { first_day: u64::MAX, ..masking }.apply(&rows[0]).unwrap();
    assert_eq!([Column::CallerIn, Column::CalledIn].map(|column| expired.get(column)), ["erased"; 2]);
}

#[test]
fn rows_count_as_copied_only_when_the_new_holder_has_them() {
    let lab = Lab::new(&["fra", "ams", "lon"], None);
    lab.node(1).write(&rows(20, 30)).unwrap();
    lab.settle(30);
    let extent = lab.node(2).extent().unwrap();
    let copied = |id| crate::NodeRowCounts::copied(lab.node(id).answer(extent.request()));
    assert_eq!((extent.rows(), copied(1), copied(3)), (20, Some(20), Some(0)));
    lab.network.nodes.lock().remove(&1);
    lab.settle(30);
    assert_eq!((copied(3), lab.node(3).first_loss(Wall(0)..after_hours(100))), (Some(20), None));
}

#[test]
fn loss_of_both_holders_is_reported_until_the_rows_are_restored() {
    let (lab, rows) = (Lab::new(&["fra", "ams", "lon"], None), rows(20, 30));
    lab.node(1).write(&rows).unwrap();
    lab.settle(30);
    lab.network.nodes.lock().retain(|id, _| *id == 3);
    [(5, "fra"), (6, "ams")].into_iter().for_each(|(id, site)| lab.join(id, site, true));
    lab.settle(31);
    let losses = |since| [3, 5, 6].map(|id| lab.node(id).first_loss(after_hours(since)..after_hours(100)));
    assert_eq!((losses(1), losses(72)), ([Some(after_hours(1)); 3], [None; 3]));
    lab.node(6).write(&rows).unwrap();
    lab.settle(32);
    assert_eq!(losses(1), [None; 3]);
}

#[test]
fn later_calls_do_not_hide_a_loss_from_the_current_day() {
    let lab = Lab::new(&["fra", "ams", "lon"], None);
    let calls =
        |ids: std::ops::Range<u64>, hour| Vec::from_iter(ids.map(|id| super::row(id, after_hours(hour).0 + id)));
    let today = after_hours(97)..after_hours(100);
    lab.node(1).write(&calls(0..5, 97)).unwrap();
    lab.settle(98);
    [1, 2].into_iter().for_each(|id| lab.change(id, |member| member.is_down = true));
    lab.node(3).write(&calls(5..50, 99)).unwrap();
    lab.settle(100);
    assert_eq!(lab.node(3).first_loss(today.clone()), None, "the holders may return");
    // The survivor restarts too.
    lab.network.nodes.lock().clear();
    [(3, "lon"), (5, "fra"), (6, "ams")].into_iter().for_each(|(id, site)| lab.join(id, site, true));
    lab.settle(100);
    let losses = || [3, 5, 6].map(|id| lab.node(id).first_loss(today.clone()));
    assert_eq!(losses(), [Some(today.start); 3]);
    for (restored, loss) in [(4, Some(today.start)), (5, None)] {
        lab.node(6).write(&calls(0..restored, 97)).unwrap();
        lab.settle(100);
        assert_eq!(losses(), [loss; 3]);
    }
}
