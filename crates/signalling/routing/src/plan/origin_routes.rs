//! Chooses among the routes of one prefix by the caller's origin.

use schema::qualifier::ZoneOrBandName;
use schema::tables::RouteVariant;

/// The route for the most specific of the caller's `origins`, or else one without an origin. Of equals, the first.
pub(super) fn closest<'o>(
    openings: impl Iterator<Item = &'o RouteVariant>,
    origins: &[ZoneOrBandName],
) -> Option<&'o RouteVariant> {
    let ranked = openings.filter_map(|opening| match &opening.origin {
        None => Some((origins.len(), opening)),
        Some(zone) => Some((origins.iter().position(|origin| origin.as_str() == &**zone)?, opening)),
    });
    ranked.min_by_key(|(rank, _)| *rank).map(|(_, opening)| opening)
}

/// Describes when and for which callers the routes of a prefix apply, for a call to which none does.
pub(super) fn conditions(openings: &[RouteVariant]) -> String {
    let condition = |opening: &RouteVariant| {
        let origin = opening.origin.as_ref().map(|zone| format!("for origin {zone}"));
        opening.hours.iter().map(ToString::to_string).chain(origin).collect::<Vec<_>>().join(" ")
    };
    format!("closed: open {}", openings.iter().map(condition).collect::<Vec<_>>().join(" and "))
}
