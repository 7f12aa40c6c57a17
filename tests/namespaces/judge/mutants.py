"""Faults that are planted on Hearth's hosts, and the kind of difference that the judge must find for each."""

from collections.abc import Callable
from dataclasses import dataclass

from cluster import Cluster
from heartbeat.pair import FIRST, Pair
from hosts import SLOW_MARKER
from keepalived.manager import OWN_CLUSTERS, read_sites
from machine import require
from model import Site
from pacemaker.manager import OWN_CLUSTERS as PACEMAKER_CLUSTERS
from pacemaker.textbook import Textbook

SCRIPT = "/etc/ha.d/resource.d/shop"
ORDINARY = {
    "cabling": "switch",
    "layout": "passive",
    "failback": "off",
    "guard": "bare",
    "timers": "short",
    "directory": "resource.d",
    "status": "correct",
    "actions": "correct",
}


@dataclass(frozen=True)
class Mutant:
    name: str
    site: Site
    scene: str
    # The kind of a difference that nothing may excuse, or the verdict of a control.
    expected: str
    mutate: Callable[[Cluster], None] = lambda _: None


def run_on(script: str, *nodes: int) -> Callable[[Cluster], None]:
    def mutate(cluster: Cluster) -> None:
        for node in nodes:
            require(cluster.hosts[node].shell(script))

    return mutate


def configure(*lines: str) -> Callable[[Cluster], None]:
    """Replaces the lines of ha.cf with the same directives."""
    edits = (f"sed -i '/^{line.split()[0]} /d' /etc/ha.d/ha.cf\necho '{line}' >>/etc/ha.d/ha.cf\n" for line in lines)
    return run_on("".join(edits), 0, 1)


def drop_packets(cluster: Cluster) -> None:
    """Lets the second node hold the address and answer ARP, but never respond to the client."""
    client = cluster.site.client[0].split("/")[0]
    run_on(f"ip rule add to {client} ipproto tcp blackhole", 1)(cluster)


def after_start(node: int, commands: str) -> Callable[[Cluster], None]:
    """Runs commands on a node when the first event after the start begins."""
    waiter = f"until [ -e {SLOW_MARKER} ]; do sleep 0.5; done; sleep 1; {commands}"
    return run_on(f"({waiter}) </dev/null >/dev/null 2>&1 &", node)


def with_excuses(mutate: Callable[[Cluster], None]) -> Callable[[Cluster], None]:
    """Also reports every name that the judge knows."""

    def mutate_and_report(cluster: Cluster) -> None:
        mutate(cluster)
        cluster.report += "".join(f"[{name}]\n" for name in cluster.manager.excuses)

    return mutate_and_report


def heartbeat_mutants() -> list[Mutant]:
    def pair(delay: int | None = None, **values: str) -> Pair:
        return Pair("mutant", ORDINARY | values, [], delay)

    repeat = f"for _ in 1 2 3 4 5 6 7; do {SCRIPT.replace('shop', 'renew-shop')} start; done"
    very_late = configure("deadtime 36", "initdead 36")
    second_address = f"ip address add {FIRST.address}/32 dev eth0"
    return [
        Mutant("control", pair(), "power-owner", "no worse"),
        Mutant("slow-control", pair(8, actions="slow"), "stop-owner", "no worse"),
        Mutant("drops-packets", pair(), "power-owner", "unserved", drop_packets),
        Mutant("wrong-excuse", pair(), "power-owner", "unserved", with_excuses(drop_packets)),
        Mutant("late-takeover", pair(), "power-owner", "outage", configure("deadtime 9")),
        Mutant("too-late-for-its-excuse", pair(), "power-owner", "outage", with_excuses(very_late)),
        Mutant("second-service", pair(), "stop-backup", "copies", after_start(1, f"sleep 2; {SCRIPT} start")),
        Mutant("second-address", pair(), "stop-backup", "copies", after_start(1, f"sleep 2; {second_address}")),
        Mutant("killed-start", pair(8, actions="slow"), "stop-owner", "killed", configure("timeout start 3")),
        Mutant("killed-stop", pair(8, actions="slow"), "stop-owner", "killed", configure("timeout stop 3")),
        Mutant("needless-restart", pair(), "stop-backup", "restart", after_start(0, f"{SCRIPT} stop; {SCRIPT} start")),
        Mutant("called-too-often", pair(actions="any-argument"), "stop-backup", "harm", after_start(0, repeat)),
    ]


def keepalived_mutants() -> list[Mutant]:
    site = next(site for site in read_sites(OWN_CLUSTERS) if site.name == "pidof")
    swap_nodes = run_on("sed -i 's/h1/hx/g; s/h2/h1/g; s/hx/h2/g' /etc/ha.d/haresources", 0, 1)
    return [
        Mutant("control", site, "power", "no worse"),
        Mutant("drops-packets", site, "power", "unserved", drop_packets),
        Mutant("wrong-excuse", site, "power", "unserved", with_excuses(drop_packets)),
        Mutant("late-takeover", site, "power", "outage", configure("deadtime 9", "initdead 9")),
        Mutant("other-owner", site, "link", "owner", swap_nodes),
        Mutant("named-control", site, "link", "named", with_excuses(swap_nodes)),
    ]


def pacemaker_mutants() -> list[Mutant]:
    site = Textbook(PACEMAKER_CLUSTERS / "unfenced-pair.crm")
    return [
        Mutant("control", site, "power-owner", "no worse"),
        Mutant("drops-packets", site, "power-owner", "unserved", drop_packets),
        Mutant("needless-restart", site, "stop-backup", "outage", after_start(0, "kill -KILL $(cat /run/shop.pid)")),
    ]


MUTANTS = {"heartbeat": heartbeat_mutants, "keepalived": keepalived_mutants, "pacemaker": pacemaker_mutants}
