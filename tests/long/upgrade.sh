# A rolling upgrade with live calls and a prepaid balance, from the last release or BEFORE=FILE, and back
last_release=284ed3d71
if [ -z "${BEFORE:-}" ]; then
    source="$CARGO_TARGET_DIR/release-$last_release"
    BEFORE="$source/target/debug/tandem"
    mkdir -p "$source"
    git archive "$last_release" | tar -x -C "$source"
    TANDEM_COMMIT=$last_release cargo build --locked --manifest-path "$source/Cargo.toml" --target-dir "$source/target"
fi
TANDEM_BEFORE=$(realpath -e "$BEFORE")
export TANDEM_BEFORE
ignored_tests 'binary_id(tests::chaos) & test(an_upgrade)' "$@"
