# Variations of node failures, with up to 10,000 calls
ignored_tests 'binary_id(tests::chaos) - test(an_upgrade)' "$@"
