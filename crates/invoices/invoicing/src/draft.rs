//! The arithmetic of an invoice or credit note: unit prices, rounding, taxes, and the entries that it posts.

use crate::error::Error;
use crate::invoice::{Invoice, InvoiceLine, InvoiceTax, InvoiceUnit, JurisdictionTotal, SellerTax};
use crate::period::Period;
use crate::tax::{TaxClass, TaxRate, TaxSchedule};
use ledger::credit::{Day, Money};
use ledger::{EntryKind, InvoicePart, LedgerEntry};
use rust_decimal::{Decimal, RoundingStrategy};
use schema::{Currency, Name, Supply};
use std::collections::BTreeMap;
use std::str::FromStr;

/// The fewest decimal places of a quantity or average price that is not exact.
const MIN_QUANTITY_PRICE_DECIMALS: u32 = 4;
/// The most decimal places of either.
const MAX_QUANTITY_PRICE_DECIMALS: u32 = 16;

/// A line that is being written.
#[derive(Clone, Debug)]
pub(crate) struct DraftLine {
    /// The fields that need no arithmetic.
    pub(crate) text: InvoiceLine,
    pub(crate) class: TaxClass,
    /// The amount as the ledger has it.
    pub(crate) exact: Money,
    /// The number of units without sign, and their list price if they share one.
    pub(crate) units: (Decimal, InvoiceUnit, Option<Decimal>),
    pub(crate) taxes: Vec<TaxRate>,
    /// Tax is rounded per batch, so that reversing several documents returns exactly their tax.
    pub(crate) batch: usize,
}

impl DraftLine {
    /// A line for one piece.
    pub(crate) fn new(kind: &str, description: String, class: TaxClass, exact: Money) -> Self {
        let text = InvoiceLine { kind: kind.to_owned(), description, ..InvoiceLine::default() };
        Self { text, class, exact, units: (Decimal::ONE, InvoiceUnit::Piece, None), taxes: Vec::new(), batch: 0 }
    }

    /// Sets the quantity unless it is zero. It gets the sign of the amount.
    pub(crate) fn counting(self, quantity: Decimal, unit: InvoiceUnit, price: Option<Decimal>) -> Self {
        let quantity = quantity.abs();
        if quantity.is_zero() { self } else { Self { units: (quantity, unit, price.map(|it| it.abs())), ..self } }
    }

    /// The lines of an issued document.
    pub(crate) fn all_of(document: &Invoice, batch: usize) -> Result<Vec<Self>, Error> {
        let Invoice { lines, taxes, number, .. } = document.clone().upgraded();
        let rate = |at: &usize| {
            let InvoiceTax { name, category, percent, reason, .. } = taxes.get(*at)?.clone();
            Some(TaxRate { name, category, percent: percent.parse().ok()?, reason })
        };
        let read = |text: InvoiceLine| {
            let days = Period { first: Day::parse(text.from.as_ref()?)?, last: Day::parse(text.through.as_ref()?)? };
            Some(Self {
                class: TaxClass { days, supply: text.supply? },
                exact: Money::of_charge(text.amount.parse().ok()?),
                units: (
                    text.quantity.as_ref()?.parse::<Decimal>().ok()?.abs(),
                    text.unit?,
                    text.unit_price.as_ref()?.parse().ok(),
                ),
                taxes: text.taxes.iter().map(rate).collect::<Option<_>>()?,
                batch,
                text,
            })
        };
        lines
            .into_iter()
            .map(read)
            .collect::<Option<_>>()
            .ok_or_else(|| Error::Unreadable(format!("a line of {number}")))
    }

