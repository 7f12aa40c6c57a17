"""A cluster under keepalived or under Hearth, and what can be observed about it."""

import select
import shutil
import socket
import sys
from dataclasses import dataclass, field, replace
from pathlib import Path

from deployment import CONFIG_DIRECTORY, Deployment
from hosts import Call, Host
from machine import LabError, add_bridges, require, wait_until

RTM_DELADDR = 21


class ImportRefused(Exception):
    """The import produced no files. The argument is its report."""


class StartFailed(Exception):
    """Hearth does not accept the files that its import has written."""


@dataclass
class NodeState:
    """What one node is doing."""

    addresses: frozenset[str] = frozenset()
    checks: frozenset[Call] = frozenset()
    # The last call since the boot, for each instance or sync group. `notify` is separate from `notify_master` and the
    # like, because keepalived starts both at once.
    hooks: dict[str, Call] = field(default_factory=dict)
    # The keys of `hooks` that were called since the last event.
    called: frozenset[str] = frozenset()


class Cluster:
    def __init__(self, deployment: Deployment) -> None:
        self.deployment = deployment
        # Either manager may poll a tracked process with pgrep, which is then no script of the configuration.
        self.tracks_processes = deployment.has("vrrp_track_process")
        bridges = add_bridges(deployment.networks)
        # In the order of `deployment.nodes`, except that nodes with equal priorities may be swapped.
        self.hosts = [Host(deployment, node, bridges) for node in deployment.nodes]
        self.states = {host: NodeState() for host in self.hosts}
        self.watchers: list[socket.socket] = []
        # True if an address has left a node since the last event, however briefly.
        self.has_moved_addresses = False
        self.uses_keepalived_unit = True
        # True if the machine was too slow for the last event to happen as intended.
        self.is_disturbed = False

    def start_keepalived(self) -> None:
        """Starts the preferred node first, so that the first owner does not depend on a race."""
        for host in self.hosts:
            if self.deployment.has("virtual_server"):
                host.disk.remove_virtual_servers(self.deployment, host.node)
            if self.tracks_processes:
                host.disk.emulate_process_tracking(host.node)
            host.power_on()

        first, *others = self.hosts
        log = first.disk.path("/var/log/keepalived.out")
        first.shell("systemctl enable --quiet --now keepalived")
        if not wait_until(lambda: log.exists() and b"Entering MASTER STATE" in log.read_bytes(), 90, 0.3):
            raise LabError(f"keepalived did not become MASTER on {first.node.name}")
        for host in others:
            require(host.shell("systemctl enable --quiet --now keepalived"))

    def install_hearth(self) -> str:
        """Imports the files on the first node, installs the result as the manual says, and returns the report."""
        for host in self.hosts:
            host.power_on()
        first, *others = self.hosts
        report = self.import_files()
        if any(map(self.deployment.has, ("notify_down", "notify_up", "quorum_down", "quorum_up"))):
            raise LabError("the scripts of its virtual servers cannot be compared")
        if self.deployment.has("virtual_server"):
            for host in self.hosts:
                host.disk.remove_virtual_servers(self.deployment, host.node)
            self.import_files()

        for host in others:
            shutil.copytree(first.disk.path("/etc/ha.d"), host.disk.replace("/etc/ha.d"), symlinks=True)
        self.uses_keepalived_unit = first.disk.path("/etc/ha.d/keepalived/stand-in.conf").exists()
        for host in self.hosts if self.uses_keepalived_unit else []:
            stand_in = host.disk.path("/etc/ha.d/keepalived/stand-in.conf").read_text()
            host.disk.write("/etc/systemd/system/keepalived.service.d/stand-in.conf", stand_in)
            require(host.shell("systemctl daemon-reload\nsystemctl enable --quiet --now keepalived"))
        return report

    def import_files(self) -> str:
        names = sorted(node.name for node in self.deployment.nodes)
        files = " ".join(f"{name}={CONFIG_DIRECTORY}/{name}.conf" for name in names)
        result = self.hosts[0].shell(f"rm -rf /etc/ha.d\nhearth import keepalived {files} --output /etc/ha.d 2>&1")
        if result.returncode == 6:
            raise ImportRefused(result.stdout)
        if result.returncode:
            raise StartFailed(f"hearth import exited with {result.returncode}: {result.stdout}{result.stderr}")
        return result.stdout

    def start_hearth(self) -> None:
        for host in self.hosts:
            result = host.shell("hearth check 2>&1")
            if result.returncode:
                raise StartFailed(f"hearth check failed on {host.node.name}: {' '.join(result.stdout.split())}")
        for host in self.hosts:
            require(host.shell("systemctl enable --quiet --now --no-block hearthd"))

    def begin_event(self) -> None:
        self.is_disturbed = False
        self.observe()
        self.stop_watching()
        self.has_moved_addresses = False
        self.watchers = [host.watch_addresses() for host in self.hosts if host.process]
        self.states = {host: replace(state, called=frozenset()) for host, state in self.states.items()}

    def read_watchers(self) -> None:
        for watcher in self.watchers:
            while select.select([watcher], [], [], 0)[0]:
                # Only a removal counts, because renewing the lifetime of an address looks like adding it.
                self.has_moved_addresses |= int.from_bytes(watcher.recv(4096)[4:6], sys.byteorder) == RTM_DELADDR

    def stop_watching(self) -> None:
        while self.watchers:
            self.watchers.pop().close()

    def observe(self) -> list[NodeState]:
        self.read_watchers()
        for host in self.hosts:
            if not host.process:
                self.states[host] = NodeState()
                continue
            state = replace(self.states[host], addresses=frozenset(host.served_addresses()))
            for call in host.take_calls():
                if key := self.hook_key(host, call):
                    state = replace(state, hooks=state.hooks | {key: call}, called=state.called | {key})
                elif not self.tracks_processes or call.command[0] != "pgrep":
                    state = replace(state, checks=state.checks | {call})
            self.states[host] = state
        return [self.states[host] for host in self.hosts]

    def hook_key(self, host: Host, call: Call) -> str | None:
        """Returns the key of a call in `NodeState.hooks`, or None for a check."""
        program, *arguments = call.command
        if len(arguments) >= 4 and arguments[-4] in ("INSTANCE", "GROUP"):
            return f"notify of {arguments[-3]}"
        if call.command in host.node.hooks:
            return f"hook of {host.node.hooks[call.command]}"
        is_hook = any(command[:1] == (program,) for node in self.deployment.nodes for command in node.hooks)
        is_check = any(check.command[0] == program for check in self.deployment.checks)
        return "unknown hook" if is_hook and not is_check else None

    def save_status(self) -> None:
        """Adds the view of each Hearth node to its logs."""
        for host in self.hosts:
            if host.process:
                host.shell("exec >/var/log/status 2>&1\nhearth status || true\nhearth status --json")

    def remove(self, logs: Path) -> None:
        self.stop_watching()
        logs.mkdir(parents=True, exist_ok=True)
        for name in ("ha.cf", "haresources"):
            if (path := self.hosts[0].disk.path(f"/etc/ha.d/{name}")).exists():
                shutil.copy(path, logs)
        for host in self.hosts:
            host.remove(logs)
