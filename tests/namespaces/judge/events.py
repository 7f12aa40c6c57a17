"""The events that any site can go through. `Timing` has the durations that the site's settings allow."""

import os
import threading
from collections.abc import Callable
from dataclasses import dataclass

from cluster import Cluster
from hosts import GUEST
from machine import PROGRAMS, LabError, require, run, wait_until
from model import Event

# How many seconds a manager may need to stop. The slowest service needs 90.
STOP_DEADLINE = 240


@dataclass(frozen=True)
class Timing:
    """How many seconds the old manager may need to react to each kind of event."""

    start: float
    handover: float
    takeover: float
    rejoin: float
    reconnect: float
    lone_boot: float
    # The interval between heartbeats.
    jitter: float


class Events:
    def __init__(self, names: list[str], timing: Timing) -> None:
        self.names = names
        self.timing = timing

    def start(self) -> Event:
        return Event("the cluster starts", Cluster.start, self.timing.start, kind="start")

    def start_old_manager(self) -> Event:
        """Starts the old manager in both runs, as before a migration."""

        def play(cluster: Cluster) -> None:
            cluster.manager.start(cluster)

        return Event("the cluster starts under the old manager", play, self.timing.start, kind="prepare")

    def stop_manager(self, node: int) -> Event:
        def play(cluster: Cluster) -> None:
            host = cluster.hosts[node]
            init, marker = host.init, host.live_path("/run/stopped")
            host.shell(f"rm -f /run/stopped\n(systemctl stop {cluster.unit}; : >/run/stopped) </dev/null >&- 2>&- &")
            if not wait_until(
                lambda: not host.process or host.init != init or os.path.exists(marker), STOP_DEADLINE, 0.3
            ):
                cluster.observation.harms.add(f"the manager on {host.name} did not stop")

        return Event(f"the manager stops on {self.names[node]}", play, self.timing.handover, (node,), kind="stop")

    def start_manager(self, node: int) -> Event:
        def play(cluster: Cluster) -> None:
            host = cluster.hosts[node]
            with host.lock:
                if host.is_running():
                    host.shell(f"systemctl start --no-block {cluster.unit}")

        return Event(f"the manager starts on {self.names[node]}", play, self.timing.rejoin, (node,), kind="return")

    def kill_manager(self, node: int) -> Event:
        def play(cluster: Cluster) -> None:
            require(cluster.hosts[node].shell(f"systemctl kill --kill-who=main --signal=KILL {cluster.unit}"))

        return self.fault(f"the manager is killed on {self.names[node]}", play, (node,), "kill")

    def shut_down(self, node: int) -> Event:
        def play(cluster: Cluster) -> None:
            host = cluster.hosts[node]
            host.has_power_cord = False
            host.shell("systemctl --no-block reboot")
            if not wait_until(lambda: not host.process, STOP_DEADLINE, 0.3):
                cluster.observation.harms.add(f"{host.name} did not shut down")
                cluster.cut_power(host)

        return Event(f"{self.names[node]} shuts down", play, self.timing.handover, (node,), kind="stop")

    def cut_power(self, *nodes: int) -> Event:
        def play(cluster: Cluster) -> None:
            hosts = [cluster.hosts[node] for node in nodes]
            for host in hosts:
                host.has_power_cord = False
            # All at once, so that no node reacts to the loss of another.
            threads = [threading.Thread(target=cluster.cut_power, args=(host,)) for host in hosts]
            for thread in threads:
                thread.start()
            for thread in threads:
                thread.join()

        if len(nodes) == len(self.names):
            return Event("all nodes lose power", play, 0, nodes, kind="blackout")
        return self.fault(f"{self.names[nodes[0]]} loses power", play, nodes, "power")

    def boot(self, node: int, is_alone: bool = False) -> Event:
        def play(cluster: Cluster) -> None:
            host = cluster.hosts[node]
            was_served = any(cluster.servers().values())
            host.has_power_cord = host.is_booting = True
            cluster.boot(host)
            if not was_served:
                # How long a boot takes does not depend on the manager.
                cluster.restart_clock()

        if is_alone:
            return Event(f"{self.names[node]} boots alone", play, self.timing.lone_boot, (node,), kind="lone-boot")
        return Event(f"{self.names[node]} boots", play, self.timing.rejoin, (node,), kind="return")

    def pull_cables(self, node: int, are_all: bool) -> Event:
        def play(cluster: Cluster) -> None:
            host = cluster.hosts[node]
            host.pulled = set(range(len(host.addresses))) if are_all else {0}
            if cluster.serial and are_all:
                cluster.serial.is_connected = False
            cluster.update_carriers()

        cables = "all cables" if are_all else "its service cable"
        return self.fault(f"{self.names[node]} loses {cables}", play, (node,), "cables")

    def reconnect(self, node: int) -> Event:
        def play(cluster: Cluster) -> None:
            cluster.hosts[node].pulled = set()
            if cluster.serial:
                cluster.serial.is_connected = True
            cluster.update_carriers()

        return Event(f"{self.names[node]} is reconnected", play, self.timing.reconnect, (node,), kind="reconnect")

    def migrate(self, is_undo: bool = False, accepted: str = "") -> Event:
        """Runs `hearth migrate`, and accepts `accepted` or else all excuses. In the old manager's run, nothing happens."""

        def play(cluster: Cluster) -> None:
            if not cluster.is_hearth:
                return
            if not is_undo:
                for host in cluster.hosts:
                    host.install_hearth()
                    require(host.shell("systemctl daemon-reload"))
                if cluster.hosts[0].disk.path("/etc/ha.d/ha.cf").exists():
                    cluster.check_files()
                cluster.mutate(cluster)
            logins = [f"LOGIN_{host.name}={' '.join(host.login_command())}" for host in cluster.hosts]
            command = ["env", f"HEARTH_SSH={GUEST / 'ssh'}", *logins, str(PROGRAMS / "hearth"), "migrate", "--yes"]
            try:
                option = "--undo" if is_undo else f"--accept={accepted or ','.join(cluster.manager.excuses)}"
                result = run(*command, option, *self.names)
            except LabError:
                cluster.observation.harms.add("hearth migrate did not finish")
                return
            cluster.log(result.stdout + result.stderr)
            cluster.report += result.stdout
            if result.returncode:
                reason = result.stderr.strip().partition("\n")[0]
                cluster.observation.harms.add(f"hearth migrate exited with {result.returncode}: {reason}")
            else:
                cluster.unit = cluster.manager.name if is_undo else "hearthd"

        name = "the migration is undone" if is_undo else "the cluster is migrated"
        return Event(name, play, self.timing.start + self.timing.rejoin, kind="undo" if is_undo else "migrate")

    def hang(self, node: int) -> Event:
        """Freezes a node and darkens its links, but leaves its power on."""

        def play(cluster: Cluster) -> None:
            host = cluster.hosts[node]
            host.has_power_cord = False
            (host.cgroup / "cgroup.freeze").write_text("1")
            host.pulled = set(range(len(host.addresses)))
            cluster.update_carriers()

        return self.fault(f"{self.names[node]} hangs", play, (node,), "hang")

    def remove_old_manager(self) -> Event:
        """Removes the old manager's package and all that only it needs. In the old manager's run, nothing happens."""

        def play(cluster: Cluster) -> None:
            # Rebuilding the index of the man pages would take most of the time.
            apt = "rm -f /var/lib/man-db/auto-update; DEBIAN_FRONTEND=noninteractive apt-get -y"
            for host in reversed(cluster.hosts) if cluster.is_hearth else []:
                require(host.shell(f"{apt} autoremove --purge {cluster.manager.name} >/var/log/removal 2>&1"))

        return Event("the old manager is removed", play, self.timing.rejoin, kind="remove")

    def fault(self, name: str, play: Callable[[Cluster], None], nodes: tuple[int, ...], kind: str) -> Event:
        return Event(name, play, self.timing.takeover, nodes, self.timing.jitter, kind)

    def removal_scene(self) -> list[Event]:
        return [self.start_old_manager(), self.migrate(), self.remove_old_manager(), self.cut_power(0)]

    def consent_scene(self) -> list[Event]:
        """Returns a migration that lets data fail over without fencing, and an undo that must remove that setting."""
        migrate = self.migrate(accepted="unfenced-takeover")
        return [self.start_old_manager(), migrate, self.migrate(is_undo=True), migrate, self.cut_power(0)]

    def fault_scenes(self) -> dict[str, list[Event]]:
        """Returns the classic faults of the owner and of the backup node, each with its repair."""
        scenes = {}
        for node, role in enumerate(("owner", "backup")):
            scenes[f"stop-{role}"] = [self.stop_manager(node), self.start_manager(node)]
            scenes[f"reboot-{role}"] = [self.shut_down(node), self.boot(node)]
            scenes[f"cable-{role}"] = [self.pull_cables(node, are_all=False), self.reconnect(node)]
            scenes[f"power-{role}"] = [self.cut_power(node), self.boot(node)]
            scenes[f"isolate-{role}"] = [self.pull_cables(node, are_all=True), self.reconnect(node)]
            scenes[f"kill-{role}"] = [self.kill_manager(node), self.start_manager(node)]
            scenes[f"blackout-{role}"] = [self.cut_power(0, 1), self.boot(node, is_alone=True), self.boot(1 - node)]
        return scenes

    def classic_scenes(self) -> dict[str, list[Event]]:
        """Returns the classic tests of a pair, and the migrations."""
        scenes = {name: [self.start(), *events] for name, events in self.fault_scenes().items()}
        scenes["migrate-undo"] = [self.start_old_manager(), self.migrate(), self.migrate(is_undo=True)]
        scenes["migrate-stop"] = [self.start_old_manager(), self.migrate(), self.stop_manager(0)]
        scenes["migrate-remove"] = self.removal_scene()
        return scenes
