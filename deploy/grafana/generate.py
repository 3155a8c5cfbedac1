#!/usr/bin/env python3
"""Generates dashboards/*.json. Edit this file, not the JSON; `generate.py --check` fails if the JSON is out of date.

Every panel needs a title, a unit, a description and queries with legends. The queries are at panels[].targets[].expr.
They use the nodes' metrics and the series from deploy/prometheus/rules. README.md says how they treat time ranges and
missing data, and replay.py tests that.
"""

import json
import pathlib
import re
import sys

HERE = pathlib.Path(__file__).resolve().parent
SOURCE = {"type": "prometheus", "uid": "tandem"}
AT_SITE = 'site=~"$site"'
ON_NODE = 'site=~"$site", node=~"$node"'
OF_TRUNK = 'trunk=~"$trunk", direction=~"$direction"'
OF_CUSTOMER = 'account=~"$account", trunk=~"$trunk"'
# The most lines in a panel and rows in a table, so that both stay readable with a thousand trunks.
LINES, ROWS = 9, 14
RED, ORANGE, GREEN, GREY = "red", "orange", "green", "#808080"
# Without this mapping, Grafana gives a missing value the colour of the lowest threshold.
NO_DATA = [{"type": "special", "options": {"match": "null+nan", "result": {"text": "No data", "color": GREY, "index": 0}}}]
# 0 while Prometheus has targets, whether or not they respond.
WATCHING = '0 * count(up{job="tandem"})'
# Prometheus may have other systems' alerts too.
RULES = "".join(path.read_text() for path in HERE.parent.glob("prometheus/rules/*.yml"))
ALERT_NAMES = "|".join(sorted(set(re.findall(r"- alert: (\w+)", RULES))))
FIRING = f'ALERTS{{alertstate="firing", severity=~"page|ticket", alertname=~"{ALERT_NAMES}"}}'


def per_step(function: str, metric: str, match: str) -> str:
    """Aggregates the samples since a graph's previous point. A step without a sample gets the current value."""
    selector = f"{metric}{{{match}}}" if match else metric
    # Adding 0 drops the metric name, as the function does. Otherwise the two sides would be separate lines.
    return f"({function}_over_time({selector}[$__interval]) or {selector} + 0)"


def peak(metric: str, match: str = "") -> str:
    return per_step("max", metric, match)


def dip(metric: str, match: str = "") -> str:
    return per_step("min", metric, match)


def zero(nodes: str = "") -> str:
    """0 where all these nodes were scraped, and nothing elsewhere."""
    match = f'job="tandem", {nodes}' if nodes else 'job="tandem"'
    return f"0 * (min({dip('up', match)}) == 1)"


def or_none(expr: str, label: str, nodes: str = "") -> str:
    """For metrics that a node omits when they are 0. Do not use it for measurements such as NER or credit."""
    return f'{expr} or on () label_replace({zero(nodes)}, "{label}", "none", "", "")'


def named(expr: str) -> str:
    """Gives a name to the calls that have no trunk: those of SIP users and of unknown sources."""
    return f'label_replace({expr}, "trunk", "(no trunk)", "trunk", "")'


def worst(pick: str, expr: str, rank: str = "") -> str:
    """The series that were highest (topk) or lowest (bottomk) in the displayed range, by `rank` or by their own values."""
    points = f"({rank or expr})[$__range:$__interval] @ end()"
    # An average alone hides a short incident. A minimum alone has many ties at 0.
    score = f"max_over_time({points})" if pick == "topk" else f"min_over_time({points}) + avg_over_time({points})"
    return f"({expr}) and {pick}({LINES}, {score})"


def quantile(share, metric, by="", match=ON_NODE, window="[$__rate_interval]"):
    """Histogram quantile. Without a window, it covers everything since the processes started."""
    inner = f"{metric}_bucket{{{match}}}{window}"
    inner = f"rate({inner})" if window else inner
    return f"histogram_quantile({share}, sum by (le{', ' + by if by else ''}) ({inner}))"


def steps(*pairs):
    """Thresholds: each colour applies from its value upwards."""
    return {"mode": "absolute", "steps": [{"color": colour, "value": value} for value, colour in pairs]}


def panel(kind, title, unit, description, *queries, width=8, height=8, **more):
    """Builds a panel. Each query is a (legend, expr) pair."""
    assert title and unit and description and queries, title
    instant = kind in ("stat", "table", "gauge")
    targets = []
    for number, (legend, expr) in enumerate(queries):
        assert legend, f"{title}: no legend"
        target = {"refId": chr(ord("A") + number), "datasource": SOURCE, "expr": " ".join(expr.split()), "legendFormat": legend}
        target |= {"instant": True, "range": False} if instant else {"instant": False, "range": True}
        if kind == "table":
            target["format"] = "table"
        if kind == "heatmap":
            target["format"] = "heatmap"
        targets.append(target)
    defaults = {"unit": unit} | more.pop("defaults", {})
    made = {
        "type": kind,
        "title": title,
        "description": description,
        "datasource": SOURCE,
        "fieldConfig": {"defaults": defaults, "overrides": more.pop("overrides", [])},
        "options": more.pop("options", {}),
        "targets": targets,
        "size": (width, height),
    }
    return made | more


