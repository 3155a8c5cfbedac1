//! The source addresses that customers add to their trunks, and the provider's decision on them.
//!
//! A customer cannot prove that an address is its own. A new one is therefore either `unverified`, and yields to all
//! other parties when a call arrives, or only `requested`.

use super::gateways::move_gateways;
use super::ownership::forbidden;
use super::{Audience, CustomerEditContext, EditAction, EditError, EditErrorCode, RowEdit};
use crate::column::value::split_host_port;
use crate::row::RowKey;
use crate::rows::{Cidr, Egress, Ingress, Trunk};
use crate::tables::Tables;
use serde_json::json;
use std::net::IpAddr;

/// The shortest IPv4 and IPv6 prefix lengths, and the most blocks, that a customer may set as source addresses.
const MIN_CUSTOMER_CIDR_LENGTHS: (u8, u8) = (24, 48);
const MAX_CUSTOMER_CIDR_BLOCKS: usize = 64;

/// The provider's decision on a customer's source address.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum SourceAddressApproval {
    /// The address counts like one that the provider has set.
    Approve,
    /// The address is removed.
    Reject,
}

impl Tables {
    /// The trunk to store when a customer changes `was` to `now`.
    pub(super) fn with_sources(
        &self,
        was: &Trunk,
        now: &Trunk,
        nodes: &CustomerEditContext,
    ) -> Result<Trunk, Vec<EditError>> {
        let (Some(old), Some(wanted)) = (&was.ingress, &now.ingress) else { return Ok(now.clone()) };
        let field = if old.from == wanted.from { "ingress.requested" } else { "ingress.from" };
        let ingress = self.sources(now, old, wanted, nodes).map_err(|what| vec![forbidden(what).field(field)])?;
        let mut trunk = Trunk { ingress: Some(ingress), ..now.clone() };
        // An older node would take the new gateway for one that the provider has set.
        if !nodes.withheld.has("self_service") {
            move_gateways(was, &mut trunk);
        }
        if let Some(left) = unverified_gateway_left(was, &trunk) {
            let what = format!("your incoming calls go to {left}, so only one public address can replace it");
            return Err(vec![forbidden(what).field(field)]);
        }
        Ok(trunk)
    }

    fn sources(
        &self,
        trunk: &Trunk,
        old: &Ingress,
        wanted: &Ingress,
        nodes: &CustomerEditContext,
    ) -> Result<Ingress, String> {
        if wanted.from.is_empty() && !old.from.is_empty() {
            return Err("a customer may not remove all source addresses, which would allow any address".into());
        }
        let mut new = wanted.clone();
        new.requested.retain(|block| !wanted.from.contains(block));
        if new.from.len() + new.requested.len() > MAX_CUSTOMER_CIDR_BLOCKS.max(old.from.len() + old.requested.len()) {
            return Err(format!("a customer may list at most {MAX_CUSTOMER_CIDR_BLOCKS} blocks of addresses"));
        }
        for block in new.requested.iter().filter(|block| !old.requested.contains(block)) {
            self.check_available(trunk, block, nodes)?;
        }
        let account = trunk.account.as_ref().and_then(|name| self.accounts().get(name));
        for block in wanted.from.iter().filter(|block| !old.from.contains(block)) {
            self.check_available(trunk, block, nodes)?;
            // Only the provider can tell which of two customers has an address that both list.
            let is_disputed = self.other_trunk_at(trunk, block).is_some();
            let was_rejected = old.rejected.iter().any(|rejected| rejected.overlaps(block));
            if account.is_some_and(|row| row.approve_addresses) || is_disputed || was_rejected {
                new.from.retain(|listed| listed != block);
                new.requested.push(*block);
            } else if !new.unverified.contains(block) {
                new.unverified.push(*block);
            }
        }
        // The customer's calls from a removed address must not become those of a trunk with a wider block.
        let is_shared = |block: &Cidr| {
            let open = self.others(trunk).filter_map(|other| other.ingress.as_ref()).filter(|it| it.trusts_address());
            open.flat_map(|it| &it.from).any(|wide| wide.length() <= block.length() && wide.overlaps(block))
        };
        if (&wanted.from, &wanted.requested) != (&old.from, &old.requested) {
            new.replaced.clear();
        }
        if new.from.is_empty() {
            new.from.clone_from(&old.from);
            if !nodes.withheld.has("replaced") {
                new.replaced = old.from.iter().copied().filter(|block| !is_shared(block)).collect();
            }
        }
        new.unverified.retain(|block| new.from.contains(block));
        new.requested.retain(|block| !new.from.contains(block));
        if let Some(block) = old.verified().find(|block| !new.from.contains(block) && is_shared(block)) {
            return Err(format!("a customer may not remove {block}, which is part of a shared network"));
        }
        Ok(new)
    }

