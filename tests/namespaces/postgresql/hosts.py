"""The hosts of one cluster, with their data disks, their power supply and the network between them."""

import ctypes
import errno
import os
import shutil
import signal
import subprocess
import threading
from collections.abc import Callable, Sequence
from concurrent.futures import ThreadPoolExecutor
from contextlib import suppress
from dataclasses import dataclass
from pathlib import Path
from typing import TypeVar

from machine import (
    SERIAL_NUMBERS,
    LabError,
    Machine,
    add_bridges,
    remove_bridges,
    require,
    run,
)

T = TypeVar("T")
VIRTUAL_IP = "10.77.0.50"
# The last byte of each host's address. The client is also the router and the power switch.
NUMBERS = {"db1": 11, "db2": 12, "db3": 13, "vote": 20, "client": 99}
CLIENT_ADDRESS = "10.77.0.99"
LAYOUTS = {"witness": ("db1", "db2", "vote"), "fenced": ("db1", "db2"), "three": ("db1", "db2", "db3")}
DATA_DISK_SIZE = "1g"
PREPARE_UNIT = f"""[Unit]
Before=network.target
[Service]
Type=oneshot
RemainAfterExit=yes
ExecStart=systemd-tmpfiles --create --prefix=/run
ExecStart=ip route replace default via {CLIENT_ADDRESS}
"""


class Failure(Exception):
    """A violation of what the cluster manager promises."""


@dataclass(frozen=True)
class Installation:
    """The directories of PostgreSQL on a host."""

    programs: str
    disk: str
    data: str
    configuration: str

    @staticmethod
    def debian() -> "Installation":
        versions = [int(path.parts[-3]) for path in Path("/usr/lib/postgresql").glob("*/bin/postgres")]
        if not versions:
            raise LabError("this suite needs the package postgresql")
        version, disk = max(versions), "/var/lib/postgresql"
        return Installation(
            f"/usr/lib/postgresql/{version}/bin", disk, f"{disk}/{version}/main", f"/etc/postgresql/{version}/main"
        )

    @staticmethod
    def rhel(programs: Path) -> "Installation":
        return Installation(str(programs.resolve()), "/var/lib/pgsql", "/var/lib/pgsql/data", "/var/lib/pgsql/data")

    @property
    def is_debian(self) -> bool:
        return self.data != self.configuration


@dataclass(frozen=True)
class Process:
    pid: int
    parent: int
    name: str
    command: str


class Host(Machine):
    """A host that runs while it has power and its outlet is on. Faults cut the supply, fences the outlet."""

    def __init__(self, name: str, bridges: list[str], layers: Sequence[Path]) -> None:
        self.address = f"10.77.0.{NUMBERS[name]}"
        super().__init__(name, NUMBERS[name], {"eth0": f"{self.address}/24"}, bridges, layers)
        self.power_lock = threading.RLock()
        self.has_supply = False
        self.is_outlet_on = True
        self.is_plugged_in = True
        self.is_up = False
        # The interface group of the host's bridge port, which unlike the port's name survives a reboot.
        self.group = next(SERIAL_NUMBERS)
        self.data_disk: Path | None = None

        names = "".join(f"10.77.0.{number} {host}\n" for host, number in NUMBERS.items())
        self.disk.write("/etc/hosts", f"127.0.0.1 localhost\n{names}")
        self.disk.write("/etc/resolv.conf", "")
        for path in ("/etc/postgresql", "/var/log/postgresql"):
            self.disk.replace(path).mkdir()
            shutil.chown(self.disk.path(path), "postgres", "postgres")
        if name != "client":
            self.add_unit("prepare", PREPARE_UNIT)

    def add_unit(self, name: str, text: str) -> None:
        self.disk.write(f"/etc/systemd/system/{name}.service", text)
        self.disk.enable(name)

    def add_data_disk(self, mount_point: str) -> None:
        """Mounts a file system that belongs to postgres and keeps its contents while the host is off."""
        self.data_disk = self.disk.replace(mount_point)
        self.data_disk.mkdir()
        require(run("mount", "-t", "tmpfs", "-o", f"size={DATA_DISK_SIZE},mode=755", "tmpfs", self.data_disk))
        shutil.chown(self.data_disk, "postgres", "postgres")

    def fill_data_disk(self) -> Callable[[], None]:
        """Takes all free space, and returns the function that releases it."""
        assert self.data_disk
        filler = self.data_disk / f"filler{next(SERIAL_NUMBERS)}"
        with filler.open("wb") as file:
            size, step = 0, 64 << 20
            while step >= 4096:
                try:
                    os.posix_fallocate(file.fileno(), size, step)
                    size += step
                except OSError as error:
                    if error.errno != errno.ENOSPC:
                        raise
                    step //= 2
        return filler.unlink

    def set_supply(self, has_supply: bool) -> None:
        with self.power_lock:
            self.has_supply = has_supply
            self.apply_power()

    def set_outlet(self, is_on: bool) -> None:
        with self.power_lock:
            self.is_outlet_on = is_on
            self.apply_power()

    def apply_power(self) -> None:
        if not (self.has_supply and self.is_outlet_on):
            self.is_up = False
            self.power_off()
        elif not self.process:
            self.power_on()
            self.is_up = True

    def set_cable(self, is_plugged_in: bool) -> None:
        with self.power_lock:
            self.is_plugged_in = is_plugged_in
            if self.is_up:
                self.set_link(is_plugged_in)

    def freeze(self) -> Callable[[], object]:
        """Freezes all processes, and returns the function that thaws them. A loss of power also ends the freeze."""
        switch = self.cgroup / "cgroup.freeze"
        with self.power_lock:
            switch.write_text("1")
        return lambda: switch.write_text("0")

    def throttle(self) -> Callable[[], object]:
        """Slows the traffic to the host until its next boot, and returns the function that ends this earlier."""
        port = self.ports[0]
        require(run("tc", *f"qdisc add dev {port} root tbf rate 100mbit burst 128k latency 20ms".split()))
        return lambda: run("tc", "qdisc", "delete", "dev", port, "root")

    def has_carrier_at_boot(self, network: int) -> bool:
        return self.is_plugged_in

    def connect(self) -> str:
        commands: str = super().connect()
        require(run("ip", "link", "set", self.ports[0], "group", str(self.group)))
        return commands

    def attempt(self, script: str) -> subprocess.CompletedProcess[str]:
        """Runs commands as root. If the host is off or booting, the result has the exit code 255."""
        # Early in a boot, the host's mount namespace still has the machine's root directory.
        if self.is_up:
            with suppress(LabError):
                result: subprocess.CompletedProcess[str] = self.shell(script)
                return result
        return subprocess.CompletedProcess([script], 255, "", f"{self.name} is off, or the command has timed out")

    def execute(self, script: str) -> str:
        """Runs commands that must succeed, and returns their output."""
        result = self.attempt(script)
        if result.returncode:
            raise Failure(f"`{script}` on {self.name} exited with {result.returncode}:\n{result.stdout}{result.stderr}")
        return result.stdout

    def call_in_network(self, function: Callable[[], T]) -> T:
        """Calls a function whose new sockets will belong to this host's network."""

        def call() -> T:
            with open(f"/proc/{self.init}/ns/net") as namespace:
                if ctypes.CDLL(None).setns(namespace.fileno(), 0):
                    raise LabError(f"cannot enter the network of {self.name}")
            return function()

        with ThreadPoolExecutor(1) as thread:
            return thread.submit(call).result()

    def list_processes(self) -> list[Process]:
        processes = []
        for directory, _, _ in os.walk(self.cgroup) if self.is_up else ():
            with suppress(OSError):
                for pid in Path(directory, "cgroup.procs").read_text().split():
                    with suppress(OSError):
                        name, _, rest = Path(f"/proc/{pid}/stat").read_text().partition("(")[2].rpartition(")")
                        command = Path(f"/proc/{pid}/cmdline").read_text(errors="replace").replace("\0", " ")
                        processes.append(Process(int(pid), int(rest.split()[1]), name, command))
        return processes

    def kill(self, is_victim: Callable[[Process], bool], number: int = signal.SIGKILL) -> int:
        """Sends a signal to processes of this host, and returns how many they were."""
        victims = [process for process in self.list_processes() if is_victim(process)]
        for process in victims:
            with suppress(ProcessLookupError):
                os.kill(process.pid, number)
        return len(victims)


