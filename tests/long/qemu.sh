# Kernel forwarding on Linux 6.1 and 6.12 under QEMU
scripts/install system qemu
use_release_build
limited scripts/check-kernels "$TANDEM_BIN" "$@"
