# Memory and descriptors level off in MINUTES=60 of mixed traffic
export SOAK_MINUTES="${MINUTES:-60}"
seconds_left=$((seconds_left + SOAK_MINUTES * 60))
ignored_tests 'binary_id(tests::sinks) & test(/^soak::/)' "$@"