    /// The finished line. Its quantity times its unit price always rounds to its amount.
    fn finish(&self, currency: Currency, rates: &[&TaxRate]) -> InvoiceLine {
        let ((quantity, unit, list_price), amount) = (self.units, round(self.exact.to_decimal(), currency));
        let size = amount.to_decimal().abs();
        let explains =
            |quantity: Decimal, price: Decimal| round(price.saturating_mul(quantity), currency).to_decimal() == size;
        // A high list price needs a more precise quantity.
        let mut rounded =
            (MIN_QUANTITY_PRICE_DECIMALS..=MAX_QUANTITY_PRICE_DECIMALS).map(|places| quantity.round_dp(places));
        let precise = rounded.find(|it| list_price.is_some_and(|price| explains(*it, price)));
        let quantity = precise.unwrap_or(quantity.round_dp(MIN_QUANTITY_PRICE_DECIMALS)).normalize();
        let fits = |price: &Decimal| explains(quantity, *price);
        let mut note = self.text.note.clone();
        let price = list_price.filter(fits).unwrap_or_else(|| {
            if matches!(unit, InvoiceUnit::Minute | InvoiceUnit::Call) {
                let rate = list_price.map(|it| format!("; the rate is {} per minute", show_price(it, currency)));
                note = Some(format!(
                    "Average price, including any connect and short-call fees{}",
                    rate.unwrap_or_default()
                ));
            }
            let average = size.checked_div(quantity).unwrap_or(size);
            (MIN_QUANTITY_PRICE_DECIMALS..=MAX_QUANTITY_PRICE_DECIMALS)
                .map(|places| average.round_dp(places))
                .find(fits)
                .unwrap_or(average)
        });
        InvoiceLine {
            amount: ledger::shown(amount, Some(currency)),
            quantity: Some(if amount < Money::ZERO { -quantity } else { quantity }.to_string()),
            unit: Some(unit),
            unit_price: Some(show_price(price, currency)),
            note,
            from: Some(self.class.days.first.to_string()),
            through: Some(self.class.days.last.to_string()),
            supply: Some(self.class.supply),
            taxes: (0..rates.len()).filter(|at| self.taxes.contains(rates[*at])).collect(),
            ..self.text.clone()
        }
    }
}

/// The lines of a document that is being written.
pub(crate) struct DraftDocument {
    pub(crate) currency: Currency,
    pub(crate) lines: Vec<DraftLine>,
}

impl DraftDocument {
    /// Taxes each line as the schedule does on the line's last day.
    pub(crate) fn taxed(currency: Currency, mut lines: Vec<DraftLine>, schedule: &TaxSchedule<'_>) -> Self {
        for line in &mut lines {
            (line.taxes, line.batch) = (schedule.rates(line.class), 0);
        }
        Self { currency, lines }
    }

    fn rounded(&self, line: &DraftLine) -> Money {
        round(line.exact.to_decimal(), self.currency)
    }

    pub(crate) fn exact(&self) -> Money {
        self.lines.iter().map(|line| line.exact).sum()
    }

    pub(crate) fn net(&self) -> Money {
        self.lines.iter().map(|line| self.rounded(line)).sum()
    }

    /// The distinct taxes, in the order of their first lines.
    fn rates(&self) -> Vec<&TaxRate> {
        let mut rates = Vec::new();
        for rate in self.lines.iter().flat_map(|line| &line.taxes) {
            if !rates.contains(&rate) {
                rates.push(rate);
            }
        }
        rates
    }

    /// The base and the amount of one tax.
    fn levy(&self, rate: &TaxRate) -> [Money; 2] {
        let mut bases = BTreeMap::<usize, Money>::new();
        for line in self.lines.iter().filter(|line| line.taxes.contains(rate)) {
            *bases.entry(line.batch).or_default() += self.rounded(line);
        }
        let tax = |base: &Money| round(base.to_decimal() * rate.percent / Decimal::ONE_HUNDRED, self.currency);
        [bases.values().copied().sum(), bases.values().map(tax).sum()]
    }

    fn tax(&self) -> Money {
        self.rates().into_iter().map(|rate| self.levy(rate)[1]).sum()
    }

    pub(crate) fn total(&self) -> Money {
        self.net() + self.tax()
    }

    /// The entries that make the balance change by exactly the total, given that it has the exact amounts of the lines
    /// except for `refund`. The ledger fills in the number.
    pub(crate) fn entries(
        &self,
        account: &Name,
        sequence: u64,
        (day, at): (Day, u64),
        refund: Money,
    ) -> Vec<LedgerEntry> {
        let parts = [
            ("refund", InvoicePart::Refund, refund),
            ("rounding", InvoicePart::Rounding, self.exact() - self.net()),
            ("tax", InvoicePart::Tax, Money::ZERO - self.tax()),
        ];
        let entry = |(name, part, amount): (&str, InvoicePart, Money)| {
            let item = EntryKind::Invoice { number: String::new(), part };
            LedgerEntry { account: account.clone(), day, id: format!("{name}-{sequence}"), at: Some(at), amount, item }
        };
        parts.into_iter().filter(|(_, _, amount)| *amount != Money::ZERO).map(entry).collect()
    }

