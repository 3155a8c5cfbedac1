# SEEDS=1000 simulated clusters, each with different faults
export SEEDS="${SEEDS:-1000}"
# It is bound by CPU, and takes 20 to 30 minutes on two cores.
seconds_left=$((seconds_left * 2))
optimised_tests --test sim -- --many "$@"
