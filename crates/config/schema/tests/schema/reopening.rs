//! A completed port order can be reopened.

use crate::{apply_file, patch_as, row_key, tables_of};
use schema::resource::Audience;
use schema::{NumberStatus, Tables};
use serde_json::json;

const TABLES: &str = "
account = [{ name = 'a', currency = 'EUR' }]
user = [{ name = 'anna', account = 'a', password = 'p', caller = '+442071230001' }]
number = [{ number = '+442071230001', account = 'a', to = 'user:anna', on_busy = 'number:+447700900123', label = 'Sales' }]
port = [{ name = 'out', direction = 'out', account = 'a', numbers = ['+442071230001'] }]
";

fn set_status(tables: &Tables, status: &str) -> Tables {
    patch_as(Audience::Provider, tables, "port:out", json!({ "status": status })).expect(status)
}

#[test]
fn reopened_port_out_has_all_its_settings_back() {
    let open = tables_of(TABLES);
    let completed = set_status(&open, "completed");
    assert_eq!(completed.numbers().values().map(|did| did.status).collect::<Vec<_>>(), [NumberStatus::PortedOut]);
    assert_ne!(completed.get(&row_key("user:anna")), open.get(&row_key("user:anna")), "it has lost its caller ID");
    assert_eq!(open.diff(&set_status(&completed, "requested")).lines(&open), [""; 0]);
}

#[test]
fn file_that_still_lists_the_number_does_not_undo_its_port_out() {
    let completed = set_status(&tables_of(TABLES), "completed");
    let file = &TABLES[..TABLES.find("port = ").unwrap()];
    let (after, kept) = apply_file(&completed, &file.replace(", caller = '+442071230001'", ""), false);
    assert!(completed.diff(&after).is_empty() && kept.contains("order out is completed"), "{kept}");
}
