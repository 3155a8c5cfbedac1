# Alerts for single customers, however few calls they send. The terms are defined as follows:
#
# customer   A trunk that sends calls, or the SIP users of an account; `trunk` is then empty.
# delivered  Answered, busy, unanswered or cancelled, as in NER.
# streak     The number of calls that went wrong since the customer's last minute with a delivered call. It is dropped
#            after 30 minutes without another such call. Its `kind` is one of:
#              failed           any failure, in a minute without rejections for a limit, credit or a block
#              blocked          rejected for lack of credit, or as not allowed
#              unauthenticated  rejected before authentication, so that a stranger can cause it
groups:
  # The one-minute increases are added up over time, so the interval must stay one minute.
  - name: tandem-customers
    interval: 1m
    rules:
      # These counters appear with their first call, which increase() would miss. A series that is new on a node that
      # was already scraped therefore counts in full.
      - record: customer_result:tandem_customer_calls:increase1m
        expr: |
          sum by (account, trunk, result) (
            (tandem_customer_calls_total unless tandem_customer_calls_total offset 1m) and on (node) up offset 1m == 1
              or increase(tandem_customer_calls_total[1m])
          ) > 0
      - record: customer_reason:tandem_calls_rejected:increase1m
        expr: |
          sum by (account, trunk, reason) (
            (tandem_calls_rejected_total unless tandem_calls_rejected_total offset 1m) and on (node) up offset 1m == 1
              or increase(tandem_calls_rejected_total[1m])
          ) > 0
      - record: customer:tandem_customer_calls:increase1m
        expr: sum by (account, trunk) (customer_result:tandem_customer_calls:increase1m)
      - record: customer_kind:tandem_calls_wrong:increase1m
        expr: |
          label_replace(
            sum by (account, trunk) (customer_result:tandem_customer_calls:increase1m{result="failed"})
              unless on (account, trunk) customer_reason:tandem_calls_rejected:increase1m{reason=~"channels|cps|credit|blocked"},
            "kind", "failed", "", ""
          )
          or label_replace(
            sum by (account, trunk) (customer_reason:tandem_calls_rejected:increase1m{reason=~"credit|blocked"}),
            "kind", "blocked", "", ""
          )
          or label_replace(
            sum by (account, trunk) (customer_reason:tandem_calls_rejected:increase1m{reason=~"unknown_.+|wrong_.+|no_credentials"}),
            "kind", "unauthenticated", "", ""
          )
      # Reads its own previous value.
      - record: customer_kind:tandem_calls_wrong:streak
        expr: |
          (
            customer_kind:tandem_calls_wrong:streak + customer_kind:tandem_calls_wrong:increase1m
              or customer_kind:tandem_calls_wrong:increase1m
              or customer_kind:tandem_calls_wrong:streak and count_over_time(customer_kind:tandem_calls_wrong:increase1m[30m])
          )
          unless on (account, trunk) customer_result:tandem_customer_calls:increase1m{result!="failed"}
      - alert: CustomerCallsFail
        expr: sum by (account, trunk) (customer_kind:tandem_calls_wrong:streak{kind="failed"}) >= 10
        labels: {severity: page}
        annotations:
          summary: "The last {{ $value | printf \"%.0f\" }} calls from {{ or $labels.trunk $labels.account \"SIP users\" }} have all failed"
          description: >-
            `tandem cdr --failed` shows the reasons. After a configuration change, check `tandem history` and revert it
            with `tandem rollback`.
          runbook_url: "{{ $externalURL }}/consoles/alerts.html#customercallsfail"
      - alert: CustomerCallsBlocked
        expr: sum by (account, trunk) (customer_kind:tandem_calls_wrong:streak{kind="blocked"}) >= 10
        labels: {severity: ticket}
        annotations:
          summary: "All calls from {{ or $labels.trunk $labels.account \"SIP users\" }} are blocked or lack credit"
          description: >-
            `tandem cdr --failed` shows the reason. Check that the block is intended.
          runbook_url: "{{ $externalURL }}/consoles/alerts.html#customercallsblocked"
      # Only a ticket, because anyone can send wrong passwords in a customer's name.
      - alert: CustomerCannotAuthenticate
        expr: |
          sum by (account, trunk) (
            customer_kind:tandem_calls_wrong:streak{kind="unauthenticated", account!=""}
              or customer_kind:tandem_calls_wrong:streak{kind="unauthenticated", trunk!=""}
          ) >= 5
        labels: {severity: ticket}
        annotations:
          summary: "Calls that claim to be from {{ or $labels.trunk $labels.account }} fail authentication"
          description: >-
            The customer's address or password may have changed. `tandem rejections` shows the address, the user name
            and the reason.
          runbook_url: "{{ $externalURL }}/consoles/alerts.html#customercannotauthenticate"
      - alert: CustomerAtLimit
        expr: |
          sum by (account, trunk, reason) (
            sum_over_time(customer_reason:tandem_calls_rejected:increase1m{reason=~"channels|cps"}[10m])
          ) >= 5
        labels: {severity: ticket}
        annotations:
          summary: "{{ or $labels.trunk $labels.account \"A SIP user\" }} is at its `{{ $labels.reason }}` limit"
          description: >-
            {{ $value | printf "%.0f" }} calls were rejected in ten minutes. `tandem trunks` shows whether the limit is
            the trunk's or the account's.
          runbook_url: "{{ $externalURL }}/consoles/alerts.html#customeratlimit"
      # At the last hour's rate, at least 20 calls were due in the quiet time. A customer that also fell quiet at this
      # time a day or a week ago has probably closed for the day.
      - alert: CustomerWentQuiet
        expr: |
          (
            sum_over_time(customer:tandem_customer_calls:increase1m[1h]) >= 400
              unless count_over_time(customer:tandem_customer_calls:increase1m[170s])
            or sum_over_time(customer:tandem_customer_calls:increase1m[80m]) >= 60
              unless count_over_time(customer:tandem_customer_calls:increase1m[20m])
          )
          unless (
            count_over_time(customer:tandem_customer_calls:increase1m[2h] offset 1d)
              unless count_over_time(customer:tandem_customer_calls:increase1m[30m] offset 23h)
          )
          unless (
            count_over_time(customer:tandem_customer_calls:increase1m[2h] offset 7d)
              unless count_over_time(customer:tandem_customer_calls:increase1m[30m] offset 167h)
          )
          unless on () node:tandem_unscraped:bool
        labels: {severity: ticket}
        annotations:
          summary: "Calls from {{ or $labels.trunk $labels.account \"SIP users\" }} have suddenly stopped"
          description: >-
            The customer's PBX or network may be down, or it may be using another provider. Look for its new address in
            `tandem rejections`.
          runbook_url: "{{ $externalURL }}/consoles/alerts.html#customerwentquiet"
      - record: account:tandem_account_registrations:sum
        expr: sum by (account) (tandem_account_registrations)
      - alert: CustomerPhonesGone
        expr: |
          (max_over_time(account:tandem_account_registrations:sum[15m]) >= 3)
            unless account:tandem_account_registrations:sum > 0.25 * max_over_time(account:tandem_account_registrations:sum[15m])
            unless on () node:tandem_unscraped:bool
        for: 1m
        labels: {severity: ticket}
        annotations:
          summary: "Most of the {{ $value }} phones of account {{ $labels.account }} are no longer registered"
          description: >-
            Calls to them get 480. The customer's network or power may be down. `tandem accounts divert` sends its calls
            to another number meanwhile.
          runbook_url: "{{ $externalURL }}/consoles/alerts.html#customerphonesgone"
