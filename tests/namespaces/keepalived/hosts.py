"""Hosts with their own systemd and their own mount, network, PID, UTS, IPC and cgroup namespaces.

The bridges between them are in the judge's network namespace, which has no address and no link to the machine.
"""

import ctypes
import itertools
import os
import re
import shutil
import signal
import socket
import subprocess
import threading
import time
from collections import Counter
from collections.abc import Callable
from concurrent.futures import ThreadPoolExecutor
from dataclasses import dataclass
from ipaddress import IPv6Address
from pathlib import Path

from deployment import Deployment, Node
from disk import CALLS, SYSTEM_PATH, Disk

LAB = Path(os.environ["JUDGE_LAB"]).resolve()
CGROUP = Path(os.environ["JUDGE_CGROUP"])
PROGRAMS = LAB / "programs"
COMMAND_TIMEOUT = 120
RTMGRP_IPV4_IFADDR = 0x10
SERIAL_NUMBERS = itertools.count(1)
# Booting needs processor time. Too many boots at once would stall the clusters that are being observed.
BOOTS = threading.Semaphore(2)


class LabError(Exception):
    """A failure of the surroundings, which proves nothing about either manager."""


def run(*command: str | Path, stdin: str = "") -> subprocess.CompletedProcess[str]:
    try:
        # Linux divides the processors among sessions, and every service of every host has its own.
        return subprocess.run(
            command,
            input=stdin,
            capture_output=True,
            text=True,
            errors="replace",
            timeout=COMMAND_TIMEOUT,
            check=False,
            start_new_session=True,
        )
    except subprocess.TimeoutExpired as error:
        raise LabError(str(error)) from error


def require(result: subprocess.CompletedProcess[str]) -> None:
    if result.returncode:
        raise LabError(f"{result.args[-1]}: {result.stderr.strip()}")


def wait_until(condition: Callable[[], bool], seconds: float, period: float = 0.1) -> bool:
    deadline = time.monotonic() + seconds
    while not condition():
        if time.monotonic() >= deadline:
            return False
        time.sleep(period)
    return True


@dataclass(frozen=True)
class Call:
    """One execution of a script. `account` describes its user, groups and home directory."""

    command: tuple[str, ...]
    account: str


