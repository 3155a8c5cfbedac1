# Property tests with a new seed, and the crates' ignored tests
PROPTEST_RNG_SEED=${PROPTEST_RNG_SEED:-$(date +%s)}
export PROPTEST_RNG_SEED MESH_SEEDS=40 BOOKS_SEEDS=12
echo "PROPTEST_RNG_SEED=$PROPTEST_RNG_SEED"
scripts/install system
cargo test --workspace --tests --no-run
limited scripts/test "$@"
optimised_tests --test call --test fraud --test routing --test tables -- --ignored --skip figure_ "$@"
