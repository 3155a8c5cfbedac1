//! `[[plan]]` and `[[plan.route]]`: routing by prefix.

use super::RoutePolicy;
use super::{Name, words};
use crate::column::field::FieldDeclaration;
use crate::column::fields::FieldReader;
use crate::column::syntax::{
    BOOLEAN_SYNTAX, NAME_SYNTAX, OPENING_HOURS_SYNTAX, PER_MINUTE_PRICE_SYNTAX, PREFIX_SYNTAX, TEXT_SYNTAX,
    ValueSyntax, keyword, name_of, range, seconds,
};
use crate::column::table::flattened;
use crate::column::table::{implied, table, tables};
use crate::column::value::{SpannedTomlValue, ValueResult, money, one_prefix, problem, text};
use crate::country::code_of;
use crate::digits::Prefix;
use crate::hours::Hours;
use rust_decimal::Decimal;
use serde::{Deserialize, Serialize};
use std::collections::BTreeSet;
use std::sync::Arc;

words! {
    /// How the trunks of a route are ordered.
    Order {
        /// By `priority`, with ties resolved by `weight`.
        Priority = "priority",
        /// Cheapest first (LCR).
        Cost = "cost",
        /// Best measured quality first.
        Quality = "quality",
        /// In random order, weighted by `weight`.
        Weight = "weight",
    }
}