def lines(title, unit, description, *queries, stack=False, low=None, high=None, **more):
    custom = {"lineWidth": 1, "fillOpacity": 60 if stack else 5, "showPoints": "auto", "spanNulls": False}
    if stack:
        custom["stacking"] = {"mode": "normal", "group": "A"}
    defaults = {"custom": custom} | ({} if low is None else {"min": low}) | ({} if high is None else {"max": high})
    options = {"legend": {"displayMode": "list", "placement": "bottom", "showLegend": True}, "tooltip": {"mode": "multi", "sort": "desc"}}
    return panel("timeseries", title, unit, description, *queries, defaults=defaults, options=options, **more)


def number(title, unit, description, query, thresholds=None, name=False, **more):
    defaults = {"thresholds": thresholds or steps((None, GREEN)), "mappings": NO_DATA}
    options = {"reduceOptions": {"calcs": ["lastNotNull"], "fields": "", "values": False}, "graphMode": "none", "colorMode": "background"}
    options["textMode"] = "name" if name else "value"
    more = {"width": 4, "height": 4} | more
    return panel("stat", title, unit, description, query, defaults=defaults, options=options, **more)


def timeline(title, description, *queries, words=("down", "up"), colours=(RED, GREEN), **more):
    """A state timeline with two states."""
    mapping = {str(value): {"text": words[value], "color": colours[value], "index": value} for value in (0, 1)}
    defaults = {
        "mappings": [{"type": "value", "options": mapping}],
        # With threshold colours, Grafana merges values by threshold and ignores the mappings.
        "color": {"mode": "fixed", "fixedColor": GREY},
        "custom": {"fillOpacity": 85, "lineWidth": 0},
    }
    options = {"mergeValues": True, "showValue": "auto", "rowHeight": 0.85, "legend": {"displayMode": "list", "placement": "bottom", "showLegend": True}}
    return panel("state-timeline", title, "none", description, *queries, defaults=defaults, options=options, **more)


def table(title: str, description: str, by: str, *columns: tuple, lowest_first: bool = False, most: int = ROWS, **more) -> dict:
    """The worst rows by the first column. Each column is (heading, unit, expr), with optional thresholds."""
    ranking = f"{'bottomk' if lowest_first else 'topk'}({most}, sum by ({by}) ({columns[0][2]}))"
    rows = [f"sum by ({by}) ({column[2]}) and {ranking}" for column in columns]
    rows = [named(row) if "trunk" in by else row for row in rows]
    overrides = []
    for heading, unit, _, *thresholds in columns:
        properties = [{"id": "unit", "value": unit}]
        for one in thresholds:
            properties += [{"id": "custom.cellOptions", "value": {"type": "color-background"}}, {"id": "thresholds", "value": one}]
            properties.append({"id": "mappings", "value": NO_DATA})
        overrides.append({"matcher": {"id": "byName", "options": heading}, "properties": properties})
    names = {f"Value #{chr(ord('A') + number)}": column[0] for number, column in enumerate(columns)} | {"Value": columns[0][0]}
    return panel(
        "table", title, "short", description, *((column[0], row) for column, row in zip(columns, rows)),
        transformations=[{"id": "merge", "options": {}}, {"id": "organize", "options": {"excludeByName": {"Time": True}, "renameByName": names}}],
        overrides=overrides,
        options={"showHeader": True, "sortBy": [{"displayName": columns[0][0], "desc": not lowest_first}]},
        **({"width": 24, "height": 10} | more),
    )


def heat(title, unit, description, expr, **more):
    options = {
        "calculate": False,
        "cellGap": 1,
        "color": {"mode": "scheme", "scheme": "Turbo", "steps": 64, "exponent": 0.5},
        "yAxis": {"unit": unit, "axisPlacement": "left"},
        "tooltip": {"show": True, "yHistogram": False},
    }
    return panel("heatmap", title, unit, description, ("{{le}}", expr), options=options, **more)


def variable(name, label, query, default=".*"):
    return {
        "name": name,
        "label": label,
        "type": "query",
        "datasource": SOURCE,
        "query": {"query": query, "refId": name},
        "refresh": 2,
        "sort": 1,
        "multi": True,
        "includeAll": True,
        "allValue": default,
        "current": {"selected": True, "text": ["All"], "value": ["$__all"]},
        "hide": 0,
    }


SITE = variable("site", "Site", 'label_values(up{job="tandem"}, site)')
NODE = variable("node", "Node", 'label_values(up{job="tandem", site=~"$site"}, node)')
TRUNK = variable("trunk", "Trunk", "label_values(tandem_call_attempts_total, trunk)")
ACCOUNT = variable("account", "Account", "label_values(tandem_account_balance, account)")
DIRECTION = variable("direction", "Direction", "label_values(tandem_call_attempts_total, direction)")

