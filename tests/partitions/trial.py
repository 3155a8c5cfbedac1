"""The course of one seed: faults, recovery, a node's late return, and the verdict."""

import time
from collections import Counter
from random import Random

from check_calls import check_call
from check_records import check_rows, rows_of
from clock import NEVER, ORIGIN_UTC, now, wait_until
from disks import Disks
from excuses import RECOVERY_SECONDS
from faults import Fault, Injector, draw_plan
from network import SITES
from observations import Call, Problem, Script
from report import describe_call
from traffic import Traffic

from cluster import Cluster, ClusterError, Row

DAYS_AWAY = 21
# No event shows that a returned node will write no further row, so the records must stay right for this long.
STABLE_SECONDS = 20


class Trial:
    def __init__(self, seed: int, cluster: Cluster, disks: Disks, patience: float) -> None:
        self.seed = seed
        self.cluster = cluster
        self.disks = disks
        self.patience = patience
        self.random = Random(f"faults {seed}")
        self.opening_balance = cluster.balance(SITES[0])
        self.traffic = Traffic(Random(f"calls {seed}"))
        self.faults: list[Fault] = []
        self.sources: dict[str, list[Row]] = {}
        self.problems: list[Problem] = []

    def announce(self, text: str) -> None:
        print(f"seed {self.seed} at {now():.0f} s: {text}", flush=True)

    def run(self, seconds: float, kinds: list[str]) -> None:
        try:
            self.faults = draw_plan(self.random, seconds, kinds)
            self.announce(f"{len(self.faults)} faults in {seconds:.0f} s; logs are in {self.cluster.directory}")
            end = now() + seconds
            self.traffic.run(lambda: self.traffic.place_calls_until(end))
            Injector(self.cluster, self.disks, self.forget_flows, Random(f"stalls {self.seed}")).run(self.faults)
            time.sleep(max(RECOVERY_SECONDS, end - now()))
            self.announce("healed; waiting for the calls to end")
            self.finish_calls()
            # Restarts follow, which must not be what makes a node write its rows.
            self.wait_for_final_rows(list(self.traffic.calls.values()))
            self.return_after_weeks()
            self.problems += self.wait_for_records()
            self.cluster.check_running()
        except ClusterError as error:
            self.problems.append(Problem("cluster", str(error)))
        finally:
            self.traffic.stop()

    def forget_flows(self) -> None:
        self.traffic.run(self.traffic.forget_flows)

    def finish_calls(self) -> None:
        wait_until(lambda: not self.traffic.run(self.traffic.open_legs), self.patience)
        self.traffic.run(self.traffic.end_stranded_legs)

    def wait_for_final_rows(self, calls: list[Call]) -> None:
        def missing() -> list[Call]:
            finals = [row for row in self.cluster.file_rows() if row["final"] == "true"]
            return [call for call in calls if call.carrier_legs and not rows_of(call, finals)]

        wait_until(lambda: not missing(), self.patience)
        self.problems += [Problem("final rows", f"none in the files at {now():.1f}", call) for call in missing()]

    def establish_calls(self, site: str) -> list[Call]:
        traffic, script = self.traffic, Script(ring_seconds=0.3, talk_seconds=14, caller_hangs_up=True)
        # On a busy machine, a node may lose its lease and refuse calls.
        for _ in range(5):
            self.cluster.wait_ready(*SITES)
            calls = traffic.run(lambda: [traffic.place(traffic.pbx, site, script) for _ in range(4)])
            # Long enough for a second charge to exceed the tolerance.
            time.sleep(5)
            if talking := [call for call in calls if call.caller.heard and call.caller.ended == NEVER]:
                return talking
        raise ClusterError(f"{site} connects no call after the faults")

    def return_after_weeks(self) -> None:
        calls = self.establish_calls(self.random.choice(SITES))
        site = calls[0].caller.heard[-1].relay
        self.announce(f"killing {site}, which returns {DAYS_AWAY} days later")
        fault = Fault("kill", f"{site}, for {DAYS_AWAY} days", [site], began=now())
        self.faults.append(fault)
        self.cluster.kill(site)
        self.finish_calls()
        self.wait_for_final_rows(calls)
        # The others restart to change their clocks, because libfaketime would slow them down for the whole run.
        self.cluster.shut_down()
        others = [other for other in SITES if other != site]
        for other in others:
            self.cluster.start(other, DAYS_AWAY)
        self.cluster.wait_ready(*others)
        fault.lifted = now()
        self.cluster.start(site, DAYS_AWAY)
        self.cluster.wait_ready(*SITES)
        fault.ended = now()

    def check_records(self) -> list[Problem]:
        try:
            self.sources["files"] = self.cluster.file_rows()
            self.sources["history"] = self.cluster.history_rows()
            spent = {site: self.opening_balance - self.cluster.balance(site) for site in SITES}
        except ClusterError as error:
            return [Problem("cluster", str(error))]
        return [
            problem._replace(detail=f"{problem.detail} ({name})")
            for name, rows in self.sources.items()
            for problem in check_rows(list(self.traffic.calls.values()), rows, spent)
        ]

    def wait_for_records(self) -> list[Problem]:
        deadline, last_wrong = now() + self.patience / 2, now()
        while True:
            problems = self.check_records()
            if problems:
                last_wrong = now()
            if last_wrong > deadline or now() - last_wrong > STABLE_SECONDS:
                return problems
            time.sleep(3)

    def report(self) -> bool:
        """Prints the bad calls and a summary, writes all calls to a file, and returns whether the seed passed."""
        calls = list(self.traffic.calls.values())
        general = [problem for problem in self.problems if not problem.call]
        general += [Problem("error in a party", error) for error in self.traffic.errors]
        with_audio = Counter(call.caller.party for call in calls if call.two_way_audio(call.carrier_legs))
        for party in {call.caller.party for call in calls} - set(with_audio):
            general.append(Problem("nothing tested", f"no call of the {party} had audio"))
        totals: Counter[str] = Counter()
        everything, output = [f"{fault.began:8.2f} {fault}" for fault in self.faults], []
        for call in calls:
            problems, excuse = check_call(call, self.faults, self.traffic.stalls)
            problems += [problem for problem in self.problems if problem.call is call]
            totals.update({f"FAILED {problem.rule}" for problem in problems})
            lines = ["", f"seed {self.seed}: {call.caller.party} calls +{call.number} at {call.caller.site}"]
            lines += [f"  FAILED {problem.rule}: {problem.detail}" for problem in problems]
            if excuse and not problems:
                totals[f"excused: {excuse.value}"] += 1
                lines.append(f"  excused: {excuse.value}")
            lines += describe_call(call, self.faults, self.sources)
            everything += lines
            if problems:
                output += lines
        passed = not output and not general
        refused = sum(call.caller.failure_status == 503 and not call.caller.rang for call in calls)
        longest_stall = max((stall.seconds for stall in self.traffic.stalls), default=0)
        summary = [
            "",
            f"seed {self.seed}: {len(calls)} calls, {with_audio.total()} with audio, {refused} refused with 503",
            f"  time 0 is {ORIGIN_UTC:%H:%M:%S.%f} UTC; the parties stalled for up to {longest_stall:.1f} s",
            *(f"  {text}: {number} of the calls" for text, number in sorted(totals.items())),
            *(f"  FAILED {problem.rule}: {problem.detail}" for problem in general),
        ]
        (self.cluster.directory / "calls.txt").write_text("\n".join(everything + summary) + "\n")
        print("\n".join(output + summary), flush=True)
        return passed