    fn check_available(&self, trunk: &Trunk, block: &Cidr, nodes: &CustomerEditContext) -> Result<(), String> {
        let (widest, is_mapped) = match block.network() {
            IpAddr::V4(_) => (MIN_CUSTOMER_CIDR_LENGTHS.0, false),
            // `::/48` contains the IPv4-mapped addresses.
            IpAddr::V6(address) => (MIN_CUSTOMER_CIDR_LENGTHS.1, address.segments()[0] == 0 && !address.is_loopback()),
        };
        if block.length() < widest {
            return Err(format!("{block} is wider than /{widest}"));
        }
        let is_there = |other: &Trunk| {
            other.ingress.iter().flat_map(Ingress::verified).any(|it| it.overlaps(block)) || is_called_at(other, block)
        };
        if is_mapped || nodes.addresses.iter().any(|node| block.holds(*node)) || self.others(trunk).any(is_there) {
            return Err(format!("{block} is not available to your account"));
        }
        if nodes.withheld.has("unverified") {
            return Err("a customer may not add source addresses while the switch is being upgraded".into());
        }
        Ok(())
    }

    fn others<'t>(&'t self, trunk: &'t Trunk) -> impl Iterator<Item = &'t Trunk> {
        self.trunks().values().map(|other| &**other).filter(move |other| other.account != trunk.account)
    }

    /// A trunk outside the account of `trunk` that has a source address or gateway in `block`.
    #[must_use]
    pub fn other_trunk_at<'t>(&'t self, trunk: &'t Trunk, block: &Cidr) -> Option<&'t Trunk> {
        self.others(trunk).find(|other| {
            other.ingress.iter().flat_map(|it| &it.from).any(|it| it.overlaps(block)) || is_called_at(other, block)
        })
    }

    /// The edit that approves or rejects addresses of a trunk. It fails if the trunk changes in the meantime.
    ///
    /// # Errors
    /// The trunk is unknown, an address needs no decision, or the trunk would lose its last address.
    pub fn decide_sources(
        &self,
        trunk: &str,
        addresses: &[&str],
        decision: SourceAddressApproval,
    ) -> Result<RowEdit, Vec<EditError>> {
        let key = RowKey::Trunk(trunk.into());
        let invalid =
            |what: String, hint: &str| vec![EditError::new(EditErrorCode::Invalid, what, hint).field("addresses")];
        let row = self.trunks().get(trunk).ok_or_else(|| vec![EditError::not_found(&key)])?;
        if addresses.is_empty() {
            return Err(invalid("no address is given".into(), "name each address that you have checked"));
        }
        let old = row.ingress.clone().unwrap_or_default();
        let Ingress { mut from, mut unverified, mut requested, .. } = old.clone();
        for text in addresses {
            let block = text.parse::<Cidr>().ok().filter(|block| old.unapproved().any(|it| it == block));
            let hint = "name an entry of its `ingress.requested` or `ingress.unverified`";
            let block = block.ok_or_else(|| invalid(format!("{key} has no unapproved address `{text}`"), hint))?;
            unverified.retain(|it| *it != block);
            requested.retain(|it| *it != block);
            match decision {
                SourceAddressApproval::Approve if from.contains(&block) => {}
                SourceAddressApproval::Approve => {
                    from.retain(|it| !old.replaced.contains(it));
                    from.push(block);
                }
                SourceAddressApproval::Reject => from.retain(|it| *it != block),
            }
        }
        if from.is_empty() && !old.from.is_empty() {
            return Err(invalid(format!("{key} would have no source address"), "replace it in `ingress.from` instead"));
        }
        let ingress = Ingress { from: from.clone(), unverified: unverified.clone(), ..old };
        let mut decided = Trunk { ingress: Some(ingress), ..Trunk::clone(row) };
        move_gateways(row, &mut decided);
        if let Some(left) = unverified_gateway_left(row, &decided) {
            return Err(invalid(format!("{key} would still be called at {left}"), "change `egress.gateways` first"));
        }
        let patch = json!({ "ingress": { "from": from, "unverified": unverified, "requested": requested } });
        let if_match = self.show(&key, &Audience::Provider).map(|shown| shown.etag);
        Ok(RowEdit { action: EditAction::Patch(key, patch), if_match })
    }
}

impl Trunk {
    /// The addresses that Tandem sends to, without those that only the customer vouches for.
    pub fn verified_egress(&self) -> impl Iterator<Item = IpAddr> {
        self.egress.iter().flat_map(Egress::addresses).filter(|address| !self.is_unverified_at(*address))
    }

    /// The addresses of its gateways that were source addresses in `was`, and no longer are.
    #[must_use]
    pub fn stranded_gateways(&self, was: &Self) -> Vec<IpAddr> {
        let lists = |trunk: &Self, at: IpAddr| trunk.ingress.iter().flat_map(|it| &it.from).any(|it| it.holds(at));
        let gateways = self.egress.iter().flat_map(|egress| &egress.gateways);
        let addresses = gateways.filter_map(|gateway| split_host_port(&gateway.address)?.0.parse::<IpAddr>().ok());
        let mut stranded: Vec<IpAddr> = addresses.filter(|at| lists(was, *at) && !lists(self, *at)).collect();
        stranded.dedup();
        stranded
    }
}

/// Once it is no longer listed as unverified, such a gateway would count as one that the provider has set.
fn unverified_gateway_left(was: &Trunk, now: &Trunk) -> Option<IpAddr> {
    now.stranded_gateways(was).into_iter().find(|address| was.is_unverified_at(*address))
}

fn is_called_at(trunk: &Trunk, block: &Cidr) -> bool {
    trunk.verified_egress().any(|address| block.holds(address))
}
