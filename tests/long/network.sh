# The failover matrix and the deployment guides in network namespaces
scripts/install network
ignored_tests 'binary_id(tests::network)' "$@"
