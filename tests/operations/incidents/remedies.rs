//! The commands that the runbooks name as cures. Each must take effect on real calls.

use super::tables::{self, MOVED_DID};
use super::{CALLED, Night, WAIT_TIMEOUT, wait_for};
use crate::prometheus::Prometheus;
use serde_json::Value;
use std::time::{Duration, Instant};
use tests::Agent;
use tests::cluster::row;

impl Night<'_> {
    /// Runs a command once, and then waits for its effect.
    #[track_caller]
    fn cure(&self, command: &str, effect: &str, check: impl FnOnce()) -> (String, Duration) {
        let (since, node) = (Instant::now(), &self.cluster.members()[0]);
        let (status, output) = node.cli(&command.split(' ').collect::<Vec<_>>());
        assert_eq!(status, Some(0), "tandem {command}: {output}");
        self.cluster.wait_revision(node.revision(), WAIT_TIMEOUT);
        check();
        (format!("`tandem {command}`: {effect}"), since.elapsed())
    }

    fn stolen_account(&self) -> Value {
        row(&self.cluster.members()[0].json(&["accounts"]), "stolen").expect("the account is listed").clone()
    }

    pub(super) fn stop_the_thief(&self, thief: &Agent) {
        self.findings.row("the stolen account's calls are still up", || {
            let (since, account) = (Instant::now(), self.stolen_account());
            let cost: f64 = account["running_cost"].as_str().and_then(|cost| cost.parse().ok()).expect("a cost");
            assert!(cost > 100.0 && thief.talking() == 11, "{} calls: {account}", thief.talking());
            (format!("`tandem accounts`: running cost {cost:.0}"), since.elapsed())
        });
        self.findings.row("the stolen account is stopped", || {
            self.cure("accounts suspend stolen --hangup", "11 calls end, and new ones get 403", || {
                assert!(thief.talks(0, WAIT_TIMEOUT), "{} calls are still up", thief.talking());
                for node in self.cluster.sip() {
                    assert_eq!(thief.dial(&node, CALLED, WAIT_TIMEOUT), Err(403));
                }
            })
        });
        self.findings.row("a short file is applied to that account", || {
            let short = tables::account("stolen", "daily_spend_limit = \"0\"");
            let report = self.apply_with_loss(&short, "account stolen: its calls are no longer priced");
            // A file does not undo an operator's suspension. The missing rates would cause a 403 too.
            assert_eq!(self.stolen_account()["suspended"], true);
            for node in self.cluster.sip() {
                assert_eq!(thief.dial(&node, CALLED, WAIT_TIMEOUT), Err(403));
            }
            report
        });
    }

    /// Ends calls to a prefix, diverts a customer and takes a carrier out, in this order because all use that carrier.
    pub(super) fn handle_calls(&self, phones: &Agent) {
        let (caller, nodes) = (self.agent("quiet"), self.cluster.sip());
        let dial_everywhere =
            |number| nodes.iter().map(|node| caller.dial(node, number, WAIT_TIMEOUT).err()).collect::<Vec<_>>();
        self.findings.row("calls to a prefix are ended", || {
            assert_eq!([CALLED, "+442079469999"].map(dial_everywhere), [[None; 3]; 2]);
            self.cure("calls hangup --prefix 4477", "its calls end, and others continue", || {
                assert!(caller.talks(3, WAIT_TIMEOUT), "{} calls are up", caller.talking());
            })
        });
        self.findings.row("a customer is diverted", || {
            assert_eq!(dial_everywhere(MOVED_DID), [None; 3]);
            assert!(phones.talks(3, WAIT_TIMEOUT) && caller.hang_up_all(WAIT_TIMEOUT) && phones.talks(0, WAIT_TIMEOUT));
            self.cure("accounts divert moved +447700900999", "a carrier answers instead of the phone", || {
                assert_eq!((dial_everywhere(MOVED_DID), phones.talking()), (vec![None; 3], 0));
            })
        });
        self.findings.row("a carrier is taken out", || {
            self.cure("trunks disable main --for 2h", "it gets no new call", || {
                assert_eq!(dial_everywhere(CALLED), [Some(503); 3]);
            })
        });
        self.findings.check("the remaining calls end", || assert!(caller.hang_up_all(WAIT_TIMEOUT)));
    }

    pub(super) fn leave_drained(&self, prometheus: &Prometheus<'_>) {
        self.findings.row("a node is left drained", || {
            let pending = || !prometheus.seen(r#"ALERTS{alertname="NodeLeftDrained",node="ams-1"}"#).is_empty();
            self.cure("cluster drain ams-1 --timeout 30", "NodeLeftDrained is pending, to fire an hour later", || {
                wait_for("the pending alert", WAIT_TIMEOUT * 2, pending);
            })
        });
    }
}
