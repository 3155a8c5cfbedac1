//! Builds a report's rows, each with the search that lists its CDRs.

use crate::bundles::{BundleCredit, refunds};
use crate::fees::{FeeRevenue, group_fees};
use crate::figures::{TrafficFigures, TrafficSide};
use crate::range::{TimeRange, TimeRangeInput};
use cdr::{Dimension, Error, Filter, GroupKey, GroupTotals, Measures, OutcomeFilter, Period, Store, TotalsQuery};
use primitives::clock::Wall;
use std::collections::btree_map::Entry;
use std::collections::{BTreeMap, BTreeSet};

/// The most CDRs that a report by SIP code reads.
const MAX_SIP_CODE_SCAN_CDRS: usize = 5_000_000;
/// The most rows in a report.
pub const MAX_ROWS: usize = 50_000;

/// What a report is about.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub enum Kind {
    /// Volume and quality.
    #[default]
    Traffic,
    /// What customers pay, per currency.
    Spend,
    /// Revenue and cost, per currency.
    Profit,
    /// The calls of each egress trunk or, if the report names accounts and no trunks, of each account.
    Availability,
}

/// The definition of a report.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub struct Request {
    /// What it is about.
    pub kind: Kind,
    /// Its range.
    pub times: TimeRangeInput,
    /// Counts only facts with these values.
    pub only: Vec<(Dimension, String)>,
    /// The dimensions to group by, in addition to those that the kind implies.
    pub by: Vec<Dimension>,
    /// The period to group by.
    pub period: Option<Period>,
    /// Also groups by the SIP status code. The store has no sums for that, so every CDR is read.
    pub by_sip_code: bool,
    /// The IANA time zone of the range and the periods.
    pub timezone: String,
    /// The accounts whose rows use another time zone, with that zone. Requires grouping by payer.
    pub account_zones: BTreeMap<String, String>,
    /// If the report is for a customer: its own trunks. Rows then name no other trunk, and only destinations from the
    /// customer's rate deck. The caller must limit `only` to that payer, and allow no dimension of the vendor side.
    pub customer_trunks: Option<BTreeSet<String>>,
    /// The credits to deduct from the revenue.
    pub bundle_credits: Vec<BundleCredit>,
    /// The fees to add to the revenue.
    pub fees: Vec<FeeRevenue>,
    /// For a profit report: the reseller of each account that has one. Such an account's costs count as its reseller's,
    /// and what it pays is not our revenue.
    pub resellers: BTreeMap<String, String>,
    /// The groups that have a row in every period up to now, even without calls.
    pub always_listed: Vec<GroupKey>,
}

/// One group of a report.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Row {
    /// The name of its period, in local time.
    pub period: Option<String>,
    /// The values of the grouped dimensions.
    pub key: GroupKey,
    /// Its figures.
    pub figures: TrafficFigures,
    /// The search that lists its CDRs.
    pub search: Filter,
}

/// A finished report.
#[derive(Clone, Debug)]
pub struct Report {
    /// The range in the request's own time zone.
    pub range: TimeRange,
    /// The groups, sorted by period and key.
    pub rows: Vec<Row>,
    /// The sums of all rows by currency, which is empty in a report without amounts.
    pub totals: Vec<(String, TrafficFigures)>,
}

impl Request {
    /// All dimensions that the rows are grouped by.
    #[must_use]
    pub fn dimensions(&self) -> Vec<Dimension> {
        let implied = match self.kind {
            Kind::Traffic => None,
            Kind::Spend | Kind::Profit => Some(Dimension::Currency),
            Kind::Availability if self.side() == TrafficSide::Customer => Some(Dimension::Payer),
            Kind::Availability => Some(Dimension::EgressTrunk),
        };
        self.by.iter().copied().chain(implied.filter(|implied| !self.by.contains(implied))).collect()
    }

    /// The vendor side if the report is grouped or filtered by vendor or egress trunk.
    #[must_use]
    pub fn side(&self) -> TrafficSide {
        let names = |wanted| self.by.contains(&wanted) || self.only.iter().any(|(dimension, _)| *dimension == wanted);
        let is_vendor = names(Dimension::Vendor)
            || names(Dimension::EgressTrunk)
            || self.kind == Kind::Availability && !names(Dimension::Payer);
        if is_vendor { TrafficSide::Vendor } else { TrafficSide::Customer }
    }

