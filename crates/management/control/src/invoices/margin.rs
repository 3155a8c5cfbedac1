//! A reseller's margin: what its customers were charged, minus what it was charged itself.

use super::{Invoicing, parse};
use api::{CustomerRevenue, Margin, MarginTotal, Problem};
use invoicing::{BalanceSide, Period, Statement};
use ledger::credit::Money;
use sell_decks::Decimal;
use std::collections::BTreeMap;
use std::sync::Arc;

/// The sums in one currency.
#[derive(Default)]
struct MarginSums {
    revenue: Decimal,
    cost: Decimal,
}

impl Invoicing {
    /// The margin of a reseller in a period. It is made of statements, so it agrees with the invoices of both levels.
    ///
    /// # Errors
    /// 404 unless the principal is staff or that reseller, and as [`Invoicing::statement`].
    pub async fn compute_margin(&self, reseller: &str, period: &str) -> Result<Margin, Problem> {
        if !self.principal.sees(Some(reseller)) {
            return Err(Problem::new(404, format!("there is no account `{reseller}`")));
        }
        let own = self.statement(reseller, period).await?;
        let period = parse(period)?;
        let resold = self.tables.ledger().list_resold_accounts(self.tables.view().tables());

        let mut is_complete = own.complete;
        let mut customers = Vec::new();
        let mut sums = BTreeMap::<String, MarginSums>::new();
        sums.entry(own.currency.clone()).or_default().cost = sum_charges(&own);
        for (customer, _) in resold.iter().filter(|(_, parent)| ***parent == *reseller) {
            let statement = self.read_customer_statement(customer, period).await?;
            let revenue = sum_charges(&statement);
            is_complete &= statement.complete;
            if revenue.is_zero() && statement.call_count == 0 {
                continue;
            }
            sums.entry(statement.currency.clone()).or_default().revenue += revenue;
            customers.push(CustomerRevenue {
                account: statement.account,
                call_count: statement.call_count,
                revenue: format_amount(revenue, &statement.currency),
                currency: statement.currency,
            });
        }
        let totals = sums.into_iter().map(|(currency, sums)| MarginTotal {
            revenue: format_amount(sums.revenue, &currency),
            cost: format_amount(sums.cost, &currency),
            margin: format_amount(sums.revenue - sums.cost, &currency),
            currency,
        });
        Ok(Margin { from: own.from, through: own.through, complete: is_complete, totals: totals.collect(), customers })
    }

    /// The statement of a customer that may have been deleted.
    async fn read_customer_statement(&self, name: &str, period: Period) -> Result<Statement, Problem> {
        let view = self.tables.view();
        let account = match view.account(name) {
            Some(account) => Arc::clone(account),
            None => self.stand_in(name, period).await?,
        };
        self.compute_for(BalanceSide::Customer, account, move |billing| billing.statement(period)).await
    }
}

/// The charges of a statement without tax. A statement shows them as negative changes of the balance.
fn sum_charges(statement: &Statement) -> Decimal {
    let changes = [&statement.calls, &statement.fees, &statement.bundle_credits, &statement.adjustments];
    -changes.into_iter().filter_map(|amount| amount.parse::<Decimal>().ok()).sum::<Decimal>()
}

fn format_amount(amount: Decimal, currency: &str) -> String {
    ledger::shown(Money::of_charge(amount), currency.parse().ok())
}
