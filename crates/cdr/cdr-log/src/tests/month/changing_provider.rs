//! A provider whose products, rates, taxes, bundles and exchange rates keep changing, and its calls of every kind.

use super::business::SeededRng;
use crate::csv_row::time_text;
use call_record::CdrRow;
use primitives::clock::Wall;
use routing::View;
use std::fmt::Write as _;
use std::time::Duration;
use testkit::{Agent, AgentScript, NetworkFaults, World};

/// Name, currency, time zone and the DID that rings its PBX. The index is that of its user agent.
pub(super) const CUSTOMERS: [(&str, &str, &str, &str); 2] =
    [("acme", "EUR", "Europe/Berlin", "+442071230001"), ("bolt", "USD", "America/New_York", "+442071230002")];
/// The reseller of the first customer, in some quarters. It is billed in another currency and time zone.
pub(super) const RESELLER: &str = "north";
const CARRIER: usize = 2;
const DECKS: [(&str, &str); 4] = [("euros", "EUR"), ("dollars", "USD"), ("gold", "EUR"), ("cost", "USD")];
const EXTERNAL_NUMBERS: [&str; 4] = ["+447400123456", "+441134960123", "+12122349999", "+12012340001"];
const MENU_DID: &str = "+442071230003";
const FORWARDED_DIDS: [&str; 2] = ["+442071230004", "+442071230005"];

const FIXED_TABLES: &str = "
zone = [{ name = 'eea', prefixes = ['33'] }]
state = [{ name = 'NJ', prefixes = ['1201'] }, { name = 'NY', prefixes = ['1212'] }]
plan = [{ name = 'all', route = [{ prefix = '', trunks = ['alpha', 'beta'] }] }]
group = [{ name = 'team', members = ['trunk:bolt', 'number:+447400123456'] }]
number = [
  { number = '+442071230001', account = 'acme', to = 'trunk:acme', on_busy = 'number:+447400123456' },
  { number = '+442071230002', account = 'bolt', to = 'trunk:bolt' },
  { number = '+442071230003', account = 'acme', to = 'menu:main' },
  { number = '+442071230004', account = 'bolt', to = 'number:+12012340001' },
  { number = '+442071230005', account = 'bolt', to = 'group:team' },
]
product = [
  { name = 'trunk', channels = 9, burst_channels = 5, burst_price = '0.037', fee = [
    { name = 'channels', per = 'channel', amount = '1.37', price_changes = [{ from = '2026-04-18', amount = '1.41' }] },
  ] },
  { name = 'yearly', burst_price = '0.011', fee = [{ name = 'numbers', per = 'number', amount = '19.99', every = 'year' }] },
]
menu = [{ name = 'main', prompt = 'no-credit', retries = 0, on_failure = 'number:+441134960123', options = [
  { digits = '1', to = 'trunk:acme' },
] }]
[[account]]
name = 'us'
currency = 'EUR'
invoice = { name = 'Seller', address = ['1 Quay'], tax_id = 'DE123456789' }
[[account]]
name = 'telco'
currency = 'EUR'
timezone = 'Asia/Tokyo'
vendor_balance = '-35.60'
[[trunk]]
name = 'inward'
account = 'telco'
ingress = { from = '192.0.2.3', buy_deck = 'cost' }
[[trunk]]
name = 'alpha'
account = 'bolt'
egress = { gateways = ['192.0.2.4:5060'], buy_deck = 'cost' }
[[trunk]]
name = 'beta'
account = 'telco'
egress = { gateways = ['192.0.2.5:5060'], buy_deck = 'cost' }
";

/// The parts of the tables that change, as TOML.
#[derive(Default)]
pub(super) struct Provider {
    rates: [String; DECKS.len()],
    customers: [String; CUSTOMERS.len()],
    /// Euros per dollar. It has no date, so each change also rewrites the past.
    pub(super) exchange_rate: String,
    ported: String,
    reseller: String,
    is_first_customer_resold: bool,
}

