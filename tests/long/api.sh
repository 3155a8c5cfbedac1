# The HTTP API against its OpenAPI document, with Schemathesis
scripts/install api
use_release_build
limited scripts/check-api "$TANDEM_BIN" "$@"
