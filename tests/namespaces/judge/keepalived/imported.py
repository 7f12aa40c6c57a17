"""A cluster with keepalived's files, which Hearth gets through its import."""

import hashlib
import itertools
from ipaddress import IPv4Interface

from cluster import Cluster
from hosts import Host
from keepalived.calls import CallLog, NodeState
from keepalived.compare import compare
from keepalived.deployment import Deployment
from keepalived.disk import KeepalivedDisk
from keepalived.scenes import plan_scenes
from machine import LabError
from model import Difference, Event, Site, Target

States = dict[str, NodeState]
REMARKS = {
    "virtual_server": "without its virtual servers",
    "vrrp_track_process": "keepalived's process tracking was emulated",
}


class ImportedSite(Site):
    must_serve = False

    def __init__(self, deployment: Deployment) -> None:
        self.deployment = deployment
        self.name = deployment.name
        self.configs = {node.name: node for node in deployment.nodes}
        files = [path.read_bytes() for path in sorted(deployment.directory.rglob("*")) if path.is_file()]
        self.description = f"{hashlib.sha256(b'/'.join(files)).hexdigest()} {dict(deployment.stand_ins)}"
        self.nodes = {
            node.name: {name: str(deployment.addresses[index][node.name]) for index, name in enumerate(node.interfaces)}
            for node in deployment.nodes
        }
        self.targets = [Target(address, network=network) for address, network in deployment.virtual_ips.items()]
        self.client = {target.network: self.find_free_address(target.network) for target in self.targets}
        self.remarks = tuple(remark for keyword, remark in REMARKS.items() if deployment.has(keyword))

    def find_free_address(self, network: int) -> str:
        addresses = list(self.deployment.addresses[network].values())
        used = {str(address.ip) for address in addresses} | set(self.deployment.virtual_ips)
        subnet = addresses[0].network
        free = next(address for address in subnet.hosts() if str(address) not in used)
        return str(IPv4Interface((free, subnet.prefixlen)))

    def install(self, host: Host) -> None:
        KeepalivedDisk(host.disk.root).install(self.deployment, self.configs[host.name])

    def scenes(self) -> dict[str, list[Event]]:
        return plan_scenes(self.deployment)

    def begin_event(self, cluster: Cluster) -> None:
        if not cluster.inspection:
            cluster.inspection = {
                host.name: CallLog(self.deployment, self.configs[host.name], host) for host in cluster.hosts
            }
        for log in cluster.inspection.values():
            log.begin_event()

    def inspect(self, cluster: Cluster) -> States:
        return {name: log.observe() for name, log in cluster.inspection.items()}

    def compare(
        self, cluster: Cluster, events: list[Event], expected: list[States], actual: States
    ) -> list[Difference]:
        before = list(expected[-2].values()) if len(expected) > 1 else [NodeState() for _ in self.nodes]
        theirs = list(expected[-1].values())
        addresses = [address for state in theirs for address in state.addresses]
        if len(events) == 1 and len(addresses) > len(set(addresses)):
            raise LabError("these files give two owners under keepalived, so there is no behaviour to compare with")

        names = list(self.nodes)
        for hosts in self.allowed_orders(cluster, events, before):
            differences = compare(names, before, theirs, [actual[host.name] for host in hosts])
            if all(difference.kind != "owner" for difference in differences):
                cluster.hosts = hosts
                break
        else:
            return compare(names, before, theirs, [actual[host.name] for host in cluster.hosts])

        has_moved = [any(state.has_lost_address for state in states) for states in (theirs, actual.values())]
        if events[-1].kind == "restart" and has_moved[0] != has_moved[1]:
            manager = "keepalived" if has_moved[0] else "Hearth"
            differences.append(Difference("move", f"the address left its node for a moment under {manager}"))
        return differences

    def allowed_orders(self, cluster: Cluster, events: list[Event], before: list[NodeState]) -> list[list[Host]]:
        """Returns the ways to match Hearth's hosts with keepalived's, beginning with the present one.

        A race decides between nodes with equal priorities, so Hearth may choose either. If it has chosen another of
        them, those nodes swap their roles for the following events.
        """
        ranks = [
            (node.priorities, [event.name for event in events if index in event.nodes])
            for index, node in enumerate(self.deployment.nodes)
        ]
        # A node that keepalived left in charge did not win a race.
        return [
            [cluster.hosts[index] for index in order]
            for order in itertools.permutations(range(len(ranks)))
            if all(i == other or ranks[i] == ranks[other] and not before[i].addresses for i, other in enumerate(order))
        ]