table! {
    /// A routing plan maps destination prefixes to trunks.
    #[section(heading = "`[[plan]]`", child = routes())]
    #[check(check_plan)]
    #[derive(Clone, PartialEq, Debug, Serialize, Deserialize)]
    pub struct PlanHead {
        /// Unique plan name.
        name: Name = NAME_SYNTAX.required(),
        /// Your own identifier for this row, such as its key in your billing system. It need not be unique. The API can
        /// filter by it.
        #[serde(default)]
        external_id: Option<Name> = TEXT_SYNTAX.optional().since(9).provider_only(),
        /// How the trunks of a route are ordered. See [least-cost routing (LCR)](#least-cost-routing) and
        /// [quality-based routing](#quality-based-routing).
        order: Order = keyword().or(Order::Priority).always_exported(),
        /// Minimum margin. Trunks on which a call would earn less are skipped.
        margin: Option<Decimal> = PER_MINUTE_PRICE_SYNTAX
            .called(r#"amount per minute, or a percentage of the sell price such as `"5%"`"#)
            .read_by(money)
            .optional()
            .only_if(|fields| !has_percent_margin(fields)),
        /// Minimum margin as a percentage of the sell price. Mutually exclusive with `margin`.
        #[serde(default)]
        margin_percent: Option<Decimal> = ValueSyntax::new("percentage", percentage, |percent| format!("{percent}%"))
            .optional()
            .key("margin")
            .only_if(has_percent_margin)
            .since(5),
        /// A call of this duration must earn the `margin` too; see [Short calls](#short-calls).
        #[serde(default)]
        short_call_seconds: Option<u32> = seconds(1..=179).optional().since(10),
        /// What the plan requires of its trunks.
        #[serde(default, skip_serializing_if = "Option::is_none")]
        policy: Option<Box<RoutePolicy>> = flattened().if_any_set(),
    }
}

table! {
    /// A call uses the route with the longest matching prefix among those active at that time. A route is identified by
    /// its prefix, its `hours` and its `origin`.
    #[section(heading = "`[[plan.route]]`")]
    #[check(check_route)]
    #[derive(Clone, PartialEq, Debug, Serialize, Deserialize)]
    pub struct Route {
        /// The plan that the route belongs to.
        plan: Name = implied(),
        /// Destination prefix. `""` is the default route. It may be a
        /// [network code](../routing/numbers.md#routing-numbers) such as `"49D123"`.
        prefix: Prefix = route_prefix().required(),
        /// The trunks to try, in order.
        trunks: Arc<[RouteTrunk]> = tables::<RouteTrunk>("tables")
            .convert::<Arc<[RouteTrunk]>>(|trunks, _| Some(trunks.into()), |trunks| trunks.to_vec())
            .required()
            .label("names or [tables](#trunks-of-a-route)"),
        /// Time-of-day schedule, such as `"Mon-Fri 08:00-18:00 Europe/Berlin"` or `"daily 22:00-06:00 Europe/London"`.
        /// Separate several periods with `;`. If unset, the route is always active.
        hours: Option<Hours> = OPENING_HOURS_SYNTAX.optional(),
        /// Restricts the route to callers in this [zone](#zone), or to those without a valid caller ID. Other callers
        /// use the prefix's route without `origin`, or else a shorter prefix.
        #[serde(default)]
        origin: Option<Name> = name_of("zone").optional().label(r#"name of a zone, or `"invalid"`"#).since(10),
        /// Replaces the plan's `order` for this route.
        #[serde(default, skip_serializing_if = "Option::is_none")]
        order: Option<Order> = keyword().optional().since(21),
        /// What the route requires of its trunks.
        #[serde(default, skip_serializing_if = "Option::is_none")]
        policy: Option<Box<RoutePolicy>> = flattened().if_any_set(),
    }
}

table! {
    /// Each entry of `trunks` is a trunk name or an inline table:
    /// `trunks = ["alpha", { trunk = "beta", weight = 30 }]`.
    #[section(heading = "Trunks of a route", string_means = "trunk")]
    #[derive(Clone, PartialEq, Eq, Debug, Hash, Serialize, Deserialize)]
    pub struct RouteTrunk {
        /// The egress trunk. It must be configured to receive calls.
        trunk: Name = name_of("trunk").required(),
        /// Trunks with a lower value are tried first.
        priority: Option<u16> = range(0..=65_535).optional().unset("position in the list, starting at 1"),
        /// Relative share of calls among trunks of equal priority.
        weight: u16 = range(0..=65_535).or(100),
        /// Allow a call to be routed back to its ingress trunk. A call that a DID forwards to another number does not
        /// need it. If the ingress account has a `sell_deck`, this also allows that account's other trunks that have a
        /// `buy_deck`.
        hairpin: bool = BOOLEAN_SYNTAX.or(false),
        /// The percentage of the route's calls that try this trunk first, whatever the `order`.
        #[serde(default, skip_serializing_if = "Option::is_none")]
        percent: Option<u16> = range(1..=100).optional().since(21),
    }
}

fn route_prefix() -> FieldDeclaration<Prefix> {
    fn read(value: &SpannedTomlValue<'_>) -> ValueResult<Prefix> {
        let has_country = |text: &&str| !text.starts_with('+') && code_of(Prefix::leading(text)).is_some();
        let code = || Prefix::of_route(text(value).ok().filter(has_country)?).ok();
        one_prefix(value, "plan.route").or_else(|problem| code().ok_or(problem))
    }
    ["C", "D", "E", "F"]
        .into_iter()
        .fold(PREFIX_SYNTAX.read_by(read).field(), |field, digit| field.value_since(digit, 18))
}

fn routes() -> FieldDeclaration<Vec<Route>> {
    tables("routes").named("route", "The plan's routes, written as `[[plan.route]]`")
}

fn check_plan(row: &PlanHead, fields: &FieldReader<'_, '_>) {
    if row.short_call_seconds.is_some() && !fields.has("margin") {
        fields.wrong("short_call_seconds", "`short_call_seconds` needs a margin", "write `margin = \"0\"` too");
    }
}

fn check_route(Route { trunks, .. }: &Route, fields: &FieldReader<'_, '_>) {
    if fields.is_empty_list("trunks") {
        fields.wrong("trunks", "the route's list of trunks is empty", "name at least one trunk");
    }
    let total: u32 = trunks.iter().filter_map(|item| item.percent).map(u32::from).sum();
    if total > 100 {
        fields.wrong("trunks", &format!("the trunks' `percent` adds up to {total}"), "share at most 100");
    }
    let mut seen = BTreeSet::new();
    if let Some(item) = trunks.iter().find(|&item| !seen.insert(&item.trunk)) {
        fields.wrong("trunks", &format!("trunk `{}` is listed twice", item.trunk), "remove one of them");
    }
}

fn has_percent_margin(fields: &FieldReader<'_, '_>) -> bool {
    fields.text("margin").is_some_and(|text| text.trim_end().ends_with('%'))
}

fn percentage(value: &SpannedTomlValue<'_>) -> ValueResult<Decimal> {
    let percent = text(value)?.trim_end().strip_suffix('%').unwrap_or_default();
    match Decimal::from_str_exact(percent.trim()) {
        Ok(percent) if percent <= Decimal::ONE_HUNDRED => Ok(percent),
        Ok(_) => problem(value, "a margin cannot exceed the sell price", "write at most \"100%\""),
        Err(_) => problem(
            value,
            "the margin is not a valid percentage of the price",
            "write for example \"5%\", or \"0.0020\" a minute",
        ),
    }
}