    /// Completes a document with these lines and their totals. `exchange` is the seller's currency and the rate to it.
    pub(crate) fn fill(&self, heading: Invoice, exchange: Option<(Currency, Decimal)>) -> Invoice {
        let (rates, net, tax) = (self.rates(), self.net(), self.tax());
        let shown = |amount| ledger::shown(amount, Some(self.currency));
        let levied = |rate: &&TaxRate| {
            let (TaxRate { name, category, percent, reason }, [base, amount]) =
                ((*rate).clone(), self.levy(rate).map(shown));
            InvoiceTax { name, category, percent: percent.to_string(), base, amount, reason }
        };
        let converted = |(currency, rate): (Currency, Decimal)| SellerTax {
            currency: currency.to_string(),
            rate: rate.normalize().to_string(),
            amount: ledger::shown(round(tax.to_decimal().saturating_mul(rate), currency), Some(currency)),
        };
        let overall = (tax.to_decimal() * Decimal::ONE_HUNDRED).checked_div(net.to_decimal()).unwrap_or_default();
        let mut names: Vec<&str> = rates.iter().map(|rate| rate.name.as_str()).collect();
        names.sort_unstable();
        names.dedup();
        let mut jurisdictions = BTreeMap::<Supply, Money>::new();
        for line in self.lines.iter().filter(|line| line.class.has_jurisdiction()) {
            *jurisdictions.entry(line.class.supply).or_default() += self.rounded(line);
        }
        Invoice {
            currency: self.currency.to_string(),
            lines: self.lines.iter().map(|line| line.finish(self.currency, &rates)).collect(),
            net: shown(net),
            tax_name: names.join(", "),
            tax_percent: if let [only] = rates[..] { only.percent } else { overall.round_dp(4).normalize() }
                .to_string(),
            tax: shown(tax),
            total: shown(net + tax),
            taxes: rates.iter().map(levied).collect(),
            seller_tax: exchange.map(converted),
            jurisdictions: jurisdictions
                .into_iter()
                .map(|(jurisdiction, amount)| JurisdictionTotal { jurisdiction, amount: shown(amount) })
                .collect(),
            ..heading
        }
    }
}

/// Rounds to the currency's minor unit, half away from zero.
pub(crate) fn round(amount: Decimal, currency: Currency) -> Money {
    Money::of_charge(amount.round_dp_with_strategy(ledger::places(currency), RoundingStrategy::MidpointAwayFromZero))
}

fn show_price(price: Decimal, currency: Currency) -> String {
    let mut price = price.normalize();
    price.rescale(price.scale().max(ledger::places(currency)));
    price.to_string()
}

/// Splits an amount in proportion to the positive weights, or gives it to `fallback` if there is none. All shares but
/// the last are whole minor units, and they add up exactly.
pub(crate) fn prorate<K: Ord>(
    amount: Money,
    currency: Currency,
    weights: impl IntoIterator<Item = (K, Money)>,
    fallback: K,
) -> Vec<(K, Money)> {
    let mut sums = BTreeMap::<K, Money>::new();
    for (key, weight) in weights {
        *sums.entry(key).or_default() += weight;
    }
    sums.retain(|_, weight| *weight > Money::ZERO);
    let (mut left, mut weight_left, mut shares) = (amount, sums.values().copied().sum::<Money>(), Vec::new());
    let last = sums.pop_last().map_or(fallback, |(key, _)| key);
    for (key, weight) in sums {
        let fraction = weight.to_decimal().checked_div(weight_left.to_decimal()).unwrap_or_default();
        let share = round(left.to_decimal().saturating_mul(fraction), currency);
        (left, weight_left) = (left - share, weight_left - weight);
        shares.extend((share != Money::ZERO).then_some((key, share)));
    }
    shares.extend((left != Money::ZERO).then_some((last, left)));
    shares
}

/// Parses a field of a stored document.
pub(crate) fn stored<T: FromStr>(text: &str) -> Result<T, Error> {
    text.parse().map_err(|_| Error::Unreadable(format!("the value `{text}`")))
}
