"""Hosts with their own systemd and their own mount, network, PID, UTS, IPC and cgroup namespaces.

The bridges between them are in the network namespace of `enter`, which has no address and no link to the machine.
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
from collections.abc import Callable, Sequence
from concurrent.futures import ThreadPoolExecutor
from contextlib import suppress
from pathlib import Path

REPOSITORY = Path(__file__).resolve().parents[3]
LAB = Path(os.environ["RIG_LAB"]).resolve()
CGROUP = Path(os.environ["RIG_CGROUP"])
# Every host can read this directory as /opt/rig/programs.
PROGRAMS = LAB / "programs"
SYSTEM_PATH = "/usr/sbin:/usr/bin:/sbin:/bin"
TARGETS = ("multi-user", "network", "network-online", "basic", "sysinit", "shutdown")
COMMAND_TIMEOUT = 120
SERIAL_NUMBERS = itertools.count(1)
# Booting needs processor time. Too many boots at once would stall the clusters that are being observed.
BOOTS = threading.Semaphore(2)


class LabError(Exception):
    """A failure of the surroundings, which proves nothing about the programs under test."""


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


class Disk:
    """The root directory of a host: an overlay over the machine's, whose changes are kept in memory."""

    def __init__(self, root: Path) -> None:
        self.root = root

    def path(self, name: str) -> Path:
        """Returns the location of a host's file. Raises ValueError if `..` or a link leads out of the host."""
        path = self.root / name.lstrip("/")
        if not path.parent.resolve().is_relative_to(self.root) or path.name == "..":
            raise ValueError(f"{name} is outside the host's disk")
        return path

    def replace(self, name: str) -> Path:
        """Removes a file or directory, and returns its location."""
        path = self.path(name)
        if path.is_dir() and not path.is_symlink():
            shutil.rmtree(path)
        path.unlink(missing_ok=True)
        path.parent.mkdir(parents=True, exist_ok=True)
        return path

    def write(self, name: str, text: str, mode: int = 0o644) -> None:
        path = self.replace(name)
        path.write_text(text)
        path.chmod(mode)

    def append(self, name: str, line: str) -> None:
        self.write(name, f"{self.path(name).read_text()}{line}\n")

    def enable(self, unit: str) -> None:
        self.replace(f"/etc/systemd/system/multi-user.target.wants/{unit}.service").symlink_to(f"../{unit}.service")

    def install_base(self, hostname: str) -> None:
        """Removes the machine's own units and cluster files. The host's only units are those in /opt/rig/system."""
        for name in ("/etc/systemd/system", "/etc/init.d", "/etc/ha.d", "/var/lib/hearth"):
            self.replace(name)
        self.write("/etc/hostname", f"{hostname}\n")
        self.replace("/opt/rig/programs").mkdir()
        self.replace("/opt/rig/system-generators").mkdir()
        for target in TARGETS:
            self.write(f"/opt/rig/system/{target}.target", "[Unit]\nDefaultDependencies=no\n")
        self.write("/opt/rig/system/service.d/log.conf", "[Service]\nStandardOutput=append:/var/log/%N.out\n")


