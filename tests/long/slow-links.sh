# An import of 300,000 rates over slow and lossy links, beside calls, payments and the loss of a site
scripts/install partitions
use_release_build
limited python3 -B tests/partitions/slow_links.py "$@"