fn price(random: &mut SeededRng) -> String {
    format!("'0.{:05}'", 1 + random.below(99_999))
}

impl Provider {
    pub(super) fn new(random: &mut SeededRng, now: u64, is_first_customer_resold: bool) -> Self {
        let mut provider = Self { exchange_rate: "0.9213".to_owned(), is_first_customer_resold, ..Self::default() };
        (0..DECKS.len()).for_each(|deck| provider.add_rates(random, deck, now));
        (0..CUSTOMERS.len()).for_each(|customer| provider.set_terms(random, customer));
        provider.set_reseller_terms(random);
        provider
    }

    pub(super) fn change(&mut self, random: &mut SeededRng, now: u64) {
        let which = random.below(4) as usize;
        match random.below(6) {
            0 => self.add_rates(random, which, now),
            1 => self.exchange_rate = format!("0.{}", 8_000 + random.below(1_999)),
            2 => {
                self.ported =
                    format!("[[ported]]\nnumber = '+12012340001'\nlrn = '+1{}2340000'\n", random.pick(&[201, 212]))
            }
            3 => self.set_reseller_terms(random),
            _ => self.set_terms(random, which % CUSTOMERS.len()),
        }
    }

    fn add_rates(&mut self, random: &mut SeededRng, deck: usize, now: u64) {
        let from = time_text(Wall(now - now % 1_000));
        for key in ["'44'", "'447'", "'447', origin = 'eea'", "'1'", "'1212'", "'1212', jurisdiction = 'intrastate'"] {
            let terms = random.pick(&[
                "next = 1",
                "initial = 60, next = 60, connect_fee = '0.05'",
                "initial = 30, next = 6, first_rate = '0.7'",
                "grace_seconds = 3, short_call_seconds = 20, short_call_fee = '0.9'",
            ]);
            let _ =
                writeln!(self.rates[deck], "{{ prefix = {key}, rate = {}, from = '{from}', {terms} }},", price(random));
        }
    }

    fn set_terms(&mut self, random: &mut SeededRng, index: usize) {
        let (name, currency, zone, _) = CUSTOMERS[index];
        let host = index + 1;
        let [deck, inbound] = [(); 2].map(|()| random.pick(&["euros", "dollars"]));
        let of_trunk = random.pick(&["", ", sell_deck = 'gold'"]);
        let tax = random.pick(&["7.7", "19"]);
        let fee = price(random);
        let bundle = random.pick(&[
            "",
            "{ name = 'uk', minutes = 5, prefixes = ['44'] }",
            "{ name = 'uk', minutes = 9, prefixes = ['447'] }, { name = 'all', minutes = 99, prefixes = [''] }",
        ]);
        let product = random.pick(&["", "product = 'trunk'", "product = 'trunk'\nchannels = 30", "product = 'yearly'"]);
        let is_resold = index == 0 && self.is_first_customer_resold;
        let (parent, seller) =
            if is_resold { (format!("parent = '{RESELLER}'"), RESELLER) } else { (String::new(), "us") };
        self.customers[index] = format!(
            "[[trunk]]\nname = '{name}'\naccount = '{name}'\nrefer = 'follow'\n\
             ingress = {{ from = '192.0.2.{host}', plan = 'all', caller_policy = 'pass'{of_trunk} }}\n\
             egress = {{ gateways = ['192.0.2.{host}:5060'] }}\n\
             [[account]]\nname = '{name}'\ncurrency = '{currency}'\ntimezone = '{zone}'\nplan = 'all'\n\
             sell_deck = '{deck}'\ninbound_deck = '{inbound}'\nbundle = [{bundle}]\n{product}\n{parent}\n\
             fee = [{{ name = 'service', amount = {fee} }}]\n\
             [account.invoice]\nname = '{name}'\naddress = ['2 Quay']\nseller = '{seller}'\ntax = [\n\
             {{ name = 'Sales tax', percent = '{tax}' }}, {{ name = 'Levy', percent = '2.5', from = '2026-04-11' }}]\n"
        );
    }

