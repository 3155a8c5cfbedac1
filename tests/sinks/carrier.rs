//! The configuration of a node that carries priced calls and sends their CDRs to sinks.

use cdr_sinks::SinkConfig;
use tests::Lab;
use tests::cluster::{ALPHA, CARRIER_PORT};

/// The lab's host number of the customer.
pub(crate) const PBX: u8 = 141;
/// The customer's opening balance in millionths.
pub(crate) const BALANCE_MICROS: i64 = 1_000_000_000_000;

/// The invoiced account `thrifty`, whose calls to +44 go to [`ALPHA`] without media.
pub(crate) fn tables(lab: &Lab) -> String {
    format!(
        "[[account]]\nname = 'us'\ncurrency = 'EUR'\ninvoice = {{ name = 'Example Telecom' }}\n\
         [[account]]\nname = 'thrifty'\ncurrency = 'EUR'\nbilling = 'prepaid'\nbalance = '1000000'\nsell_deck = 'thrifty'\n\
         invoice = {{ name = 'Thrifty', seller = 'us', tax_percent = '19' }}\n\
         [[deck]]\nname = 'thrifty'\ncurrency = 'EUR'\nrate = [{{ prefix = '44', rate = '0.07', connect_fee = '0.013' }}]\n\
         [[trunk]]\nname = 'thrifty'\naccount = 'thrifty'\nmedia = 'bypass'\n\
         ingress = {{ from = ['{}/32'], plan = 'direct', caller_policy = 'pass' }}\n\
         [[trunk]]\nname = 'direct'\nmedia = 'bypass'\negress = {{ gateways = ['{}:{CARRIER_PORT}'] }}\n\
         [[plan]]\nname = 'direct'\nroute = [{{ prefix = '44', trunks = ['direct'] }}]\n",
        lab.host(PBX),
        lab.host(ALPHA),
    )
}

/// A sink's section of node.toml.
pub(crate) fn section(sink: &SinkConfig) -> String {
    let secret = sink.secret.as_ref().map_or_else(String::new, |secret| format!("secret = '{secret}'\n"));
    let kind = format!("{:?}", sink.kind).to_lowercase();
    format!("[[records.sink]]\nkind = '{kind}'\nname = '{}'\nurl = '{}'\n{secret}", sink.name(), sink.url)
}
