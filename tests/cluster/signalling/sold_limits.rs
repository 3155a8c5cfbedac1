//! The limits of a product hold exactly over three nodes: per direction, DID and line, and with bursting.

use std::time::Duration;

use serde_json::Value;
use tests::agent::CallResults;
use tests::process::wait_until;
use tests::{Agent, Cluster, Lab};

const RESPONSE_TIMEOUT: Duration = Duration::from_secs(10);
/// The calls of one round, spread over the nodes.
const OFFERED_CALLS: usize = 12;
const PBX_DID: &str = "+442071239001";
const LINE_DID: &str = "+442071239002";
const OUTSIDE_NUMBER: &str = "+4930123456";

/// A firm with a PBX and a phone, and the carrier on both sides of it.
struct Firm<'lab> {
    cluster: Cluster<'lab>,
    tables: String,
    carrier: Agent,
    pbx: Agent,
    phone: Agent,
}

impl<'lab> Firm<'lab> {
    fn start(lab: &'lab Lab) -> Self {
        let [carrier, pbx, phone] = [71, 72, 73].map(|host| Agent::bind(lab, host, 5060));
        let [carrier_ip, pbx_ip] = [71, 72].map(|host| lab.host(host));
        let tables = format!(
            "account = [{{ name = 'firm', currency = 'EUR', product = 'sold' }}]
            plan = [{{ name = 'firm', route = [{{ prefix = '', trunks = ['telco'] }}] }}]
            user = [{{ name = 'line', account = 'firm', password = 'secret' }}]
            screen = [{{ name = 'sos', emergency = [{{ number = '112', trunks = ['telco'] }}] }}]
            number = [
              {{ number = '{PBX_DID}', account = 'firm', to = 'trunk:firm' }},
              {{ number = '{LINE_DID}', account = 'firm', to = 'user:line' }},
            ]
            [[trunk]]
            name = 'telco'
            ingress.from = ['{carrier_ip}']
            egress.gateways = ['{carrier_ip}:5060']
            [[trunk]]
            name = 'firm'
            account = 'firm'
            ingress = {{ from = ['{pbx_ip}'], plan = 'firm', caller_policy = 'pass' }}
            egress.gateways = ['{pbx_ip}:5060']
            [[product]]
            name = 'sold'
            plan = 'firm'
            "
        );
        Self { cluster: Cluster::serving(lab), tables, carrier, pbx, phone }
    }

    /// Ends all calls, and gives the product these keys.
    fn sell(&self, keys: &str) {
        let agents = [&self.carrier, &self.pbx, &self.phone];
        for agent in agents {
            assert!(agent.hang_up_all(RESPONSE_TIMEOUT), "{}", self.cluster.logs());
        }
        for agent in agents {
            assert!(agent.talks(0, RESPONSE_TIMEOUT), "{}", self.cluster.logs());
            agent.forget();
        }
        let revision = self.cluster.apply(self.cluster.members()[0].name(), &format!("{}{keys}", self.tables));
        self.cluster.wait_revision(revision, RESPONSE_TIMEOUT);
    }

    fn offer(&self, caller: &Agent, called: &str) -> CallResults {
        let calls =
            self.cluster.sip().iter().cycle().take(OFFERED_CALLS).map(|node| caller.call(node, called)).collect();
        caller.settle(calls, RESPONSE_TIMEOUT)
    }

    /// Checks how many calls of a round are answered, and the response to the others.
    #[track_caller]
    fn expect(&self, caller: &Agent, called: &str, answered: usize, code: u16) {
        let results = self.offer(caller, called);
        let refused = results.refused.get(&code).copied().unwrap_or(0);
        assert_eq!((results.answered.len(), refused), (answered, OFFERED_CALLS - answered), "{results:?}");
    }

    fn count_burst_charges(&self) -> usize {
        let rows = self.cluster.members().iter().flat_map(|member| member.cdrs());
        let charges = rows.flat_map(|row| serde_json::from_str::<Vec<Value>>(&row.other_charges).unwrap_or_default());
        charges.filter(|charge| charge["role"] == "burst" && charge["account"] == "firm").count()
    }
}

#[test]
fn limits_per_direction_number_and_line_are_exact() {
    let lab = Lab::shared();
    let firm = Firm::start(&lab);
    firm.sell("inbound_channels = 3\noutbound_channels = 2");
    firm.expect(&firm.carrier, PBX_DID, 3, 486);
    firm.expect(&firm.pbx, OUTSIDE_NUMBER, 2, 503);
    firm.expect(&firm.pbx, "112", OFFERED_CALLS, 0);

    firm.sell("number_channels = 4\nline_channels = 1");
    assert_eq!(firm.phone.register(&firm.cluster.sip()[1], "line", "secret"), 200);
    firm.expect(&firm.carrier, PBX_DID, 4, 486);
    firm.expect(&firm.carrier, LINE_DID, 1, 486);

    firm.sell("channels = 2\ncount_internal_calls = false");
    firm.expect(&firm.pbx, LINE_DID, OFFERED_CALLS, 0);
    firm.expect(&firm.carrier, PBX_DID, 2, 486);
    firm.expect(&firm.pbx, OUTSIDE_NUMBER, 0, 503);
}

#[test]
fn exactly_the_calls_above_the_paid_channels_pay_for_bursting() {
    let lab = Lab::shared();
    let firm = Firm::start(&lab);
    let keys = "channels = 3\nburst_channels = 2\nburst_price = '0.60'";
    firm.sell(keys);
    for round in 1..=2 {
        firm.expect(&firm.carrier, PBX_DID, 5, 486);
        firm.sell(keys);
        let ended_calls =
            || firm.cluster.members().iter().flat_map(|it| it.cdrs()).filter(tests::Cdr::is_answered).count();
        wait_until("the CDRs are written", Duration::from_secs(30), || ended_calls() == 5 * round);
        assert_eq!(firm.count_burst_charges(), 2 * round);
    }
}
