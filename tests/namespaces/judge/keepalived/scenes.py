"""The scenes of a keepalived cluster: the failures of its checks, and the events that any site has."""

import time
from collections.abc import Callable
from functools import partial
from pathlib import Path

from cluster import Cluster
from events import Events, Timing
from keepalived.deployment import Deployment
from keepalived.disk import BROKEN, FAILING, is_installed
from machine import require, wait_until
from model import Event

STAND_IN = "/etc/ha.d/keepalived/stand-in.conf"


def restart_service(deployment: Deployment, cluster: Cluster) -> None:
    """Stops the first node's service for nearly as long as its strictest check tolerates.

    The outage begins just after that check has run, so that the number of failed runs does not depend on chance.
    """
    host, service, stand_ins = cluster.hosts[0], deployment.service, deployment.stand_ins
    log = cluster.inspection[host.name]
    checks = [check for check in log.node.checks if stand_ins.get(Path(check.command[0]).name) != "true"]
    outage = 0.0
    if checks:
        strictest = min(checks, key=lambda check: (check.interval * (check.fall - 1), check.interval))
        runs = log.count_runs(strictest)
        tolerated = strictest.interval * (strictest.fall - 1)
        if wait_until(lambda: log.count_runs(strictest) > runs, strictest.interval + 2, 0.03):
            time.sleep(0.15)
            outage = tolerated
        else:
            outage = tolerated / 2

    before = [log.count_runs(check) for check in checks]
    stop = f"systemctl stop {service}\nsleep {outage}\n" if outage else ""
    require(host.shell(f"{stop}systemctl restart {service}"))
    is_late = any(log.count_runs(check) - runs >= check.fall for check, runs in zip(checks, before))
    cluster.observation.is_disturbed |= is_late


def run_on(index: int, script: str, cluster: Cluster) -> None:
    require(cluster.hosts[index].shell(script))


def repair_service(service: str, index: int, cluster: Cluster) -> None:
    """Starts the service. An operator also starts keepalived's unit again, in case a script has stopped it."""
    uses_unit = not cluster.is_hearth or cluster.hosts[index].disk.path(STAND_IN).exists()
    run_on(index, f"rm -f {BROKEN}\nsystemctl start {service}\n" + "systemctl start keepalived" * uses_unit, cluster)


def plan_scenes(deployment: Deployment) -> dict[str, list[Event]]:
    names = [node.name for node in deployment.nodes]
    first, everyone = names[0], tuple(range(len(names)))
    advert = deployment.longest("advert_int", 1)
    interval = max((check.interval for check in deployment.checks), default=0)
    master_down = 4 * advert
    preempt_delay = deployment.longest("preempt_delay", 0)
    # The delay begins at the first advert that a returning node receives, and the master-down timer follows it.
    takeover = master_down + (preempt_delay + master_down if preempt_delay else 0)
    start = interval + takeover + deployment.longest("vrrp_startup_delay", 0)
    fall = takeover + max((check.interval * check.fall for check in deployment.checks), default=0)
    rise = takeover + max((check.interval * check.rise for check in deployment.checks), default=0)
    events = Events(names, Timing(start, takeover, takeover, start, takeover, start, advert))
    kill = f"touch {BROKEN}\nsystemctl stop {deployment.service}"
    repair = partial(repair_service, deployment.service)

    def change(name: str, play: Callable[[Cluster], None], duration: float, index: int, kind: str = "check") -> Event:
        return Event(name, play, duration, (index,), interval + advert, kind)

    scenes = {}
    if deployment.checks:
        scenes["restart"] = [
            change(f"the service restarts on {first}", partial(restart_service, deployment), start, 0, "restart"),
            change(f"an operator checks {first}", partial(repair, 0), start, 0),
        ]
        # One node at a time, or the phases of the checks would decide which node notices first.
        scenes["service"] = [
            change(f"the service dies on {names[index]}", partial(run_on, index, kill), fall, index)
            for index in everyone
        ] + [
            change(f"the service returns on {names[index]}", partial(repair, index), rise, index)
            for index in reversed(everyone)
        ]

    scripts = [check for check in deployment.nodes[0].checks if not is_installed(check.command[0])]
    if len(deployment.nodes[0].checks) > 1 and scripts:
        scenes["checks"] = []
        for check in scripts:
            name = Path(check.command[0]).name
            fail, recover = (partial(run_on, 0, f"{tool} '{FAILING}{name}'") for tool in ("touch", "rm"))
            scenes["checks"] += [
                change(f"{name} fails on {first}", fail, takeover + check.interval * check.fall, 0),
                change(f"{name} passes on {first}", recover, takeover + check.interval * check.rise, 0),
            ]

    *others, last = everyone
    boots = [events.boot(index) for index in reversed(others)]
    scenes["link"] = [events.pull_cables(0, are_all=False), events.reconnect(0)]
    scenes["power"] = [*map(events.cut_power, others), *boots]
    scenes["blackout"] = [events.cut_power(*everyone), events.boot(last, is_alone=True), *boots]
    # The scripts must still be able to move an address when keepalived's package is gone.
    last_fault = scenes["service"][0] if deployment.checks else events.cut_power(0)
    scenes["remove"] = [events.remove_old_manager(), last_fault]
    return {name: [events.start(), *scene] for name, scene in scenes.items()}