class Site:
    """The nodes of a layout and a client, on one bridge. The nodes are off at first."""

    def __init__(self, layout: str, installation: Installation, layers: Sequence[Path]) -> None:
        self.layout = layout
        self.installation = installation
        self.bridges = add_bridges(1)
        self.client = Host("client", self.bridges, ())
        self.nodes = [Host(name, self.bridges, layers) for name in LAYOUTS[layout]]
        self.data_nodes = [node for node in self.nodes if node.name != "vote"]
        for node in self.data_nodes:
            node.add_data_disk(installation.disk)
        self.client.set_supply(True)

    def __getitem__(self, name: str) -> Host:
        return {node.name: node for node in self.nodes}[name]

    def drop(self, directions: Sequence[tuple[Host, Host]], *matches: str) -> Callable[[], None]:
        """Drops the frames from the first to the second host of each pair, and returns the function that ends this.

        With `matches`, which are nft expressions, it drops only the frames that match one of them.
        """
        table = f"bridge fault{next(SERIAL_NUMBERS)}"
        rules = "".join(
            f"iifgroup {source.group} oifgroup {destination.group} {match} drop\n"
            for source, destination in directions
            for match in matches or [""]
        )
        chain = f"chain forward {{\ntype filter hook forward priority 0\n{rules}}}"
        require(run("nft", "-f", "-", stdin=f"table {table} {{\n{chain}\n}}\n"))
        return lambda: require(run("nft", f"delete table {table}"))

    def cut(self, host: Host, peers: Sequence[Host], *matches: str) -> Callable[[], None]:
        """Drops the frames between a host and its peers in both directions."""
        return self.drop([pair for peer in peers for pair in ((host, peer), (peer, host))], *matches)

    def stall_replication(self, host: Host, peers: Sequence[Host]) -> Callable[[], None]:
        return self.cut(host, peers, "tcp sport 5432", "tcp dport 5432")

    def find_logs(self, node: Host) -> list[Path]:
        """Returns the logs of a node's units and of its server."""
        data = self.installation.data.lstrip("/")
        patterns = ("var/log/postgresql/*", f"{data}/log/*", f"{data}.hearth/*.log")
        logs = sorted((node.directory / "upper/var/log").glob("*.out"))
        logs += [path for pattern in patterns for path in sorted(node.disk.root.glob(pattern))]
        return [path for path in logs if path.is_file() and path.stat().st_size]

    def remove(self) -> None:
        for host in (*self.nodes, self.client):
            host.set_supply(False)
        for host in (*self.nodes, self.client):
            require(run("umount", "--lazy", host.disk.root))
            shutil.rmtree(host.directory)
        remove_bridges(self.bridges)
