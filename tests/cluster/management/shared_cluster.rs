//! Scenarios that harm no node and use only rows of their own, and so share one cluster.

use tests::{Cluster, Lab};

use crate::billing::decks;
use crate::config::changes;
use crate::media::announcements;

#[test]
fn decks_announcements_and_concurrent_changes_are_stored() {
    let lab = Lab::shared();
    let cluster = Cluster::three_sites(&lab);
    changes::small_changes_at_all_nodes_at_once(&cluster);
    decks::an_exported_deck_imports_back_unchanged(&lab, &cluster);
    announcements::audio_is_converted_alike_by_command_and_api_and_stays_with_its_account(&cluster);
}