    /// Computes the report, with one query for each time zone.
    ///
    /// # Errors
    /// The store failed, the range or a time zone is invalid, or there are more than [`MAX_ROWS`] rows.
    pub fn run(&self, store: &dyn Store, now: Wall) -> Result<Report, Error> {
        let (side, mut rows) = (self.side(), Vec::new());
        for zone in self.account_zones.values().chain([&self.timezone]).collect::<BTreeSet<_>>() {
            let range = self.times.resolve(zone, now)?;
            for ((start, key, sip_code), sums) in self.groups(store, zone, &range, now)? {
                let figures = TrafficFigures { side, sums };
                if self.is_listed(&key, &figures) {
                    let period = self.period.zip(start).and_then(|(period, start)| range.label(period, start));
                    rows.push(Row {
                        period,
                        search: Filter { sip_code, ..self.search(&range, start, &key) },
                        key,
                        figures,
                    });
                }
            }
            if rows.len() > MAX_ROWS {
                return Err(Error::Invalid(format!("more than {MAX_ROWS} rows; shorten the range or group by less")));
            }
        }
        let dimensions = self.dimensions();
        // Hours sort by time. Days and months sort by name, because they begin at another time in each zone.
        let hour = |row: &Row| row.search.since.filter(|_| self.period == Some(Period::Hour));
        let values = |row: &Row| dimensions.iter().map(|it| row.key.get(*it).to_owned()).collect::<Vec<_>>();
        rows.sort_by_cached_key(|row| (hour(row), row.period.clone(), values(row)));
        let mut totals = BTreeMap::<String, Measures>::new();
        for row in &rows {
            *totals.entry(row.key.currency.clone()).or_default() += row.figures.sums;
        }
        let totals = totals.into_iter().map(|(currency, sums)| (currency, TrafficFigures { side, sums })).collect();
        Ok(Report { range: self.times.resolve(&self.timezone, now)?, rows, totals })
    }

    /// Moves the group of a reseller's customer to the reseller, without its revenue. Returns whether the group passes the
    /// filter by payer, which the store could not apply.
    fn fold_into_reseller(&self, key: &mut GroupKey, measures: &mut Measures) -> bool {
        if self.resellers.is_empty() {
            return true;
        }
        if let Some(reseller) = self.resellers.get(&key.payer) {
            key.payer.clone_from(reseller);
            *measures = Measures { revenue: cdr::Amount(0), charges: 0, billed_seconds: 0, ..*measures };
        }
        let is_selected =
            self.only.iter().all(|(dimension, value)| *dimension != Dimension::Payer || *value == key.payer);
        if !self.by.contains(&Dimension::Payer) {
            key.payer.clear();
        }
        is_selected
    }

    /// The sums of the accounts in one time zone, without the names that a customer must not see.
    fn groups(&self, store: &dyn Store, zone: &str, range: &TimeRange, now: Wall) -> Result<MeasuresByGroup, Error> {
        let dimensions = self.dimensions();
        let mut query = TotalsQuery {
            since: range.since,
            until: range.until,
            only: self.only.clone(),
            by: dimensions.clone(),
            period: self.period,
            timezone: Some(zone.to_owned()),
        };
        if !self.resellers.is_empty() {
            query.only.retain(|(dimension, _)| *dimension != Dimension::Payer);
            if !query.by.contains(&Dimension::Payer) {
                query.by.push(Dimension::Payer);
            }
        }
        let filters_destination = self.only.iter().any(|(dimension, _)| *dimension == Dimension::Destination);
        let mut groups = MeasuresByGroup::new();
        let is_in_zone = |account: &str| self.account_zones.get(account).unwrap_or(&self.timezone) == zone;
        let refunds = refunds(store, &query, self.bundle_credits.iter().filter(|credit| is_in_zone(&credit.account)))?;
        let fees = group_fees(&query, self.fees.iter().filter(|fee| is_in_zone(&fee.account)))?;
        let of_ledger = refunds.into_iter().chain(fees).map(|group| (None, group));
        for (sip_code, GroupTotals { start, mut key, mut measures }) in
            self.totals(store, &query, range)?.into_iter().chain(of_ledger)
        {
            if !self.fold_into_reseller(&mut key, &mut measures) || !is_in_zone(&key.payer) {
                continue;
            }
            if let Some(trunks) = &self.customer_trunks {
                if measures.sell_named == 0 {
                    // A match would confirm a name in a vendor's deck.
                    if filters_destination {
                        continue;
                    }
                    key.destination.clear();
                }
                if !trunks.contains(&key.ingress_trunk) {
                    key.ingress_trunk.clear();
                }
            }
            *groups.entry((start, key, sip_code)).or_default() += measures;
        }
        if !self.always_listed.is_empty() {
            let begun = |period| range.starts(period).take_while(|start| *start <= now).take(MAX_ROWS + 1);
            let starts = self.period.map_or_else(|| vec![None], |period| begun(period).map(Some).collect());
            let keys = self.always_listed.iter().filter(|key| is_in_zone(&key.payer));
            for group in
                keys.flat_map(|key| starts.iter().map(move |start| (*start, key.clone(), None))).take(MAX_ROWS + 1)
            {
                groups.entry(group).or_default();
            }
        }
        Ok(groups)
    }

