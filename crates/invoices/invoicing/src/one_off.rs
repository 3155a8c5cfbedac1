//! One-off charges, such as a setup fee. The balance has them at once, and the next invoice lists and taxes them.

use crate::error::Error;
use crate::history::{BillingRecordBody, OneOffDetails};
use crate::input;
use crate::snapshot::AccountSnapshot;
use ledger::credit::{Day, Money};
use ledger::{Change, EntryKind, LedgerEntry};
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

/// A request to charge an account once.
#[derive(Clone, PartialEq, Eq, Debug, Default, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct OneOffCharge {
    /// The text on the invoice, up to 200 characters.
    pub description: String,
    /// The price per unit without tax, in the account's currency. A negative one is a discount.
    #[schemars(extend("format" = "decimal"))]
    pub amount: String,
    /// The number of units; 1 by default.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub quantity: Option<u32>,
    /// The day of the supply, after the account's last invoiced period; today by default.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(extend("format" = "date"))]
    pub date: Option<String>,
    /// Identifies the charge within its account, such as an order number. Each is posted once.
    pub reference: String,
}

impl AccountSnapshot<'_> {
    /// Returns the entry of a one-off charge, and the change that posts it unless it is posted already.
    ///
    /// # Errors
    /// The request is invalid, or its reference belongs to something else.
    pub fn charge(&self, request: &OneOffCharge, token: &str) -> Result<(LedgerEntry, Option<Change>), Error> {
        let (quantity, currency) = (request.quantity.unwrap_or(1), self.account.currency);
        if quantity == 0 {
            return Err(Error::Invalid("quantity", "the quantity must be at least 1".to_owned()));
        }
        let price = input::amount(&request.amount, 1, currency)?.to_decimal();
        let amount = Money::ZERO - input::amount(&request.amount, quantity, currency)?;
        let item = EntryKind::Adjustment { reason: input::text("description", &request.description)? };
        let reference = input::text("reference", &request.reference)?;
        if let Some(known) = self.history.referenced(&reference) {
            let entry = known.one_off.as_ref().and_then(|it| self.entries.iter().find(|entry| entry.id == it.entry));
            let same = entry.filter(|entry| entry.amount == amount && entry.item == item);
            return same.map(|entry| (entry.clone(), None)).ok_or(Error::ReferenceInUse(reference));
        }
        let day = request.date.as_deref().map_or(Ok(self.today()), |date| self.open_day(date))?;
        let id = format!("charge-{}", self.history.sequence());
        let one_off = Some(OneOffDetails { entry: id.clone(), quantity, price });
        let body = BillingRecordBody {
            one_off,
            reference: Some(reference),
            token: token.to_owned(),
            ..BillingRecordBody::default()
        };
        let entry = LedgerEntry { account: self.account.name.clone(), day, id, at: Some(self.now.0), amount, item };
        Ok((entry.clone(), Some(self.history.append(&self.account.name, None, &body, vec![entry]))))
    }

    /// Parses a day that has begun, and that an invoice is still to cover.
    fn open_day(&self, date: &str) -> Result<Day, Error> {
        let after_invoices = self.history.invoices().next_back().map(|(_, billed)| billed.period.end());
        let (first, today) = (after_invoices.or(self.first_day()).unwrap_or_default(), self.today());
        let what = match Day::parse(date) {
            Some(day) if day < first => format!("{day} is already invoiced; choose a day from {first} on"),
            Some(day) if day > today => format!("{day} is in the future; post the charge on or after that day"),
            Some(day) => return Ok(day),
            None => format!("`{date}` is not a day; write it like {today}"),
        };
        Err(Error::Invalid("date", what))
    }
}