# Panels that show a site failure at a glance, shared by the Cluster and Failover dashboards.
NODES_ALIVE = timeline(
    "Node liveness",
    "One band per node, up while any other node can reach it. A site failure turns its nodes red. If only some nodes "
    "see a node as down, it is a partition; see the Failover dashboard.",
    ("{{node}}", dip("node:tandem_node_up:max")),
    width=24,
    height=6,
)
CALLS_BY_SITE = lines(
    "Calls by site",
    "short",
    "Active answered calls, stacked. When a site fails, its calls move to the other sites. A dip in the total shows "
    "calls that were lost or are waiting for takeover.",
    ("{{site}}", f"sum by (site) (tandem_calls_active{{direction=\"ingress\", {AT_SITE}}})"),
    stack=True,
    low=0,
    width=12,
)
TAKEOVERS = lines(
    "Takeovers by result",
    "short",
    "Totals since the nodes started. kept: both parties moved. ringing: not answered yet. ended: a party reported "
    "that the call was over. silent: a party did not respond. ended_elsewhere, stale: the call had already ended. "
    "refused, unreadable: the takeover failed.",
    ("{{site}} {{result}}", or_none(f"sum by (site, result) (tandem_takeover_calls_total{{{AT_SITE}}}) > 0", "result", AT_SITE)),
    low=0,
    width=12,
)
GAPS = lines(
    "Audio gap at takeover",
    "s",
    "Quantiles of the audio gap per leg, over all takeovers since the nodes started. Empty until the first takeover.",
    ("median", quantile(0.5, "tandem_media_gap_seconds", match=AT_SITE, window="")),
    ("95th percentile", quantile(0.95, "tandem_media_gap_seconds", match=AT_SITE, window="")),
    ("99th percentile", quantile(0.99, "tandem_media_gap_seconds", match=AT_SITE, window="")),
    low=0,
)
UNPROTECTED = lines(
    "Unreplicated calls by site",
    "short",
    "Calls that would be lost if their site failed now. A short peak after a failure is normal; a plateau is not.",
    ("{{site}}", f"sum by (site) ({peak('tandem_calls_unprotected', AT_SITE)})"),
    low=0,
)


def inbound_share(name: str) -> str:
    """A recorded rate as a share of each site's inbound attempts."""
    match = f'direction="ingress", {AT_SITE}'
    part, whole = (per_step("sum", f"trunk_direction_site:tandem_{one}:rate5m", match) for one in (name, "call_attempts"))
    return f"clamp_max(sum by (site) {part} / (sum by (site) {whole} > 0), 1)"


def cluster():
    return [
        number("Nodes down", "short", "Nodes that neither Prometheus nor any other node can reach.",
               ("down", f"count(node:tandem_down:bool) or {WATCHING}"), steps((None, GREEN), (1, RED))),
        number("Alerts", "short", "Number of firing alerts.",
               ("firing", f"count({FIRING}) or {WATCHING}"), steps((None, GREEN), (1, ORANGE), (5, RED))),
        number("Active calls", "short", "Answered calls across the cluster.",
               ("calls", 'sum(tandem_calls_active{direction="ingress"})')),
        number("Calls per second", "cps", "Inbound call attempts per second, over the last minute.",
               ("attempts/s", 'sum(trunk_direction_site:tandem_call_attempts:rate1m{direction="ingress"}) or ' + zero())),
        number("Unreplicated calls", "short", "Calls that are not replicated to another site.",
               ("unreplicated", "sum(tandem_calls_unprotected)"), steps((None, GREEN), (10, ORANGE), (100, RED))),
        number("Raft leader", "short",
               "The current Raft leader. Red means that there is none, so the configuration cannot be changed.",
               ("{{node}}", '(max by (node) (tandem_raft_leader) == 1) or on () label_replace(max(tandem_raft_leader), "node", "none", "", "")'),
               steps((None, RED), (1, GREEN)), name=True),
        table("Firing alerts", "The alerts that are firing, with the trunk, account or node that each one names.",
              "severity, alertname, subject",
              ("alerts", "short", or_none(f'label_replace(label_join({FIRING}, "subject", " ", "subject", "trunk", "account", "node", "site"), '
                                          '"subject", "$1", "subject", " *([^ ]*).*")', "alertname")),
              # The rows have no rank, so the usual limit could hide a page.
              most=1000),
        table("Emergency calls", "Emergency calls in the displayed range, by result. Investigate every failed call.", "result",
              ("calls", "short", f"round(increase(tandem_emergency_calls_total{{{AT_SITE}}}[$__range]))"), width=8, height=6),
        lines("Broken essential calls", "short",
              "Emergency numbers, helplines, DIDs and stored destinations that cannot be called, across the cluster. "
              "`tandem doctor` lists them.",
              ("{{kind}}", f"max by (kind) {peak('tandem_essential_calls_broken')}"), low=0, width=16, height=6),
        NODES_ALIVE,
        timeline("Nodes in service", "A drained node takes no new calls.",
                 ("{{node}}", f"1 - max by (node) ({peak('tandem_node_drained', AT_SITE)})"), words=("drained", "in service"), colours=(ORANGE, GREEN), width=24, height=5),
        CALLS_BY_SITE,
        lines("Calls per second by site", "cps", "Inbound call attempts per second, stacked.",
              ("{{site}}", f'sum by (site) (rate(tandem_call_attempts_total{{direction="ingress", {AT_SITE}}}[$__rate_interval]))'),
              stack=True, low=0, width=12),
        lines("Inbound NER and ASR", "percentunit",
              "By site. NER is the share of calls delivered, and ASR the share answered. See recording.yml for the "
              "definitions.",
              ("{{site}} NER", inbound_share("calls_delivered")), ("{{site}} ASR", inbound_share("calls_answered")),
              low=0, high=1),
        UNPROTECTED,
        lines("Rejected SIP messages", "cps",
              "SIP messages dropped or rejected before call processing, by reason. source_rate and unknown_source are "
              "usually internet noise; overload and stalled indicate a problem on the node.",
              ("{{reason}}", or_none(f"sum by (reason) (rate(tandem_sip_rejected_total{{{AT_SITE}}}[$__rate_interval])) > 0", "reason", AT_SITE)), low=0),
        lines("Registrations", "short", "Registered contacts, by site.",
              ("{{site}}", f"sum by (site) (tandem_registrations{{{AT_SITE}}})"), low=0),
        lines("Inter-node round-trip time", "s", "Measured by each node to each other node.",
              ("{{node}} to {{peer}}", peak("tandem_mesh_round_trip_seconds", AT_SITE)), low=0),
        lines("Configuration revision", "short",
              "When all lines overlap, every node is routing with the same configuration.",
              ("{{node}}", f"tandem_table_revision{{{AT_SITE}}}")),
    ]


