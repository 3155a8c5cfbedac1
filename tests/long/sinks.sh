# The ClickHouse and Kafka sinks, and a database outage of minutes
scripts/install sinks
export TANDEM_TEST_FEATURES=tandem/kafka
ignored_tests 'binary_id(tests::sinks) - test(/^soak::/)' "$@"
