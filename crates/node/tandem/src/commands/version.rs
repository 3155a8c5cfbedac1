//! The text of `tandem --version`.

use std::sync::LazyLock;

/// The version of everything that a node stores; see `docs/internals/formats.md`.
const DATA_FORMAT_VERSION: u32 = 17;

/// One line that begins with the version, where scripts expect it.
pub(super) static LONG_VERSION: LazyLock<String> = LazyLock::new(|| {
    let (version, commit) = (env!("CARGO_PKG_VERSION"), env!("TANDEM_BUILT_FROM"));
    format!("{version} (commit {commit}, protocol {}, data format {DATA_FORMAT_VERSION})", placement::PROTOCOL_VERSION)
});

#[cfg(test)]
mod tests {
    #[test]
    fn version_has_the_commit_the_protocol_and_the_newest_documented_format() {
        let page = concat!(env!("CARGO_MANIFEST_DIR"), "/../../../docs/internals/formats.md");
        let page = std::fs::read_to_string(page).unwrap();
        let table = page.lines().skip_while(|line| !line.starts_with("| data format"));
        let rows = table.take_while(|line| line.starts_with('|'));
        let newest = rows.filter_map(|row| row.split('|').nth(1)?.trim().parse::<u32>().ok()).max().unwrap();

        let command = crate::commands::command();
        let (short, long) = (command.render_version(), command.render_long_version());
        assert_eq!(short, concat!("tandem ", env!("CARGO_PKG_VERSION"), "\n"));
        assert!(long.starts_with(&format!("{} (commit ", short.trim_end())), "{long}");
        assert!(
            long.ends_with(&format!(", protocol {}, data format {newest})\n", placement::PROTOCOL_VERSION)),
            "{long}"
        );
    }
}