def by_trunk(pick: str, expr: str, legend: str = "{{trunk}} {{direction}}") -> tuple[str, str]:
    """A query for the worst trunks."""
    return legend, named(worst(pick, expr))


def count_by_trunk(expr: str, legend: str = "{{trunk}} {{direction}}", nodes: str = AT_SITE) -> tuple[str, str]:
    """A query for the trunks with the highest counts, or 0 if no trunk has any."""
    return legend, or_none(named(worst("topk", expr)), "trunk", nodes)


def worst_ner(level: str, window: str, match: str) -> str:
    """NER, ranked by undelivered calls: by the ratio, one failure on an idle trunk would equal a carrier's outage."""
    ner, attempts = dip(f"{level}:tandem_ner:ratio{window}", match), peak(f"{level}:tandem_call_attempts:rate{window}", match)
    return named(worst("topk", ner, rank=f"(1 - {ner}) * {attempts}"))


def trunks():
    both = "trunk, direction"
    of = lambda name: f"trunk_direction:tandem_{name}{{{OF_TRUNK}}}"
    failures = f'sum by (trunk, direction, sip_code) (rate(tandem_call_failures_total{{sip_code!~"480|486|487|600|603|607", {OF_TRUNK}, {AT_SITE}}}[$__rate_interval])) > 0'
    gateways = dip("trunk_gateway_site:tandem_gateway_up:max", f'trunk=~"$trunk", {AT_SITE}')
    # The registration moves between nodes, so combine the nodes before taking the minimum.
    any_node = 'max by (trunk) (tandem_trunk_registered{trunk=~"$trunk"})'
    registered = f"min_over_time(({any_node})[$__interval:1m]) or {any_node}"
    return [
        table("Worst trunks, last five minutes",
              "The trunks with the most undelivered calls, one row per direction. Call duration covers fifteen minutes. "
              "Select a trunk above to see any other.",
              both,
              ("undelivered/s", "cps", f"round({of('calls_undelivered:ratio5m')} * {of('call_attempts:rate5m')}, 0.001)"),
              ("attempts/s", "cps", of("call_attempts:rate5m")),
              ("NER", "percentunit", of("ner:ratio5m"), steps((None, RED), (0.8, ORANGE), (0.95, GREEN))),
              ("ASR", "percentunit", of("asr:ratio5m"), steps((None, RED), (0.2, ORANGE), (0.4, GREEN))),
              ("ACD", "s", of("call_duration_seconds:avg_15m")),
              ("calls", "short", f"tandem_calls_active{{{OF_TRUNK}}}")),
        lines("NER, lowest trunks", "percentunit",
              "Network effectiveness ratio: the share of attempts that were delivered, per minute. The first line to "
              "fall identifies the faulty trunk. Shows the trunks with the highest peaks of undelivered calls.",
              ("{{trunk}} {{direction}}", worst_ner("trunk_direction", "1m", OF_TRUNK)), low=0, high=1, width=12),
        lines("ASR, lowest trunks", "percentunit", "Answer-seizure ratio: the share of attempts that were answered, per minute.",
              by_trunk("bottomk", dip("trunk_direction:tandem_asr:ratio1m", OF_TRUNK)), low=0, high=1, width=12),
        lines("Failures by SIP code", "cps",
              "The most frequent network failures. Busy, unanswered and cancelled calls are left out. 408 means that the "
              "gateway did not respond.",
              count_by_trunk(failures, "{{trunk}} {{direction}} {{sip_code}}"), low=0, width=12),
        lines("Call attempts per second, busiest trunks", "cps", "Calls from the trunk (ingress) and attempts to it (egress).",
              count_by_trunk(f"sum by ({both}) " + peak("trunk_direction_site:tandem_call_attempts:rate1m", f"{OF_TRUNK}, {AT_SITE}")), low=0, width=12),
        lines("Channels in use, fullest trunks", "percentunit",
              "Calls across the cluster, including ringing ones, as a share of the trunk's limit. Trunks without a "
              "limit are not shown.",
              count_by_trunk(peak("trunk:tandem_channels_used:ratio", 'trunk=~"$trunk"'), "{{trunk}}", nodes=""), low=0, high=1),
        timeline("Gateways by site",
                 "Whether the least available gateways answer OPTIONS pings from each site. Red at only one site "
                 "indicates a problem on the path from that site.",
                 ("{{trunk}} {{gateway}} from {{site}}", worst("bottomk", gateways)), width=16),
        lines("NER by site", "percentunit",
              "Ranked by undelivered calls. If one site is below the others, check the path from that site to the peer.",
              ("{{trunk}} {{direction}} {{site}}", worst_ner("trunk_direction_site", "5m", f"{OF_TRUNK}, {AT_SITE}")), low=0, high=1, width=12),
        timeline("Registrations with carriers", "Whether a node is registered with the carrier, for the least available trunks. Empty if no trunk registers.",
                 ("{{trunk}}", worst("bottomk", registered)),
                 words=("failing", "registered"), width=12),
        lines("Post-dial delay, 95th percentile", "s", "Time from the INVITE to ringing, for the slowest trunks.",
              by_trunk("topk", peak("trunk_direction:tandem_post_dial_delay_seconds:p95_5m", OF_TRUNK), "{{trunk}}"), low=0, width=12),
        lines("Average call duration, shortest", "s",
              "ACD of the calls that ended in the last fifteen minutes. A sudden fall to a few seconds suggests false "
              "answer supervision or missing audio.",
              by_trunk("bottomk", dip("trunk_direction:tandem_call_duration_seconds:avg_15m", OF_TRUNK)), low=0, width=12),
    ]


