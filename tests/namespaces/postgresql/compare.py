"""Measures the same faults with the same clients under Hearth and Patroni, one cluster after the other."""

import random
import time
from collections.abc import Callable
from statistics import median

from cluster import Cluster, run_cluster
from hearth_manager import Hearth
from hosts import Failure, Host, Site
from manager import Manager
from output import report
from patroni_manager import DEFAULT_TIMERS, SHORTEST_TIMERS, Patroni

FAILOVER = "the primary loses power: writes wait"
SWITCHOVER = "planned switchover: writes wait"
REPLICA_LOSS = "the replica loses power: writes wait"
REJOIN = "the old primary boots, until it is synchronous"
MANAGERS: dict[str, Callable[[Site], Manager]] = {
    "Hearth": Hearth,
    "Patroni, default timers": lambda site: Patroni(site, DEFAULT_TIMERS),
    "Patroni, shortest lease": lambda site: Patroni(site, SHORTEST_TIMERS),
}


class Benchmark:
    """The measurements of one manager."""

    def __init__(self, cluster: Cluster) -> None:
        self.cluster = cluster
        self.seconds: dict[str, list[float]] = {row: [] for row in (FAILOVER, SWITCHOVER, REPLICA_LOSS, REJOIN)}
        self.lost_rows = 0
        self.rows = 0

    def record(self, row: str, seconds: float) -> None:
        self.seconds[row].append(seconds)
        report(f"  {row}: {seconds:.2f} s")

    def prepare(self) -> tuple[Host, Host]:
        """Returns the primary and the replica, at a random phase of Patroni's loop."""
        self.cluster.wait_until_healthy()
        time.sleep(random.uniform(2, 2 + DEFAULT_TIMERS["loop_wait"]))
        primary = self.cluster.wait_until_healthy()
        return primary, next(node for node in self.cluster.site.data_nodes if node is not primary)

    def cut_power(self, row: str, node: Host) -> None:
        began_at = time.monotonic()
        node.set_supply(False)
        self.cluster.wait_for_writes()
        time.sleep(random.uniform(2, 2 + DEFAULT_TIMERS["loop_wait"]))
        self.record(row, self.cluster.workload.measure_longest_wait(began_at))

    def run_once(self) -> None:
        cluster = self.cluster
        primary, _ = self.prepare()
        self.cut_power(FAILOVER, primary)
        began_at = time.monotonic()
        primary.set_supply(True)
        cluster.wait_until_healthy()
        self.record(REJOIN, time.monotonic() - began_at)

        primary, replica = self.prepare()
        began_at = time.monotonic()
        result = cluster.manager.move(primary, replica)
        if result.returncode or cluster.wait_until_healthy() is not replica:
            raise Failure(f"the switchover to {replica.name} has failed: {result.stdout}{result.stderr}")
        self.record(SWITCHOVER, cluster.workload.measure_longest_wait(began_at))

        _, replica = self.prepare()
        self.cut_power(REPLICA_LOSS, replica)
        replica.set_supply(True)

    def count_lost_rows(self) -> None:
        primary = self.cluster.wait_until_healthy()
        self.cluster.workload.stop()
        self.rows = len(self.cluster.workload.list_acknowledgements())
        self.lost_rows = len(self.cluster.find_rows_never_replayed(primary))


def print_table(results: dict[str, Benchmark], runs: int) -> None:
    hearth, *others = results.values()
    table = [["", *results], ["---"] * (len(results) + 1)]
    for row, own in hearth.seconds.items():
        cells = [row]
        for result in results.values():
            values = result.seconds[row]
            ratio = f"; ratio {median(own) / median(values):.2f}" if result in others else ""
            cells.append(f"{median(values):.2f} s ({min(values):.2f} to {max(values):.2f}){ratio}")
        table.append(cells)
    table.append(["acknowledged writes lost", *(f"{result.lost_rows} of {result.rows}" for result in results.values())])
    print(f"\nMedians and ranges of {runs} runs. A ratio is Hearth's median divided by that of the column.\n")
    for cells in table:
        print(f"| {' | '.join(cells)} |")


def compare(create_site: Callable[[], Site], runs: int) -> None:
    results = {}
    for column, (name, create_manager) in enumerate(MANAGERS.items(), 1):
        with run_cluster(create_manager(create_site()), f"compare-{column}", has_direct_clients=False) as cluster:
            benchmark = results[name] = Benchmark(cluster)
            for index in range(runs):
                report(f"{name}: run {index + 1}")
                benchmark.run_once()
            benchmark.count_lost_rows()
    print_table(results, runs)
    if results["Hearth"].lost_rows:
        raise Failure("Hearth has lost acknowledged writes")