    fn set_reseller_terms(&mut self, random: &mut SeededRng) {
        let [deck, inbound] = [(); 2].map(|()| random.pick(&["euros", "dollars"]));
        let bundle = random.pick(&["", "{ name = 'all', minutes = 7, prefixes = [''] }"]);
        let fee = price(random);
        self.reseller = format!(
            "[[account]]\nname = '{RESELLER}'\ncurrency = 'USD'\ntimezone = 'America/Chicago'\nplan = 'all'\n\
             sell_deck = '{deck}'\ninbound_deck = '{inbound}'\nbundle = [{bundle}]\n\
             fee = [{{ name = 'channels', per = 'channel', amount = {fee} }}, \
                    {{ name = 'customers', per = 'customer', amount = '2.10' }}, {{ name = 'service', amount = '3' }}]\n\
             [account.invoice]\nname = 'North'\naddress = ['3 Quay']\ntax_id = 'DE987654321'\nseries = 'N'\n\
             seller = 'us'\ntax_percent = '19'\n"
        );
    }

    pub(super) fn toml(&self) -> String {
        let mut text = [FIXED_TABLES, &self.ported, &self.customers.concat(), &self.reseller].concat();
        for ((name, currency), rates) in DECKS.iter().zip(&self.rates) {
            let _ = writeln!(text, "[[deck]]\nname = '{name}'\ncurrency = '{currency}'\nrate = [{rates}]");
        }
        text + &format!("[[exchange]]\nfrom = 'USD'\nto = 'EUR'\nrate = '{}'", self.exchange_rate)
    }
}

/// Makes a call that may fail over, be forwarded, pass a menu or a group, be transferred and be taken over.
pub(super) fn place(view: &mut View, random: &mut SeededRng, now: u64) -> Vec<CdrRow> {
    let mut world = World::new(now, NetworkFaults::default(), AgentScript::default(), vec![AgentScript::default(); 4]);
    std::mem::swap(&mut world.node.view, view);
    world.now.wall = Wall(now);
    world.node.restores = random.below(4) == 0;
    world.node.policy.bursting = random.pick(&[&[][..], &[], &["acme"], &["acme", "bolt"]]).to_vec();
    let caller = random.below(3) as usize;
    let callee = if caller == CARRIER { random.below(2) as usize } else { 1 - caller };
    let number = match random.below(if caller == CARRIER { 4 } else { 7 }) {
        0 | 1 => CUSTOMERS[callee].3,
        2 => MENU_DID,
        3 => random.pick(&FORWARDED_DIDS),
        _ => random.pick(&EXTERNAL_NUMBERS),
    };
    for (agent, code) in [(callee, 486), (CARRIER + 1, 503)] {
        if random.below(4) == 0 {
            world.agents[agent].script = AgentScript::refuses(code);
        }
    }
    world.agents[caller].script.user = random.pick(&["+33142685300", "+12012340001", "+12122345678", "anonymous"]);
    world.act(caller, |agent, now| agent.call(now, number));
    let talk = |random: &mut SeededRng| {
        let longest = random.pick(&[4_000, 30_000, 200_000]);
        Duration::from_millis(1_000 + random.below(longest))
    };
    world.run_for(talk(random));
    if world.agents[callee].is_talking() && random.below(2) == 0 {
        let target = format!("<sip:{}@192.0.2.100>", random.pick(&EXTERNAL_NUMBERS));
        world.act(callee, |agent, now| agent.refer(now, &target));
        world.run_for(talk(random));
    }
    for agent in 0..world.agents.len() {
        if world.agents[agent].is_talking() {
            world.act(agent, Agent::hang_up);
        }
        world.run_for(Duration::from_secs(1));
    }
    std::mem::swap(&mut world.node.view, view);
    std::mem::take(&mut world.node.rows)
}
