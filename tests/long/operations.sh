# Alerts and a night of incidents against Prometheus
scripts/install network
ignored_tests 'binary_id(tests::operations)' "$@"
