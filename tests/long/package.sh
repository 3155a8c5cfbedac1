# The package and the tarball in a minimal Debian 12 and 13, and under systemd
scripts/install roots deploy
[ -n "${TANDEM_BIN:-}" ] || make --no-print-directory dist
executable=${TANDEM_BIN:-$CARGO_TARGET_DIR/laid-out/tandem}
limited scripts/check-deb "$executable"
limited scripts/check-distributions package "$executable"
# Status 2 means that this machine cannot boot a private systemd.
limited scripts/check-unit "$executable" || [ $? = 2 ]
