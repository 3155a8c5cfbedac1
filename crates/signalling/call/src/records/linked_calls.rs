//! The calls that have shared this call's audio. Its CDRs name them, so that an erasure finds their recordings.

use crate::core::CommonState;
use crate::id::CallId;

/// The IDs of the calls that have been linked to this one, including those that have left.
pub(crate) fn linked_call_ids(core: &CommonState) -> &[String] {
    core.caller.as_ref().and_then(|caller| caller.findings.as_ref()).map_or(&[], |findings| &findings.linked_calls)
}

/// Adds the calls that are linked at present, and returns whether one is new. This needs no checkpoint, because that
/// of the link leads to the same result.
pub(crate) fn add_current_links(core: &mut CommonState) -> bool {
    let (Some(caller), Some(path)) = (&mut core.caller, core.leg_pairs.first()) else { return false };
    let links = path.legs.iter().filter(|leg| leg.flow.is_between_calls() && !leg.is_internal_media_endpoint());
    let transferred = links.filter_map(|leg| CallId::in_tag(leg.dialog.remote_tag().as_bytes()));
    let mut has_changed = false;
    for other in transferred.chain(core.media.bridge_members().iter().map(|member| member.other_call)) {
        let known = &mut caller.findings.get_or_insert_default().linked_calls;
        let other = other.to_string();
        if !known.contains(&other) {
            known.push(other);
            has_changed = true;
        }
    }
    has_changed
}
