//! The conversion of a store between plain text and keys.

use crate::fixture::{EVERY_KIND, Fixture, open};
use raft_store::{Keyring, Options, TableStoreError};

const KEY_A: &str = "YWFhYWFhYWFhYWFhYWFhYWFhYWFhYWFhYWFhYWFhYWE=";
const KEY_B: &str = "YmJiYmJiYmJiYmJiYmJiYmJiYmJiYmJiYmJiYmJiYmI=";

#[tokio::test]
async fn rows_and_history_survive_each_change_of_key_and_a_missing_key_changes_nothing() {
    let dir = tempfile::tempdir().unwrap();
    let with =
        |lines: &[&str]| Options { keys: Keyring::parse(&lines.join("\n")).unwrap(), ..Options::new(dir.path()) };
    let fixture = Fixture::open(dir.path()).await.unwrap();
    fixture.apply(EVERY_KIND).await.unwrap();
    let (rows, history) = (fixture.rows(), fixture.handle.show(1).await.unwrap());
    fixture.close().await;
    for (keys, lacking) in [
        (&[KEY_A][..], Some(KEY_B)),
        (&[KEY_B, KEY_A], Some(KEY_A)),
        (&[KEY_B], Some("none")),
        (&["none", KEY_B], None),
        (&["none"], None),
    ] {
        let fixture = Fixture::with(with(keys)).await.unwrap();
        assert!(fixture.rows() == rows && fixture.handle.show(1).await.unwrap() == history, "{keys:?}");
        fixture.close().await;
        if let Some(lacking) = lacking {
            let error = open(&with(&[lacking])).map(drop).unwrap_err();
            assert!(
                matches!(error, TableStoreError::Database { .. }) && error.to_string().contains("key_file"),
                "{error}"
            );
        }
    }
}
