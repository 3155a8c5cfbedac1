# The media and takeover tests with kernel forwarding, and with shared sockets
for TANDEM_TEST_KERNEL in 1 shared; do
    export TANDEM_TEST_KERNEL
    system_tests 'binary_id(tests::chaos) - test(/^(full_size|an_upgrade)/)
        | binary_id(tests::cluster) & test(/::(calls|media_services|menus|recording|siprec|streams|uplink)::/)
        | binary_id(tests::peers) & test(/^(basic|browser|encryption|media|phones|pjsua|tls_failures|transfer)/)' \
        --run-ignored all "$@"
done
