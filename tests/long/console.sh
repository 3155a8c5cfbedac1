# All console tasks in Chromium, single sign-on and nginx
ignored_tests 'binary_id(tests::console)' "$@"