def customers() -> list[dict]:
    both, account = "account, trunk", 'account=~"$account"'
    total = lambda series, more="": f"sum_over_time({series}:increase1m{{{OF_CUSTOMER}{more}}}[$__range])"
    calls, rejected = "customer_result:tandem_customer_calls", "customer_reason:tandem_calls_rejected"
    by_account = lambda expr: ("{{account}}", or_none(worst("topk", expr), "account"))
    phones = f"account:tandem_account_registrations:sum{{{account}}}"
    unbilled = f"sum by (account) (tandem_account_unbilled{{{account}}})"
    left = f"max by (account) {dip('tandem_account_left', account)} - ({unbilled} or 0 * max by (account) {dip('tandem_account_left', account)})"
    return [
        table("Customers with the most failed calls",
              "A customer is a trunk, or the phones of an account. Failed calls include those that the switch rejected "
              "after authentication. Totals for the displayed range.",
              both,
              ("failed", "short", or_none("round(" + total(calls, ', result="failed"') + ")", "account")),
              ("unanswered", "short", "round(" + total(calls, ', result="unanswered"') + ")"),
              ("answered", "short", "round(" + total(calls, ', result="answered"') + ")"), width=12),
        table("Most rejected calls",
              "Calls that the switch itself rejected in the displayed range. `tandem rejections` lists the addresses of those that failed "
              "authentication.",
              f"{both}, reason", ("rejected", "short", or_none(f"round({total(rejected)})", "account")), width=12),
        lines("Rejected calls by reason", "short", "Calls per minute. The metrics reference explains each reason.",
              ("{{reason}}", or_none(f"sum by (reason) (sum_over_time({rejected}:increase1m{{{OF_CUSTOMER}}}[$__interval])) * 60000 / $__interval_ms", "reason")),
              low=0, interval="1m"),
        lines("Channels in use, fullest accounts", "percentunit", "As a share of the account's limit, including ringing calls.",
              by_account(peak("account:tandem_account_channels_used:ratio", account)), low=0, high=1),
        lines("Registered phones, largest accounts", "short", "Registered addresses of record.",
              by_account(f"sum by (account) ({dip('account:tandem_account_registrations:sum', account)} or 0 * max_over_time({phones}[15m]) and on () {zero()})"), low=0),
        lines("Running cost, highest accounts", "short",
              "The cost so far of active calls, in each account's currency. A steep line suggests toll fraud.",
              by_account(f"sum by (account) {peak('tandem_account_unbilled', account)}"), low=0),
        lines("Spend in the last hour, highest accounts", "short", "Including active calls, in each account's currency.",
              by_account(peak("account:tandem_account_spent:sum1h", account) + " > 0"), low=0),
        lines("Credit left, lowest accounts", "short",
              "Balance plus credit limit, minus the running cost, in each account's currency. Empty if no account has a limit.",
              ("{{account}}", worst("bottomk", left))),
    ]


