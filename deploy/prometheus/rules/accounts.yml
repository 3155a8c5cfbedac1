# Alerts for fraud incidents, and for accounts with a rate deck (`sell_deck`) that spend far more than usual.
#
# spent      The cost of an account's calls that ended in the last hour, plus the cost so far of its active calls, in
#            the account's currency.
#
# Accounts with less than four days of history have no baseline, so NewAccountSpendsMuch uses fixed amounts.
groups:
  - name: tandem-accounts
    interval: 1m
    rules:
      - alert: FalseAnswers
        expr: max by (trunk) (max_over_time(tandem_routes_demoted{reason="false_answers"}[30m])) > 0
        labels: {severity: ticket}
        annotations:
          summary: "Trunk {{ $labels.trunk }} gives false answers, and is demoted"
          description: The console's page Vendors lists the destinations, and the calls for a claim.
          runbook_url: "{{ $externalURL }}/consoles/alerts.html#falseanswers"
      - alert: FraudSuspected
        expr: |
          max by (account) (tandem_fraud_incidents{action="alert"})
          unless on (account) tandem_fraud_incidents{action!="alert"}
        labels: {severity: page}
        annotations:
          summary: "Account {{ $labels.account }} has a fraud incident, and its calls are not blocked"
          description: >-
            `tandem fraud --account {{ $labels.account }}` lists the incident. Stop the calls with `tandem fraud stop`,
            or close the incident with `tandem fraud undo`.
          runbook_url: "{{ $externalURL }}/consoles/alerts.html#fraudsuspected"
      - alert: FraudBlocked
        expr: max by (account) (tandem_fraud_incidents{action!="alert"})
        labels: {severity: ticket}
        annotations:
          summary: "Fraud control blocks calls of account {{ $labels.account }}"
          description: >-
            Contact the customer and change the stolen password. `tandem fraud undo` then lifts the block.
          runbook_url: "{{ $externalURL }}/consoles/alerts.html#fraudblocked"
      - alert: ScheduledChangeFailed
        expr: max(tandem_schedules_failed) > 0
        labels: {severity: page}
        annotations:
          summary: "A scheduled change was not made"
          description: >-
            `tandem schedule` shows the error. If it was a cut-over, calls to the number may fail until the change is
            made by hand.
          runbook_url: "{{ $externalURL }}/consoles/alerts.html#scheduledchangefailed"
      - alert: EmergencyCallFailed
        expr: sum by (node, site) (increase(tandem_emergency_calls_total{result="failed"}[10m])) > 0
        labels: {severity: page}
        annotations:
          summary: "An emergency call has failed on {{ $labels.node }} in {{ $labels.site }}"
          description: "`tandem doctor` names the call. Contact the caller, then repair the route."
          runbook_url: "{{ $externalURL }}/consoles/alerts.html#emergencycallfailed"
      - alert: EssentialCallsBroken
        expr: max by (kind) (tandem_essential_calls_broken{kind=~"emergency|helpline"}) > 0
        for: 10m
        labels: {severity: ticket}
        annotations:
          summary: "Some customers' {{ $labels.kind }} calls would fail"
          description: "`tandem doctor` lists them with the reason."
          runbook_url: "{{ $externalURL }}/consoles/alerts.html#essentialcallsbroken"
      - alert: MonthNotClosed
        expr: max(tandem_accounts_unclosed) > 0
        for: 6h
        labels: {severity: ticket}
        annotations:
          summary: "Last month's invoices were not all issued"
          description: "`tandem invoices close MONTH --dry-run` shows why."
          runbook_url: "{{ $externalURL }}/consoles/alerts.html#monthnotclosed"
      - alert: MailNotSent
        expr: sum(max by (status) (tandem_mail_unsent{status=~"retrying|failed"})) > 0
        for: 30m
        labels: {severity: ticket}
        annotations:
          summary: "Mail to customers is not being sent"
          description: "`tandem mail --failed` shows the errors."
          runbook_url: "{{ $externalURL }}/consoles/alerts.html#mailnotsent"
      # Only the Raft leader exports this counter. After a leader change, the new leader continues from the same value.
      - record: account:tandem_account_charged:max
        expr: max by (account) (tandem_account_charged_total)
      - record: account:tandem_account_spent:sum1h
        expr: |
          increase(account:tandem_account_charged:max[1h])
            + (sum by (account) (tandem_account_unbilled) or account:tandem_account_charged:max * 0)
      # The busiest hour of the past week. The last day is excluded, so that ongoing fraud does not become the baseline.
      - record: account:tandem_account_spent:highest1h
        expr: max_over_time(account:tandem_account_spent:sum1h[7d:30m] offset 1d)
      # Most likely toll fraud. The minimum for a page is 50 currency units per hour; raise it for low-value currencies.
      - alert: AccountSpendsFarMore
        expr: |
          account:tandem_account_spent:sum1h > 50
          and account:tandem_account_spent:sum1h > 5 * account:tandem_account_spent:highest1h
          and max_over_time(account:tandem_account_spent:sum1h[1d] offset 4d)
        for: 1m
        labels: {severity: page}
        annotations:
          summary: "Account {{ $labels.account }} spent {{ $value | humanize }} in one hour, over five times its weekly peak"
          description: >-
            This is most likely toll fraud through a stolen password or a compromised PBX. `tandem cdr --account
            {{ $labels.account }}` shows the destinations. Stop the calls with `tandem accounts suspend
            {{ $labels.account }} --hangup`, then contact the customer.
          runbook_url: "{{ $externalURL }}/consoles/alerts.html#accountspendsfarmore"
      # The amounts are in the account's currency. In the first four days of a Prometheus server every account looks
      # new, so only the cost of active calls counts, which is small for ordinary traffic.
      - alert: NewAccountSpendsMuch
        expr: |
          (
            sum by (account) (tandem_account_unbilled) > 100
            or account:tandem_account_spent:sum1h > 200 and on () account:tandem_account_spent:sum1h offset 4d
          )
          unless max_over_time(account:tandem_account_spent:sum1h[1d] offset 4d)
        labels: {severity: page}
        annotations:
          summary: "New account {{ $labels.account }} has spent {{ $value | printf \"%.0f\" }} in a short time"
          description: >-
            This may be toll fraud. `tandem calls --account {{ $labels.account }}` shows the destinations. Stop the calls
            with `tandem accounts suspend {{ $labels.account }} --hangup`.
          runbook_url: "{{ $externalURL }}/consoles/alerts.html#newaccountspendsmuch"
      - alert: AccountSpendsMore
        expr: |
          account:tandem_account_spent:sum1h > 50
          and account:tandem_account_spent:sum1h > 2 * account:tandem_account_spent:highest1h
          and max_over_time(account:tandem_account_spent:sum1h[1d] offset 4d)
        for: 5m
        labels: {severity: ticket}
        annotations:
          summary: "Account {{ $labels.account }} spent {{ $value | humanize }} in one hour, over twice its weekly peak"
          description: >-
            This may be a calling campaign or normal growth. Ask the customer whether it is intended. The account's
            `cps` and `channels` throttle the traffic, and `daily_spend_limit` caps it.
          runbook_url: "{{ $externalURL }}/consoles/alerts.html#accountspendsmore"