    /// The groups of `query`, each with its SIP code if the report has that.
    fn totals(
        &self,
        store: &dyn Store,
        query: &TotalsQuery,
        range: &TimeRange,
    ) -> Result<Vec<(Option<u16>, GroupTotals)>, Error> {
        if !self.by_sip_code {
            return Ok(store.totals(query)?.groups.into_iter().map(|group| (None, group)).collect());
        }
        let ungrouped = Self { only: self.only.clone(), ..Self::default() };
        let (mut groupers, mut scanned) = (BTreeMap::new(), 0);
        cdr::scan(store, Filter { outcome: None, ..ungrouped.search(range, None, &GroupKey::default()) }, |row| {
            scanned += 1;
            if scanned > MAX_SIP_CODE_SCAN_CDRS {
                return Err(Error::Invalid(format!(
                    "more than {MAX_SIP_CODE_SCAN_CDRS} CDRs; shorten the range or add a filter"
                )));
            }
            let grouper = match groupers.entry(row.get(cdr::Column::SipCode).parse().ok()) {
                Entry::Occupied(known) => known.into_mut(),
                Entry::Vacant(new) => new.insert(cdr::TotalsAggregator::new(query)?),
            };
            cdr::TotalsContribution::of(row)
                .iter()
                .try_for_each(|fact| grouper.add(row.ended(), &fact.key, fact.measures))
        })?;
        Ok(groupers
            .into_iter()
            .flat_map(|(code, it)| it.finish().groups.into_iter().map(move |group| (code, group)))
            .collect())
    }

    fn is_listed(&self, key: &GroupKey, figures: &TrafficFigures) -> bool {
        let sums = &figures.sums;
        match self.kind {
            Kind::Traffic => figures.attempts() > 0 || sums.duration_ms > 0,
            Kind::Spend => sums.has_charges(),
            Kind::Profit => sums.has_charges() || sums.cost.0 != 0,
            Kind::Availability => {
                let subject = if figures.side == TrafficSide::Vendor { &key.egress_trunk } else { &key.payer };
                !subject.is_empty() && (sums.attempts > 0 || !self.always_listed.is_empty())
            }
        }
    }

    fn search(&self, range: &TimeRange, start: Option<Wall>, key: &GroupKey) -> Filter {
        let end = self.period.zip(start).and_then(|(period, start)| range.end_of(period, start));
        let mut filter = Filter {
            since: Some(start.map_or(range.since, |start| start.max(range.since))),
            until: Some(end.map_or(range.until, |end| end.min(range.until))),
            outcome: match (self.kind, self.side()) {
                (Kind::Spend | Kind::Profit, _) => Some(OutcomeFilter::Answered),
                (Kind::Traffic | Kind::Availability, TrafficSide::Customer) => Some(OutcomeFilter::Final),
                (Kind::Traffic | Kind::Availability, TrafficSide::Vendor) => None,
            },
            ..Filter::default()
        };
        let grouped = self.dimensions().into_iter().map(|dimension| (dimension, key.get(dimension)));
        // In a customer's report, an empty value also stands for the hidden ones.
        let grouped = grouped.filter(|(_, value)| !value.is_empty() || self.customer_trunks.is_none());
        for (dimension, value) in grouped.chain(self.only.iter().map(|(dimension, value)| (*dimension, &**value))) {
            let condition = match dimension {
                Dimension::Payer => &mut filter.payer,
                Dimension::IngressTrunk => &mut filter.ingress_trunk,
                Dimension::Vendor => &mut filter.vendor,
                Dimension::EgressTrunk => &mut filter.egress_trunk,
                Dimension::Destination => &mut filter.destination,
                Dimension::Currency => continue,
            };
            *condition = Some(value.to_owned());
        }
        filter
    }
}

type MeasuresByGroup = BTreeMap<(Option<Wall>, GroupKey, Option<u16>), Measures>;
