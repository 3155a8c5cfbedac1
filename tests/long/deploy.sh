# Alert rules, dashboards, systemd unit, Helm chart and the manual's site
scripts/install deploy kubernetes docs
limited scripts/check-deploy
limited make --no-print-directory docs
