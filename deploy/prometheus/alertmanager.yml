# Example routing: pages are sent immediately, and tickets are grouped. Replace the two empty receivers with your own,
# and keep their secrets in separate files.
route:
  receiver: tickets
  group_by: [alertname, site, trunk]
  group_wait: 30s
  group_interval: 5m
  repeat_interval: 12h
  routes:
    # A carrier's outage fails the calls of many customers, so they are sent as one notification.
    - matchers: ['alertname="CustomerCallsFail"']
      receiver: pages
      group_by: [alertname]
      group_wait: 0s
      group_interval: 1m
      repeat_interval: 1h
    - matchers: ['severity="page"']
      receiver: pages
      group_wait: 0s
      group_interval: 1m
      repeat_interval: 1h

inhibit_rules:
  # When a site is down, suppress the alerts for its individual nodes and gateways.
  - source_matchers: ['alertname="SiteDown"']
    target_matchers: ['alertname=~"NodeDown|NodeNotScraped|NodeSeenByFew|CallsUnprotected|GatewayDownAtSite|LeaseLost|LeaseNearItsEnd"']
    equal: [site]
  # A site without uplink reaches no gateway.
  - source_matchers: ['alertname="UplinkLost"']
    target_matchers: ['alertname="GatewayDownAtSite"']
    equal: [site]
  # A CPU-starved node makes other nodes look slow, so suppress those alerts.
  - source_matchers: ['alertname="NodeStarved"']
    target_matchers: ['alertname="CheckpointLagHigh"']
  - source_matchers: ['alertname="NodeStarved"']
    target_matchers: ['alertname=~"NodeStoodStill|LeaseNearItsEnd"']
    equal: [node]
  - source_matchers: ['alertname="AccountSpendsFarMore"']
    target_matchers: ['alertname=~"AccountSpendsMore|AccountRunsLow"']
    equal: [account]
  # A fall in NER also lowers ASR, so suppress the ASR alert.
  - source_matchers: ['alertname="TrunkNerFell"']
    target_matchers: ['alertname="TrunkAsrFell"']
    equal: [trunk, direction]
  - source_matchers: ['alertname=~"TrunkUnreachable|TrunkDeliversNothing"']
    target_matchers: ['alertname=~"TrunkNerFell|TrunkAsrFell|TrunkDeliversNothing|GatewayDown|GatewayDownAtSite"']
    equal: [trunk]
  # A trunk's own alerts say more than a finding about its calls.
  - source_matchers: ['alertname=~"TrunkUnreachable|TrunkDeliversNothing|TrunkNerFell"']
    target_matchers: ['alertname=~"CriticalFinding|WarningFinding"']
    equal: [trunk]
  # A fault that affects all customers is not reported for each of them.
  - source_matchers: ['alertname=~"CallsFail|CallsStopped|PhonesGone"']
    target_matchers: ['alertname=~"CustomerCallsFail|CustomerWentQuiet|CustomerPhonesGone"']

receivers:
  - name: pages
  - name: tickets
