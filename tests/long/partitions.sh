# Calls and their charges through ten minutes of partitions and crashes, for each of SEEDS="1 2 3"
scripts/install partitions
use_release_build
limited python3 -B tests/partitions/main.py "$@"