class Host:
    def __init__(self, deployment: Deployment, node: Node, bridges: list[str]) -> None:
        self.deployment = deployment
        self.node = node
        self.bridges = bridges
        self.directory = LAB / f"host{next(SERIAL_NUMBERS)}"
        self.disk = Disk(self.directory / "root")
        self.process: subprocess.Popen[str] | None = None
        self.init = 0
        self.cgroup = CGROUP
        self.ports: list[str] = []
        self.has_link = True
        # The calls that have been read from the log, but not taken yet.
        self.calls: list[Call] = []
        # How often each script has run, by file name.
        self.runs: Counter[str] = Counter()
        self.bytes_read = 0

        for name in ("root", "upper", "work"):
            (self.directory / name).mkdir(parents=True)
        options = f"lowerdir=/,upperdir={self.directory}/upper,workdir={self.directory}/work"
        require(run("mount", "-t", "overlay", "-o", options, "overlay", self.disk.root))
        self.disk.install(deployment, node)
        self.users = {row[2]: row for row in self.disk.read_table("/etc/passwd").values()}
        self.groups = {row[2]: row[0] for row in self.disk.read_table("/etc/group").values()}

    def power_on(self) -> None:
        name = f"v{next(SERIAL_NUMBERS)}"
        self.cgroup = CGROUP / name
        self.cgroup.mkdir()
        self.ports = [f"{name}-{network}" for network in range(len(self.node.interfaces))]
        self.has_link = True
        self.take_calls()
        namespaces = "unshare --mount --net --pid --uts --ipc --cgroup --fork --kill-child"
        command = ["sh", "-c", f'echo 0 >"$0" && exec {namespaces} "$@"', str(self.cgroup / "cgroup.procs")]
        command += [str(Path(__file__).with_name("boot")), self.node.name, str(self.disk.root), str(PROGRAMS)]

        with BOOTS, (self.directory / "boot.log").open("w") as log:
            process = subprocess.Popen(
                command, stdin=subprocess.PIPE, stdout=subprocess.PIPE, stderr=log, text=True, start_new_session=True
            )
            assert process.stdin and process.stdout
            with process.stdin, process.stdout:
                if process.stdout.readline():
                    self.process = process
                    self.init = int(Path(f"/proc/{process.pid}/task/{process.pid}/children").read_text())
                    process.stdin.write(self.connect())
            service = Path(f"/proc/{self.init}/root/run/service")
            wait_until(lambda: process.poll() is not None or self.is_systemd() and service.exists(), COMMAND_TIMEOUT)
            if process.poll() is not None or not service.exists():
                raise LabError(f"{self.node.name} did not boot: {Path(log.name).read_text().strip()}")

    def is_systemd(self) -> bool:
        try:
            return Path(f"/proc/{self.init}/comm").read_text() == "systemd\n"
        except OSError:
            return False

    def connect(self) -> str:
        """Connects the host to the bridges, and returns the commands that configure its interfaces."""
        outside, inside = "", "link set lo up\n"
        for network, (port, interface) in enumerate(zip(self.ports, self.node.interfaces)):
            mac = f"02:00:00:00:{network:02x}:{int(self.node.name[1:]):02x}"
            outside += f"link add {port} type veth peer name {interface} address {mac} netns {self.init}\n"
            outside += f"link set {port} master {self.bridges[network]} up\n"
            inside += f"address add {self.deployment.addresses[network][self.node.name]} brd + dev {interface}\n"
            inside += f"link set {interface} up\n"
        require(run("ip", "-batch", "-", stdin=outside))
        return inside

    def power_off(self) -> None:
        if self.process:
            # No process may notice that the cables go, and no peer may notice that the sockets close.
            (self.cgroup / "cgroup.freeze").write_text("1")
            run("ip", "-force", "-batch", "-", stdin="".join(f"link set {port} down\n" for port in self.ports))
            if self.process.poll() is None:
                os.kill(self.init, signal.SIGKILL)
            (self.cgroup / "cgroup.freeze").write_text("0")
            self.process.wait()
            self.process = None

    def set_link(self, is_up: bool) -> None:
        """Pulls or reconnects the cable of the first interface."""
        require(run("ip", "link", "set", self.ports[0], "up" if is_up else "down"))
        self.has_link = is_up

    def shell(self, script: str) -> subprocess.CompletedProcess[str]:
        """Runs commands as root on the host. They are not arguments, where a check could find the service's name."""
        if not self.process:
            raise LabError(f"{self.node.name} is off")
        environment = ("env", "-i", f"PATH={SYSTEM_PATH}", "HOME=/root")
        return run("nsenter", "--target", str(self.init), "--all", *environment, "sh", "-e", stdin=script)

    def served_addresses(self) -> set[str]:
        """Returns the virtual IPs that are configured on an interface with a link."""
        if not self.process:
            return set()
        network = Path(f"/proc/{self.init}/net")
        found = set(re.findall(r"(\S+)\n(?:\s+/.*\n)*?\s+/32 host LOCAL", (network / "fib_trie").read_text()))
        if any(":" in address for address in self.deployment.virtual_ips):
            found |= {str(IPv6Address(int(line[:32], 16))) for line in (network / "if_inet6").read_text().splitlines()}
        return {ip for ip, index in self.deployment.virtual_ips.items() if ip in found and (self.has_link or index > 0)}

    def watch_addresses(self) -> socket.socket:
        """Returns a socket that receives the netlink messages about the host's IPv4 addresses."""

        def open_in_namespace() -> socket.socket:
            with open(f"/proc/{self.init}/ns/net") as namespace:
                if ctypes.CDLL(None).setns(namespace.fileno(), 0):
                    raise LabError(f"cannot enter the network of {self.node.name}")
            watcher = socket.socket(socket.AF_NETLINK, socket.SOCK_RAW, socket.NETLINK_ROUTE)
            watcher.bind((0, RTMGRP_IPV4_IFADDR))
            return watcher

        # Only the temporary thread changes its namespace.
        with ThreadPoolExecutor(1) as thread:
            return thread.submit(open_in_namespace).result()

    def read_calls(self) -> None:
        with (self.disk.root / CALLS.lstrip("/")).open("rb") as log:
            log.seek(self.bytes_read)
            lines = log.read().split(b"\n")[:-1]
        for line in lines:
            self.bytes_read += len(line) + 1
            uid, gid, groups, home, *command = line.decode(errors="replace").split("\t")
            user = self.users[uid]
            others = sorted(self.groups[group] for group in set(groups.split()) - {gid})
            # Without HOME, shells and libraries use the directory from /etc/passwd.
            home = user[5] if home == "unset" else home
            # /bin and /usr/bin are the same directory, so the path of a tool depends on PATH.
            command[0] = re.sub("^(/usr)?/s?bin/", "", command[0])
            self.calls.append(Call(tuple(command), f"{user[0]}:{'+'.join([self.groups[gid], *others])} in {home}"))
            self.runs[Path(command[0]).name] += 1

    def take_calls(self) -> list[Call]:
        """Returns the scripts that have run since the last call of this method."""
        self.read_calls()
        calls, self.calls = self.calls, []
        return calls

    def remove(self, logs: Path) -> None:
        """Switches the host off, and keeps its logs in a directory."""
        self.power_off()
        logs.mkdir(parents=True, exist_ok=True)
        for log in (self.directory / "upper/var/log").iterdir():
            if log.is_file() and not log.is_symlink() and log.stat().st_size:
                shutil.copy(log, logs / f"{self.node.name}-{log.name}")
        require(run("umount", "--lazy", self.disk.root))
        shutil.rmtree(self.directory)


def add_bridges(count: int) -> list[str]:
    names = [f"b{next(SERIAL_NUMBERS)}" for _ in range(count)]
    commands = "".join(f"link add {name} up type bridge mcast_snooping 0\n" for name in names)
    require(run("ip", "-batch", "-", stdin=commands))
    return names


def create_lab(programs: Path) -> None:
    """Copies the programs, so that a build during the run does not replace them."""
    require(run("mount", "-t", "tmpfs", "-o", "mode=755", "tmpfs", LAB))
    PROGRAMS.mkdir()
    for name in ("hearth", "hearthd"):
        shutil.copy(programs / name, PROGRAMS)
