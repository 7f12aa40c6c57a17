"""The events that both clusters go through, grouped in scenes. Each scene ends with all nodes healthy."""

import time
from collections.abc import Callable
from dataclasses import dataclass
from functools import partial
from pathlib import Path

from cluster import Cluster
from deployment import Check, Deployment
from disk import BROKEN, FAILING, is_installed
from hosts import Host
from machine import require, wait_until


@dataclass(frozen=True)
class Event:
    name: str
    play: Callable[[Cluster], None]
    # How many seconds keepalived may need to react, according to its configuration.
    duration: float
    # The indices of the nodes that the event changes.
    nodes: tuple[int, ...] = ()
    # False if even a brief move of an address is a difference.
    allows_transients: bool = True


def count_calls(host: Host, check: Check) -> int:
    host.read_calls()
    return host.runs[Path(check.command[0]).name]


def restart_service(cluster: Cluster) -> None:
    """Stops the first node's service for nearly as long as its strictest check tolerates.

    The outage begins just after that check has run, so that the number of failed runs does not depend on chance.
    """
    host, service = cluster.hosts[0], cluster.deployment.service
    stand_ins = cluster.deployment.stand_ins
    checks = [check for check in host.node.checks if stand_ins.get(Path(check.command[0]).name) != "true"]
    outage = 0.0
    if checks:
        strictest = min(checks, key=lambda check: (check.interval * (check.fall - 1), check.interval))
        runs = count_calls(host, strictest)
        tolerated = strictest.interval * (strictest.fall - 1)
        if wait_until(lambda: count_calls(host, strictest) > runs, strictest.interval + 2, 0.03):
            time.sleep(0.15)
            outage = tolerated
        else:
            outage = tolerated / 2

    before = [count_calls(host, check) for check in checks]
    stop = f"systemctl stop {service}\nsleep {outage}\n" if outage else ""
    require(host.shell(f"{stop}systemctl restart {service}"))
    cluster.is_disturbed = any(count_calls(host, check) - runs >= check.fall for check, runs in zip(checks, before))


def run_on(index: int, script: str, cluster: Cluster) -> None:
    require(cluster.hosts[index].shell(script))


def repair_service(index: int, cluster: Cluster) -> None:
    """Starts the service. An operator also starts keepalived's unit again, in case a script has stopped it."""
    script = f"rm -f {BROKEN}\nsystemctl start {cluster.deployment.service}\n"
    run_on(index, script + ("systemctl start keepalived" if cluster.uses_keepalived_unit else ""), cluster)


def set_power(nodes: tuple[int, ...], is_on: bool, cluster: Cluster) -> None:
    for index in nodes:
        if is_on:
            cluster.hosts[index].power_on()
        else:
            cluster.hosts[index].power_off()


def takeover_time(deployment: Deployment) -> float:
    return 4 * deployment.longest("advert_int", 1) + deployment.longest("preempt_delay", 0)


def start_time(deployment: Deployment) -> float:
    checks = max((check.interval for check in deployment.checks), default=0)
    return checks + takeover_time(deployment) + deployment.longest("vrrp_startup_delay", 0)


def plan_scenes(deployment: Deployment) -> dict[str, list[Event]]:
    names = [node.name for node in deployment.nodes]
    first, everyone = names[0], tuple(range(len(names)))
    last = everyone[-1]
    takeover, start = takeover_time(deployment), start_time(deployment)
    fall = takeover + max((check.interval * check.fall for check in deployment.checks), default=0)
    rise = takeover + max((check.interval * check.rise for check in deployment.checks), default=0)
    kill = f"touch {BROKEN}\nsystemctl stop {deployment.service}"

    def power(name: str, nodes: tuple[int, ...], is_on: bool) -> Event:
        return Event(name, partial(set_power, nodes, is_on), start if is_on else takeover, nodes)

    scenes = {}
    if deployment.checks:
        scenes["restart"] = [
            Event(f"the service restarts on {first}", restart_service, start, (0,), allows_transients=False),
            Event(f"an operator checks {first}", partial(repair_service, 0), start, (0,)),
        ]
        # One node at a time, or the phases of the checks would decide which node notices first.
        scenes["service"] = [
            Event(f"the service dies on {names[index]}", partial(run_on, index, kill), fall, (index,))
            for index in everyone
        ] + [
            Event(f"the service returns on {names[index]}", partial(repair_service, index), rise, (index,))
            for index in reversed(everyone)
        ]

    scripts = [check for check in deployment.nodes[0].checks if not is_installed(check.command[0])]
    if len(deployment.nodes[0].checks) > 1 and scripts:
        scenes["checks"] = []
        for check in scripts:
            name = Path(check.command[0]).name
            fail, recover = (partial(run_on, 0, f"{tool} '{FAILING}{name}'") for tool in ("touch", "rm"))
            scenes["checks"] += [
                Event(f"{name} fails on {first}", fail, takeover + check.interval * check.fall, (0,)),
                Event(f"{name} passes on {first}", recover, takeover + check.interval * check.rise, (0,)),
            ]

    scenes["link"] = [
        Event(f"{first} loses its link", lambda cluster: cluster.hosts[0].set_link(False), takeover, (0,)),
        Event(f"the link of {first} returns", lambda cluster: cluster.hosts[0].set_link(True), takeover, (0,)),
    ]
    scenes["power"] = [power(f"{names[index]} loses power", (index,), False) for index in everyone[:-1]]
    scenes["power"] += [power(f"{names[index]} boots", (index,), True) for index in reversed(everyone[:-1])]
    scenes["blackout"] = [
        Event("all nodes lose power", partial(set_power, everyone, False), 0, everyone),
        power(f"{names[last]} boots alone", (last,), True),
        *(power(f"{names[index]} boots too", (index,), True) for index in reversed(everyone[:-1])),
    ]
    return scenes
