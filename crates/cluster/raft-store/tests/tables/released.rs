//! The table stores of earlier releases, as their nodes left them when killed. `released` has one directory per
//! protocol version.

use crate::fleet::{Fleet, ScratchDir, until};
use std::fs;
use std::path::Path;

/// The nodes stood there.
const ADDRESS: &str = "127.78.0.1:7060";

fn copy(release: &str, to: &Path) {
    let from = Path::new(env!("CARGO_MANIFEST_DIR")).join("tests/tables/released").join(release).join("db");
    let to = to.join("db");
    fs::create_dir_all(&to).unwrap();
    for file in fs::read_dir(from).unwrap() {
        let file = file.unwrap();
        fs::copy(file.path(), to.join(file.file_name())).unwrap();
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn the_tables_of_each_release_open_whole_and_go_to_new_nodes() {
    for release in ["protocol-3", "protocol-4"] {
        let base = ScratchDir::new();
        copy(release, &base.path().join("tables1"));
        let mut fleet = Fleet::at(base.path(), 1).await;
        fleet.is_at(1, ADDRESS);
        let handle = &fleet.leader().await.handle;
        let history = handle.history();
        let made: Vec<_> = history.iter().map(|info| (info.added, info.changed, info.rollback_to)).collect();
        assert_eq!(made, [(2, 0, None), (40, 0, None), (0, 1, None), (0, 1, Some(2))], "{release}");
        let tables = handle.view().tables().to_toml();
        assert_eq!((tables.matches("[[deck.rate]]").count(), tables.contains("USD")), (40, false), "{release}");
        fleet.node(1).add("later").await.unwrap();
        fleet.add().await;
        until("all is there", || fleet.node(2).has("later")).await;
        let [old, new] = [1, 2].map(|number| fleet.node(number).handle.view());
        assert_eq!(old.tables(), new.tables(), "{release}");
    }
}