class Machine:
    """One host. Its first interface is connected to the first bridge, and so on."""

    # The host has booted when this file exists.
    boot_marker = "/run/systemd/private"

    def __init__(
        self, name: str, number: int, addresses: dict[str, str], bridges: list[str], layers: Sequence[Path] = ()
    ) -> None:
        """`number` ends the MAC addresses, and `addresses` has the address and prefix length of each interface.

        The files in the directories `layers` are added to the machine's.
        """
        self.name = name
        self.number = number
        self.addresses = addresses
        self.bridges = bridges
        self.directory = LAB / f"host{next(SERIAL_NUMBERS)}"
        self.disk = Disk(self.directory / "root")
        self.process: subprocess.Popen[str] | None = None
        self.init = 0
        self.cgroup = CGROUP
        self.ports: list[str] = []
        self.has_link = True
        # The device files of the machine that the host gets, by their names in its /dev.
        self.devices: dict[str, str] = {}

        for directory in ("root", "upper", "work"):
            (self.directory / directory).mkdir(parents=True)
        lower = ":".join([*map(str, layers), "/"])
        options = f"lowerdir={lower},upperdir={self.directory}/upper,workdir={self.directory}/work"
        require(run("mount", "-t", "overlay", "-o", options, "overlay", self.disk.root))
        self.disk.install_base(name)

    def power_on(self) -> None:
        name = f"v{next(SERIAL_NUMBERS)}"
        self.cgroup = CGROUP / name
        self.cgroup.mkdir()
        self.ports = [f"{name}-{network}" for network in range(len(self.addresses))]
        self.has_link = self.has_carrier_at_boot(0)
        namespaces = "unshare --mount --net --pid --uts --ipc --cgroup --fork --kill-child"
        command = ["sh", "-c", f'echo 0 >"$0" && exec {namespaces} "$@"', str(self.cgroup / "cgroup.procs")]
        command += [str(Path(__file__).with_name("boot")), self.name, str(self.disk.root), str(PROGRAMS)]
        command += [f"{name}={path}" for name, path in self.devices.items()]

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
            marker = Path(f"/proc/{self.init}/root{self.boot_marker}")
            wait_until(lambda: process.poll() is not None or self.is_systemd() and marker.exists(), COMMAND_TIMEOUT)
            if process.poll() is not None or not marker.exists():
                raise LabError(f"{self.name} did not boot: {Path(log.name).read_text().strip()}")

    def is_systemd(self) -> bool:
        try:
            return Path(f"/proc/{self.init}/comm").read_text() == "systemd\n"
        except OSError:
            return False

    def has_carrier_at_boot(self, network: int) -> bool:
        return True

    def connect(self) -> str:
        """Connects the host to the bridges, and returns the commands that configure its interfaces."""
        outside, inside = "", "link set lo up\n"
        for network, (port, interface) in enumerate(zip(self.ports, self.addresses)):
            mac = f"02:00:00:00:{network:02x}:{self.number:02x}"
            outside += f"link add {port} type veth peer name {interface} address {mac} netns {self.init}\n"
            state = "up" if self.has_carrier_at_boot(network) else "down"
            outside += f"link set {port} master {self.bridges[network]} {state}\n"
            inside += f"address add {self.addresses[interface]} brd + dev {interface}\n"
            inside += f"link set {interface} up\n"
        require(run("ip", "-batch", "-", stdin=outside))
        return inside

    def power_off(self) -> None:
        if self.process:
            # No process may notice that the cables go, and no peer may notice that the sockets close.
            (self.cgroup / "cgroup.freeze").write_text("1")
            run("ip", "-force", "-batch", "-", stdin="".join(f"link set {port} down\n" for port in self.ports))
            # The death of init would end the other processes only after they have run again for a moment.
            for path in self.cgroup.rglob("cgroup.procs"):
                with suppress(OSError):
                    for pid in {int(word) for word in path.read_text().split()} - {self.process.pid}:
                        with suppress(ProcessLookupError):
                            os.kill(pid, signal.SIGKILL)
            (self.cgroup / "cgroup.freeze").write_text("0")
            self.process.wait()
            self.process = None

    def set_link(self, is_up: bool, network: int = 0) -> None:
        """Pulls or reconnects the cable of one interface."""
        require(run("ip", "link", "set", self.ports[network], "up" if is_up else "down"))
        if network == 0:
            self.has_link = is_up

    def login_command(self) -> list[str]:
        """Returns the words that make the command after them run as root on the host."""
        if not self.process:
            raise LabError(f"{self.name} is off")
        return ["nsenter", "--target", str(self.init), "--all", "env", "-i", f"PATH={SYSTEM_PATH}", "HOME=/root"]

    def shell(self, script: str) -> subprocess.CompletedProcess[str]:
        """Runs commands as root on the host. They are not arguments, where a check could find the service's name."""
        return run(*self.login_command(), "sh", "-e", stdin=script)

    def local_addresses(self) -> set[str]:
        """Returns the IPv4 addresses that are configured on the host's interfaces."""
        routes = Path(f"/proc/{self.init}/net/fib_trie").read_text()
        return set(re.findall(r"(\S+)\n(?:\s+/.*\n)*?\s+/32 host LOCAL", routes))

    def open_socket(self, *arguments: int) -> socket.socket:
        """Returns a socket in the host's network. The arguments are those of `socket.socket`."""

        def open_in_namespace() -> socket.socket:
            with open(f"/proc/{self.init}/ns/net") as namespace:
                if ctypes.CDLL(None).setns(namespace.fileno(), 0):
                    raise LabError(f"cannot enter the network of {self.name}")
            return socket.socket(*arguments)

        # Only the temporary thread changes its namespace.
        with ThreadPoolExecutor(1) as thread:
            return thread.submit(open_in_namespace).result()

    def remove(self, logs: Path) -> None:
        """Switches the host off, and keeps its logs in a directory."""
        self.power_off()
        logs.mkdir(parents=True, exist_ok=True)
        for log in (self.directory / "upper/var/log").iterdir():
            if log.is_file() and not log.is_symlink() and log.stat().st_size:
                shutil.copy(log, logs / f"{self.name}-{log.name}")
        require(run("umount", "--lazy", self.disk.root))
        shutil.rmtree(self.directory)


def add_bridges(count: int) -> list[str]:
    names = [f"b{next(SERIAL_NUMBERS)}" for _ in range(count)]
    commands = "".join(f"link add {name} up type bridge mcast_snooping 0\n" for name in names)
    require(run("ip", "-batch", "-", stdin=commands))
    return names


def remove_bridges(names: list[str]) -> None:
    require(run("ip", "-batch", "-", stdin="".join(f"link delete {name}\n" for name in names)))


def mount_lab() -> None:
    require(run("mount", "-t", "tmpfs", "-o", "mode=755", "tmpfs", LAB))
    PROGRAMS.mkdir()
