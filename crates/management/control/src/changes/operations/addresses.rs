//! Lists, approves and rejects the source addresses that customers have added to their trunks.

use api::{CustomerAddress, Operation, Problem};
use raft_store::Handle;
use schema::Trunk;
use schema::resource::SourceAddressApproval;

/// The unapproved addresses of a trunk.
#[must_use]
pub fn customer_addresses(trunk: &Trunk) -> Vec<CustomerAddress> {
    let Some(ingress) = &trunk.ingress else { return Vec::new() };
    let addresses = ingress.unapproved().map(|block| CustomerAddress {
        trunk: trunk.name.to_string(),
        account: trunk.account.as_deref().map(str::to_owned),
        address: block.to_string(),
        state: if ingress.from.contains(block) { "unverified" } else { "requested" }.to_owned(),
    });
    addresses.collect()
}

/// Approves or rejects addresses of a trunk.
///
/// # Errors
/// As [`schema::Tables::decide_sources`], or the trunk has just changed, or the cluster has no quorum.
pub async fn decide_addresses(
    tables: &Handle,
    by: super::InterventionRequester,
    trunk: &str,
    addresses: &[String],
    decision: SourceAddressApproval,
) -> Result<Operation, Problem> {
    let (view, addresses) = (tables.view(), Vec::from_iter(addresses.iter().map(String::as_str)));
    let edit = view.tables().decide_sources(trunk, &addresses, decision).map_err(|all| Problem::of_refusals(&all))?;
    let operation = super::submit(tables, by, edit).await?;
    let warning = |address: &str| {
        let other = view.tables().other_trunk_at(view.trunk(trunk)?, &address.parse().ok()?)?;
        Some(format!("trunk {} also uses {address}, so its calls may now count as those of {trunk}", other.name))
    };
    let approved = addresses.into_iter().filter(|_| decision == SourceAddressApproval::Approve);
    Ok(Operation { warnings: approved.filter_map(warning).collect(), ..operation })
}