def quality():
    trunk = 'trunk=~"$trunk"'
    unheard = lambda name: f"sum by (trunk, direction) (rate({name}{{{OF_TRUNK}, {AT_SITE}}}[$__rate_interval])) > 0"
    return [
        lines("MOS, 10th percentile, lowest trunks", "none",
              "One tenth of the calls that ended in the last five minutes scored lower. G.711 reaches at most 4.4, "
              "and users complain below 3.6.",
              ("{{trunk}} {{direction}}", named(worst("bottomk", dip("trunk_direction:tandem_mos:p10_5m", OF_TRUNK)))), low=1, high=4.5, width=12),
        lines("MOS, median by site", "none",
              "The lowest values. If one site is low, check that site's uplink. If all sites are low, the problem is in "
              "the peer's network.",
              ("{{trunk}} {{direction}} {{site}}", named(worst("bottomk", dip("trunk_direction_site:tandem_mos:p50_5m", f"{OF_TRUNK}, {AT_SITE}")))), low=1, high=4.5, width=12),
        lines("MOS, average, lowest trunks", "none", "Average of the calls that ended in the last five minutes.",
              ("{{trunk}} {{direction}}", named(worst("bottomk", dip("trunk_direction:tandem_mos:avg_5m", OF_TRUNK)))), low=1, high=4.5),
        lines("One-way audio", "cps", "Answered calls in which this trunk sent no RTP while the other party did.",
              count_by_trunk(unheard("tandem_media_one_way_total")), low=0),
        lines("No audio", "cps", "Answered calls in which neither party sent RTP.",
              count_by_trunk(unheard("tandem_media_silent_total")), low=0),
        lines("Post-dial delay, median", "s", "Over five minutes, for the slowest trunks.",
              by_trunk("topk", peak("trunk_direction:tandem_post_dial_delay_seconds:p50_5m", OF_TRUNK), "{{trunk}}"), low=0, width=12),
        lines("RTP packets lost", "percentunit",
              "Share of expected packets that did not arrive, based on sequence numbers.",
              ("{{site}}", f"sum by (site) (rate(tandem_rtp_lost_packets_total{{{AT_SITE}}}[$__rate_interval])) / (sum by (site) (rate(tandem_rtp_packets_total{{{AT_SITE}}}[$__rate_interval]) + rate(tandem_rtp_lost_packets_total{{{AT_SITE}}}[$__rate_interval])) > 0)"),
              low=0, width=12),
        lines("RTP packets relayed", "pps",
              "Each call has 50 packets per second per direction at the usual 20 ms packetisation.",
              ("{{site}}", f"sum by (site) (rate(tandem_rtp_packets_total{{{AT_SITE}}}[$__rate_interval]))"), stack=True, low=0),
        lines("RTP packets dropped", "pps",
              "By reason. source: unexpected source address. payload: not negotiated. held: call on hold. no_remote: "
              "destination not known yet.",
              ("{{reason}}", or_none(f"sum by (reason) (rate(tandem_rtp_dropped_total{{{AT_SITE}}}[$__rate_interval])) > 0", "reason", AT_SITE)), low=0),
        heat("MOS distribution", "none",
             "Number of ended calls by MOS. A second, lower band points to one trunk or site.",
             f"300 * sum by (le) (trunk_direction_site:tandem_mos_bucket:rate5m{{{trunk}, {AT_SITE}}})"),
        heat("Post-dial delay distribution", "s", "Number of calls by post-dial delay.",
             f"300 * sum by (le) (trunk_direction_site:tandem_post_dial_delay_seconds_bucket:rate5m{{{trunk}, {AT_SITE}}})", width=24),
    ]


