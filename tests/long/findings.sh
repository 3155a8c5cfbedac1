# Ten silent minutes, and then each kind of finding, with the printed Prometheus configuration and Alertmanager
scripts/install system deploy
use_release_build
limited python3 -B tests/findings/main.py "$@"
