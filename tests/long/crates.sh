# Property tests with a new seed, and the crates' ignored tests
PROPTEST_RNG_SEED=${PROPTEST_RNG_SEED:-$(date +%s)}
export PROPTEST_RNG_SEED MESH_SEEDS=40 BOOKS_SEEDS=12
echo "PROPTEST_RNG_SEED=$PROPTEST_RNG_SEED"
scripts/install system
cargo test --workspace --tests --no-run
cargo test --release -p call -p fraud -p raft-store -p routing --test '*' --no-run
limited scripts/test "$@"
limited cargo test --release -p call -p fraud -p raft-store -p routing --test '*' -- --ignored --skip figure_ "$@"
