# SIPp under load, Kamailio as recorder and verifier, and ten-minute holds
scripts/install bench stir
ignored_tests 'binary_id(tests::peers) - test(/^long_hold::/)' --no-tests warn "$@"
# These mostly wait, so they run together.
ignored_tests 'binary_id(tests::peers) & test(/^long_hold::/)' --no-tests warn --test-threads 6 "$@"