def failover():
    return [
        NODES_ALIVE,
        CALLS_BY_SITE,
        TAKEOVERS,
        GAPS,
        UNPROTECTED,
        lines("Takeover queue", "short",
              "Calls queued for takeover on each node. This should fall to zero within seconds.",
              ("{{node}}", peak("tandem_takeover_waiting", AT_SITE)), low=0),
        timeline("Peer connectivity",
                 "One band per pair of nodes. Red in one direction, or between only two nodes, indicates a network "
                 "partition.",
                 ("{{node}} to {{peer}}", f"max by (node, peer) ({dip('tandem_node_up', AT_SITE)})"), width=12, height=10),
        timeline("Prometheus scrapes", "Whether Prometheus can reach each node.",
                 ("{{site}} {{node}}", dip("up", f'job="tandem", {AT_SITE}')), width=12, height=10),
        timeline("Raft leader",
                 "Green marks the Raft leader. Without a leader, there are no configuration changes and no takeovers.",
                 ("{{node}}", f"max by (node) (tandem_raft_leader{{{AT_SITE}}})"), words=("follower", "leader"), colours=(GREY, GREEN), width=12),
        lines("Lease remaining", "s",
              "A lease lasts 0.45 to 1 s, depending on network delay, and is renewed every 0.2 s. Healthy nodes mostly "
              "show 0.2 to 0.5 s. At 0, the node may not act as the owner of its calls.",
              ("{{node}}", dip("tandem_lease_remaining_seconds", AT_SITE)), low=0, width=12),
        lines("Takeover time", "s",
              "Time from a node failure until each of its calls was taken over, for all takeovers since the nodes "
              "started.",
              ("median", quantile(0.5, "tandem_takeover_seconds", match=AT_SITE, window="")),
              ("95th percentile", quantile(0.95, "tandem_takeover_seconds", match=AT_SITE, window="")), low=0),
        lines("Checkpoint lag, 99th percentile", "s",
              "Time until the standby node acknowledges a call's checkpoint. A call stops waiting after the "
              "round-trip time plus 10 ms.",
              ("{{site}}", quantile(0.99, "tandem_checkpoint_lag_seconds", by="site", match=AT_SITE)), low=0),
        lines("Checkpoint timeouts", "cps",
              "Calls that proceeded because their checkpoint was not acknowledged in time.",
              ("{{site}}", or_none(f"sum by (site) (rate(tandem_checkpoints_late_total{{{AT_SITE}}}[$__rate_interval]))", "site", AT_SITE)), low=0),
        lines("Checkpoints held for other nodes", "short", "Calls of other nodes that are replicated to this node.",
              ("{{node}}", f"tandem_checkpoints_kept{{{AT_SITE}}}"), low=0),
        lines("Calls ceded to other nodes", "short",
              "Calls dropped locally because another node took them over, since the nodes started. Normal after a "
              "stall or partition.",
              ("{{node}}", or_none(f"sum by (node) (tandem_calls_abandoned_total{{{AT_SITE}}})", "node", AT_SITE)), low=0),
        lines("Undecided and unreplicated CDRs", "short",
              "undecided: the call may have continued on another node. unreplicated: the CDR is on only one disk.",
              ("{{node}} undecided", or_none(f"sum by (node) ({peak('tandem_cdr_undecided', AT_SITE)})", "node", AT_SITE)),
              ("{{node}} unreplicated", peak("tandem_cdr_unreplicated", AT_SITE)), low=0),
        lines("Raft term", "short", "Each step is an election. Frequent steps indicate a slow network or disk.",
              ("{{node}}", f"tandem_raft_term{{{AT_SITE}}}")),
    ]


