//! Routing to the extensions of the caller's account.

use super::{DidForwardingContext, Planner};
use crate::called::{CalledNumber, NumberKind};
use crate::plan::{CallOrigin, Refusal, gate};
use crate::view::ExtensionOwner;
use schema::tables::IndexTerm;
use schema::{Destination, Prefix};
use schema::{E164, Number, NumberStatus};
use std::sync::Arc;

impl<'a> Planner<'a> {
    /// Routes to an extension within the account. A SIP user with its own DID is called through it, so that its busy
    /// and no-answer forwarding applies.
    pub(super) fn call_colleague(&mut self, colleague: ExtensionOwner<'a>, dialled: &Arc<str>) -> Result<(), Refusal> {
        match colleague {
            ExtensionOwner::User(name) => {
                self.reached = self.view.user(name).and_then(|user| user.caller);
                let number = self.reached.and_then(|number| self.view.number(number));
                match number.filter(|row| matches!(&row.to, Destination::User(user) if user == name)) {
                    Some(row) => {
                        self.plan.number = Some(row.clone());
                        return self.through_number(row, None);
                    }
                    None => self.push_user(name, dialled, DidForwardingContext::default())?,
                }
            }
            ExtensionOwner::Venue(to) => return self.call_venue(to, dialled),
            // A PBX that does not know one of its own extensions would otherwise loop forever.
            ExtensionOwner::Trunk(name) if self.comes_from(name) => {
                let why = || "it dialled a number in its own range".to_owned();
                self.note(false, || (format!("trunk {name}"), String::new(), why()));
                return Err(Refusal::UnknownNumber);
            }
            ExtensionOwner::Trunk(name) => {
                self.push_trunk(name, dialled, None, Prefix::EMPTY, DidForwardingContext::default())
            }
        }
        Ok(())
    }

    /// Routes to a queue or room. A queue dials on behalf of one of the account's DIDs, preferably its own.
    fn call_venue(&mut self, to: &Destination, dialled: &Arc<str>) -> Result<(), Refusal> {
        let (numbers, account) = (self.view.tables().numbers(), self.query.origin.account());
        let mut dids = numbers
            .find(IndexTerm::LeadsTo(to))
            .chain(numbers.find(IndexTerm::Account(account.map_or("", |name| name))));
        let did = dids.find(|row| row.in_service() && gate::owner(self.view, row) == account).map(|row| row.number);
        let bare = Number::bare(did.unwrap_or_else(E164::unassigned), NumberStatus::Reserved);
        let row = Arc::new(Number { account: account.cloned(), to: to.clone(), ..bare });
        self.lead_to(
            &row,
            to,
            DidForwardingContext { by: Some(&row), called: Some(dialled), ..DidForwardingContext::default() },
        )
    }

    fn comes_from(&self, name: &str) -> bool {
        matches!(self.query.origin, CallOrigin::Trunk(trunk) if &*trunk.name == name)
    }

    /// Rejects a short number that resembles the account's extensions and is no public short code. Without the caller's
    /// country, the two cannot be distinguished.
    pub(super) fn check_mistyped_extension(&mut self, dialled: &str, called: &CalledNumber) -> Result<(), Refusal> {
        if called.kind == NumberKind::Short
            && let Some(country) = self.country
            && self.view.resembles_extension(self.query.origin, dialled)
            && !country.may_be_short_code(dialled)
            && !self.is_unlisted_emergency
        {
            let why = || format!("it is no extension, and no short code in {country}; it would need its own route");
            self.note(false, || (format!("number {dialled}"), String::new(), why()));
            return Err(Refusal::UnknownNumber);
        }
        Ok(())
    }
}
