"""Plays the scenes on one cluster under keepalived and one under Hearth, side by side."""

import itertools
import time
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path

from cluster import Cluster, NodeState
from compare import Difference, compare, describe, describe_owners
from deployment import Deployment
from events import Event, plan_scenes, start_time
from machine import LabError
from stalls import StallCounter

# All durations are in seconds.
POLL_PERIOD = 0.4
# A cluster is at rest when its state has not changed for this long.
QUIET_TIME = 2
# How much longer than keepalived Hearth may take. This covers `initdead` at a lone boot.
GRACE_TIME = 15
ATTEMPTS = 3


class Disturbed(Exception):
    """A new difference has appeared during a stall of the machine, which may be its cause."""


class Trial:
    def __init__(self, deployment: Deployment, logs: Path, stalls: StallCounter) -> None:
        self.stalls = stalls
        self.stalls_before_event = 0
        self.deployment = deployment
        self.logs = logs
        self.names = [node.name for node in deployment.nodes]
        self.report = ""
        # For each difference, the scenes in which it was seen, and the first event in each.
        self.differences: dict[Difference, dict[str, str]] = {}
        self.clusters: list[Cluster] = []
        self.stalled_scenes: list[str] = []
        self.starts = 0
        self.state: list[NodeState] = []
        # The events of this scene that have changed each node.
        self.histories: list[list[str]] = []

    def run(self, chosen: list[str]) -> None:
        try:
            for scene, events in plan_scenes(self.deployment).items():
                if not chosen or scene in chosen:
                    self.play_scene(scene, events)
                if any(each.kind == "owner" and "start" in scenes for each, scenes in self.differences.items()):
                    break
        finally:
            self.remove_clusters()

    def play_scene(self, scene: str, events: list[Event]) -> None:
        """Plays a scene, and repeats it on new clusters if a stall may have caused a difference."""
        for _ in range(ATTEMPTS):
            try:
                self.histories = [[] for _ in self.names]
                if not self.clusters:
                    self.start_clusters()
                    start = Event("the cluster starts", lambda _: None, start_time(self.deployment))
                    if not self.settle("start", start):
                        return
                for event in events:
                    self.play(event)
                    if not self.settle(scene, event):
                        return
                return
            except Disturbed:
                self.log("The machine has stalled, so the scene will be repeated.")
                self.remove_clusters()
        self.stalled_scenes.append(scene)

    def start_clusters(self) -> None:
        self.starts += 1
        self.state = [NodeState() for _ in self.names]
        self.clusters = [Cluster(self.deployment), Cluster(self.deployment)]
        keepalived, hearth = self.clusters
        self.stalls_before_event = self.stalls.count(keepalived)
        self.report = hearth.install_hearth()
        (self.logs / "import").write_text(self.report)
        keepalived.start_keepalived()
        hearth.start_hearth()

    def remove_clusters(self) -> None:
        for manager, cluster in zip(("keepalived", "hearth"), self.clusters):
            cluster.remove(self.logs / f"{self.starts}-{manager}")
        self.clusters = []

    def play(self, event: Event) -> None:
        self.stalls_before_event = self.stalls.count(self.clusters[0])
        for index in event.nodes:
            self.histories[index].append(event.name)
        for cluster in self.clusters:
            cluster.begin_event()
        with ThreadPoolExecutor() as pool:
            list(pool.map(event.play, self.clusters))

    def settle(self, scene: str, event: Event) -> bool:
        """Records the differences at rest. Returns false if the clusters have diverged, and removes them then."""
        began = changed = time.monotonic()
        previous = None
        stalls, extensions = self.stalls_before_event, 0
        while True:
            states = [cluster.observe() for cluster in self.clusters]
            now = time.monotonic()
            if states != previous:
                previous, changed = states, now

            if now - began >= event.duration and now - changed >= QUIET_TIME:
                # After a stall, the clusters may be equal only because neither has reacted yet.
                if (count := self.stalls.count(self.clusters[0])) > stalls and extensions < ATTEMPTS:
                    stalls, extensions, began = count, extensions + 1, now
                    continue
                differences = self.compare_allowing_ties(*states)
                has_moved = [cluster.has_moved_addresses for cluster in self.clusters]
                has_same_owners = all(each.kind != "owner" for each in differences)
                if not event.allows_transients and has_same_owners and has_moved[0] != has_moved[1]:
                    manager = "keepalived" if has_moved[0] else "Hearth"
                    differences.append(Difference("move", f"the address left its node for a moment under {manager}"))
                # Waiting cannot change what has already happened, and a known difference has had its grace time.
                may_pass = [each for each in differences if each.kind not in ("account", "priority", "move")]
                is_final = all(each in self.differences and each.kind != "owner" for each in may_pass)
                if is_final or now - began >= event.duration + GRACE_TIME:
                    break
            if now - began > event.duration + 4 * GRACE_TIME:
                differences = [Difference("owner", "the clusters did not come to rest")]
                break
            time.sleep(POLL_PERIOD)

        self.log(f"{event.name}: last change after {max(changed - began, 0):.0f} s")
        for manager, cluster in zip(("keepalived", "Hearth"), self.clusters):
            self.log_state(manager, cluster)
        is_new = any(
            each.kind == "owner" or each.kind != "account" and each not in self.differences for each in differences
        )
        has_stalled = self.stalls.count(self.clusters[0]) > self.stalls_before_event
        if is_new and (has_stalled or any(cluster.is_disturbed for cluster in self.clusters)):
            raise Disturbed
        for difference in differences:
            self.log(f"  DIFFERENCE: {difference.text}")
            self.differences.setdefault(difference, {}).setdefault(scene, event.name)
        self.state = states[0]
        addresses = [address for node in self.state for address in node.addresses]
        if scene == "start" and len(addresses) > len(set(addresses)):
            raise LabError("these files give two owners under keepalived, so there is no behaviour to compare with")
        if any(difference.kind == "owner" for difference in differences):
            self.clusters[1].save_status()
            self.remove_clusters()
        return bool(self.clusters)

    def compare_allowing_ties(self, expected: list[NodeState], actual: list[NodeState]) -> list[Difference]:
        """Compares the states. A race decides between nodes with equal priorities, so Hearth may choose either.

        If Hearth chose another of them, those nodes swap their roles for the following events.
        """
        differences = compare(self.names, self.state, expected, actual)
        if not any(difference.kind == "owner" for difference in differences):
            return differences
        ranks = [(node.priorities, history) for node, history in zip(self.deployment.nodes, self.histories)]
        for order in itertools.permutations(range(len(ranks))):
            # A node that keepalived left in charge did not win a race.
            if all(
                index == other or ranks[index] == ranks[other] and not self.state[index].addresses
                for index, other in enumerate(order)
            ):
                swapped = compare(self.names, self.state, expected, [actual[index] for index in order])
                if not any(difference.kind == "owner" for difference in swapped):
                    hearth = self.clusters[1]
                    hearth.hosts = [hearth.hosts[index] for index in order]
                    return swapped
        return differences

    def log_state(self, manager: str, cluster: Cluster) -> None:
        names, states = [host.node.name for host in cluster.hosts], cluster.observe()
        self.log(f"  {manager}: {describe_owners(names, states)}")
        for name, state in zip(names, states):
            for key in sorted(state.called):
                self.log(f"    {name} called {describe(state.hooks[key])}")

    def log(self, text: str) -> None:
        with (self.logs / "events").open("a") as log:
            log.write(f"{time.strftime('%T')} {text}\n")
