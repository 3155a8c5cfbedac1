# `tandem init` and `tandem join` from the package, under systemd on Debian 13 in QEMU
scripts/install roots qemu
use_release_build
limited scripts/check-install "$TANDEM_BIN"
