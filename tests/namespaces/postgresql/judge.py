"""Plays random faults, repairs each, and checks the safety rules once the cluster has recovered."""

import time
from collections import Counter
from collections.abc import Iterator, Sequence
from contextlib import suppress
from random import Random

import psycopg2
from cluster import Cluster
from faults import FAULTS, HEARTH_ONLY, SIMPLE_FAULTS, Round
from hearth_manager import Hearth
from hosts import Failure, Host
from manager import DEADLINE, NodeReport
from output import report
from verdict import LostRows, check_single_writer

OVERLAP_PROBABILITY = 0.3
# Seconds for which the cluster must stay healthy, because the effect of a short fault can begin after its repair.
STABLE_DURATION = 2.5
# Seconds between two operator actions on one node, so that the status can show the effect of the first.
ACTION_PERIOD = 10


def draw_rounds(seed: int, requested: Sequence[str], is_hearth: bool) -> Iterator[list[str]]:
    """Yields the faults of each round. Every fault occurs once before the first one is repeated."""
    random = Random(seed)
    names = [name for name in FAULTS if is_hearth or name not in HEARTH_ONLY]
    while True:
        yield from (entry.split("+") for entry in requested)
        for name in [] if requested else random.sample(names, len(names)):
            if name in SIMPLE_FAULTS and random.random() < OVERLAP_PROBABILITY:
                yield [name, random.choice([other for other in names if other in SIMPLE_FAULTS])]
            else:
                yield [name]


class Judge:
    def __init__(self, cluster: Cluster, seed: int) -> None:
        self.cluster = cluster
        self.manager = cluster.manager
        self.seed = seed
        self.faults: Counter[str] = Counter()
        self.actions: Counter[str] = Counter()

    def run(self, minutes: float, requested: Sequence[str]) -> None:
        """Plays rounds until the time is over and each requested one has been played. Raises `Failure`."""
        end = time.monotonic() + minutes * 60
        primary = self.cluster.wait_until_healthy()
        for index, names in enumerate(draw_rounds(self.seed, requested, isinstance(self.manager, Hearth))):
            if time.monotonic() >= end and index >= len(requested):
                break
            report(f"round {index + 1}: {'+'.join(names)}")
            primary = self.play(Round(self.cluster, primary, Random(f"{self.seed}/{index}")), names)

        workload = self.cluster.workload
        workload.stop()
        acknowledgements = workload.list_acknowledgements()
        check_single_writer(acknowledgements)
        for node in self.cluster.site.data_nodes:
            if lost := self.cluster.find_rows_never_replayed(node):
                raise LostRows(node, lost)
        terms = {(entry.node, entry.timeline) for entry in acknowledgements}
        print(
            f"All {len(acknowledgements)} acknowledged rows are on every node. None of {len(terms)} terms overlapped."
        )

    def print_counts(self) -> None:
        for title, counts in (("Faults", self.faults), ("Operator actions", self.actions)):
            print(f"{title}: {', '.join(f'{count} {name}' for name, count in sorted(counts.items())) or 'none'}")
        print(f"Fences: {self.manager.count_fences()}")

    def play(self, round: Round, names: Sequence[str]) -> Host:
        """Returns the primary after the round."""
        began_at, fences, random = time.monotonic(), self.manager.count_fences(), round.random
        self.faults.update(names)
        for index, name in enumerate(names):
            if index:
                # The second fault should often hit the reaction to the first one.
                time.sleep(random.choice([random.uniform(0, 0.5), random.uniform(1.5, 4), random.uniform(0, 8)]))
            FAULTS[name](round)
        if round.repairs or round.final_repairs or round.drained:
            time.sleep(self.draw_duration(random))
            report("  repair")
        round.repair(must_commands_succeed=len(names) == 1)

        repaired_at = time.monotonic()
        primary = self.recover(round, len(names) > 1, fences)
        recovery = max(time.monotonic() - repaired_at - STABLE_DURATION, 0)
        wait = self.cluster.workload.measure_longest_wait(began_at)
        report(f"  healthy after {recovery:.1f} s with the primary {primary.name}; writes waited at most {wait:.1f} s")
        return primary

    def draw_duration(self, random: Random) -> float:
        """Returns the seconds that a fault lasts: around the time of its detection, or well beyond."""
        # A node of a fenced pair may have to wait for its turn, and Patroni waits for its lease.
        is_slow = self.cluster.site.layout == "fenced" or not isinstance(self.manager, Hearth)
        if random.random() < 0.1:
            return random.uniform(60, 100) if is_slow else random.uniform(20, 40)
        return random.uniform(0.3, 4) if random.random() < 0.3 else random.uniform(6, 15)

    def recover(self, round: Round, has_overlap: bool, earlier_fences: int) -> Host:
        """Waits until the cluster is healthy, checks the safety rules, and returns the primary."""
        deadline = time.monotonic() + DEADLINE
        previous, stable_at = None, 0.0
        acted_at: dict[Host, float] = {}
        while True:
            reports, now = self.cluster.observe(), time.monotonic()
            primary = self.cluster.find_healthy_primary(reports)
            if primary is not previous:
                previous, stable_at = primary, now + STABLE_DURATION
            for node, node_report in reports.items():
                # A second fault or a fence can interrupt a rewind by chance.
                if (has_overlap or self.manager.count_fences() > earlier_fences) and self.manager.is_rewinding(node):
                    round.may_need_rebuild.add(node)
                if now > acted_at.get(node, 0) + ACTION_PERIOD and self.act_as_operator(round, node, node_report):
                    acted_at[node] = time.monotonic()
            if primary and now >= stable_at:
                with suppress(psycopg2.Error):
                    self.cluster.check_safety(primary)
                    return primary
            if now > deadline:
                # A lost row is the more important result.
                if serving := self.cluster.workload.find_serving_node(since=now - 2):
                    self.cluster.check_safety(self.cluster.site[serving])
                raise self.cluster.explain_timeout(reports)
            time.sleep(0.5)

    def act_as_operator(self, round: Round, node: Host, node_report: NodeReport) -> bool:
        """Takes one of the two permitted actions if the status requires it, and returns true if it has."""
        if node_report.failed_start and node.attempt("hearth clear").returncode == 0:
            report(f"  operator: hearth clear, after a failed start on {node.name}: {node_report.failed_start}")
            self.actions["clear"] += 1
            return True
        if node_report.state != "needs_rebuild" or not isinstance(self.manager, Hearth):
            return False
        if node not in round.may_need_rebuild:
            raise Failure(
                f"{node.name} needs a rebuild without an interrupted rewind or a full disk: {node_report.problem}"
            )
        if not self.cluster.workload.find_serving_node(since=time.monotonic() - 1):
            return False
        report(f"  operator: hearth rebuild on {node.name}: {node_report.problem}")
        self.actions["rebuild"] += 1
        self.manager.rebuild(node)
        return True
