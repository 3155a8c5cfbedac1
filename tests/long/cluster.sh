# Variations of cluster faults, overload, and S3 with MinIO
scripts/install s3
ignored_tests 'binary_id(tests::cluster) - test(/^signalling::overload::/)' --no-tests warn --test-threads $(($(nproc) * 3)) "$@"
ignored_tests 'binary_id(tests::cluster) & test(/^signalling::overload::/)' --no-tests warn "$@"