def node():
    return [
        number("Uptime", "s", "Time since the most recent start among the selected nodes.",
               ("youngest", f"time() - max(process_start_time_seconds{{job=\"tandem\", {ON_NODE}}})")),
        number("Calls", "short", "Active answered calls.", ("calls", f'sum(tandem_calls_active{{direction="ingress", {ON_NODE}}})')),
        number("Media sessions", "short", "Active sessions on the RTP relay.", ("sessions", f"sum(tandem_relay_sessions{{{ON_NODE}}})")),
        number("Free port pairs", "short", "The minimum among the selected nodes. A call with audio uses two pairs.",
               ("fewest", f"min(tandem_relay_free_port_pairs{{{ON_NODE}}})"), steps((None, RED), (100, ORANGE), (500, GREEN))),
        number("Disk free", "percentunit", "Free space on the fullest disk.",
               ("least", f"min(tandem_disk_free_bytes{{{ON_NODE}}} / tandem_disk_size_bytes{{{ON_NODE}}})"), steps((None, RED), (0.05, ORANGE), (0.2, GREEN))),
        number("Overload", "percentunit", "Share of new calls that are rejected.",
               ("most", f"max(tandem_overload_level{{{ON_NODE}}})"), steps((None, GREEN), (0.01, RED))),
        lines("CPU", "percentunit",
              "100 % is one core. The media relay threads are shown separately and are included in the total.",
              ("{{node}}", f'rate(process_cpu_seconds_total{{job="tandem", {ON_NODE}}}[$__rate_interval])'),
              ("{{node}} relay", f"rate(tandem_relay_cpu_seconds_total{{{ON_NODE}}}[$__rate_interval])"), low=0),
        lines("Stalled time", "percentunit",
              "Share of time in which the process was stalled for 0.1 s or more. These stalls are audible.",
              ("{{node}}", f"rate(tandem_stalled_seconds_total{{{ON_NODE}}}[$__rate_interval])"), low=0),
        lines("Memory", "bytes", "Resident memory of the process.", ("{{node}}", peak("process_resident_memory_bytes", f'job="tandem", {ON_NODE}')), low=0),
        lines("SIP requests", "reqps", "By method and direction.",
              ("{{method}} {{way}}", f'sum by (method, way) (rate(tandem_sip_messages_total{{code="", {ON_NODE}}}[$__rate_interval]))'), low=0, width=12),
        lines("SIP responses", "reqps",
              "By status code and direction. Many outgoing 408, 500 or 503 responses indicate a problem on this "
              "switch.",
              ("{{code}} {{way}}", f'sum by (code, way) (rate(tandem_sip_messages_total{{code!="", {ON_NODE}}}[$__rate_interval]))'), low=0, width=12),
        lines("Rejected SIP messages", "cps", "SIP messages dropped or rejected before call processing.",
              ("{{node}} {{reason}}", or_none(f"sum by (node, reason) (rate(tandem_sip_rejected_total{{{ON_NODE}}}[$__rate_interval])) > 0", "reason", ON_NODE)), low=0),
        lines("Queue overflows", "cps", "Entries dropped because an internal queue or table was full.",
              ("{{node}} {{queue}}", or_none(f"sum by (node, queue) (rate(tandem_queue_full_total{{{ON_NODE}}}[$__rate_interval])) > 0", "queue", ON_NODE)), low=0),
        lines("Actor restarts", "short", "Total since the process started. Each restart indicates a bug.",
              ("{{node}} {{actor}}", or_none(f"sum by (node, actor) (tandem_actor_restarts_total{{{ON_NODE}}}) > 0", "actor", ON_NODE)), low=0),
        lines("Open files", "percentunit",
              "Share of the open file limit (LimitNOFILE) in use. A call with audio needs four.",
              ("{{node}}", peak("process_open_fds", f'job="tandem", {ON_NODE}') + f' / process_max_fds{{job="tandem", {ON_NODE}}}'), low=0, high=1),
        lines("Media sessions and free ports", "short", "Active relay sessions and free RTP/RTCP port pairs.",
              ("{{node}} sessions", peak("tandem_relay_sessions", ON_NODE)), ("{{node}} free pairs", dip("tandem_relay_free_port_pairs", ON_NODE)), low=0),
        lines("CDRs pending export", "short", "CDRs that are not yet in a CSV file. A five-second sawtooth is normal.",
              ("{{node}}", peak("tandem_cdr_pending", ON_NODE)), low=0),
        lines("CDRs written", "cps", "Rows written to completed CSV files.",
              ("{{node}}", f"rate(tandem_cdr_written_total{{{ON_NODE}}}[$__rate_interval])"), low=0),
        lines("Free space", "bytes", "Free space on the disk that holds data_dir.", ("{{node}} {{path}}", dip("tandem_disk_free_bytes", ON_NODE)), low=0),
        lines("Time to certificate expiry", "s",
              "For the certificates in [cluster.tls] and [http.tls]. Empty if none is in use.",
              ("{{node}} {{file}}", f'tandem_certificate_expiry_timestamp_seconds{{{ON_NODE}}} - time()')),
        lines("Raft apply lag", "short",
              "Committed Raft entries that this node has not applied yet. A sustained value above 0 means that the "
              "disk is too slow.",
              ("{{node}}", peak("tandem_raft_log_lag", ON_NODE)), low=0),
    ]


def place(panels):
    """Lays out panels left to right, wrapping at the grid width of 24."""
    x = y = tallest = 0
    for number, made in enumerate(panels, 1):
        width, height = made.pop("size")
        if x + width > 24:
            x, y, tallest = 0, y + tallest, 0
        made["id"], made["gridPos"] = number, {"x": x, "y": y, "w": width, "h": height}
        x, tallest = x + width, max(tallest, height)
    return panels


def dashboard(uid, title, panels, variables):
    return {
        "uid": uid,
        "title": title,
        "tags": ["tandem"],
        "timezone": "utc",
        "schemaVersion": 39,
        "version": 1,
        "editable": False,
        "refresh": "10s",
        "time": {"from": "now-1h", "to": "now"},
        "graphTooltip": 1,
        "links": [{"type": "dashboards", "title": "Tandem", "tags": ["tandem"], "asDropdown": True, "keepTime": True, "includeVars": True}],
        "annotations": {"list": []},
        "templating": {"list": variables},
        "panels": place(panels),
    }


def main():
    copy = lambda panels: json.loads(json.dumps(panels))
    boards = {
        "cluster": dashboard("tandem-cluster", "Cluster", copy(cluster()), [SITE]),
        "trunks": dashboard("tandem-trunks", "Trunks and partners", copy(trunks()), [SITE, TRUNK, DIRECTION]),
        "customers": dashboard("tandem-customers", "Customers and money", copy(customers()), [ACCOUNT, TRUNK]),
        "quality": dashboard("tandem-quality", "Quality", copy(quality()), [SITE, TRUNK, DIRECTION]),
        "failover": dashboard("tandem-failover", "Failover", copy(failover()), [SITE]),
        "node": dashboard("tandem-node", "Node", copy(node()), [SITE, NODE]),
    }
    stale = []
    for name, board in boards.items():
        path, text = HERE / "dashboards" / f"{name}.json", json.dumps(board, indent=1, ensure_ascii=False) + "\n"
        if "--check" in sys.argv:
            if not path.exists() or path.read_text() != text:
                stale.append(path.name)
        else:
            path.write_text(text)
    if stale:
        sys.exit(f"stale: {', '.join(stale)}; run deploy/grafana/generate.py")


if __name__ == "__main__":
    main()
