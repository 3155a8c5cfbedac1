# SEEDS=1000 simulated clusters, each with different faults
export SEEDS="${SEEDS:-1000}"
cargo test --profile simulation -p tests --test sim --no-run
limited cargo test --profile simulation -p tests --test sim -- --many "$@"
