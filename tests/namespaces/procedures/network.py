"""The network of the production pair: nodes with ssh and mail, a router, a client, and an operator."""

import json
import os
import pty
import re
import shutil
import socket
import subprocess
import threading
import time
from collections.abc import Callable
from itertools import pairwise
from pathlib import Path
from typing import Any

from machine import (
    COMMAND_TIMEOUT,
    LAB,
    PROGRAMS,
    REPOSITORY,
    Machine,
    add_bridges,
    mount_lab,
    require,
    run,
    wait_until,
)
from pages import Command, Page, Wrong

VIRTUAL_IP = "10.77.0.50"
# The last byte of each host's addresses.
HOSTS = {"router": 1, "web1": 10, "web2": 11, "web3": 12, "client": 99}
PACKAGES = Path(os.environ["PROCEDURES_PACKAGES"])
MAILBOX = "/var/log/mail"
DEADLINE = 90
# Docker's bridge has the same address on every node. The tunnels share a subnet, but do not connect the nodes.
PRIVATE_NETWORKS = """set -e
ip link add docker0 up type bridge; ip address add 172.17.0.1/16 brd + dev docker0
ip link add tunnel0 up type veth peer name tunnel1; ip link set tunnel1 up; ip address add 10.8.0.{host}/24 dev tunnel0"""
# An operator repeats these until they show the expected result. Every other command must succeed at once.
QUERY = re.compile(r"hearth (list|status|why)\b|curl ")


def prepare_lab(programs: Path) -> None:
    """Collects what the hosts can install, and creates the one ssh key that they all share."""
    mount_lab()
    require(run(REPOSITORY / "resources/packaging/root", programs, PROGRAMS / "hearth", "hearth"))
    shutil.copy(REPOSITORY / "resources/packaging/scripts/installed", PROGRAMS)
    shutil.copytree(PACKAGES, PROGRAMS / "packages")
    for package in (PACKAGES / "openssh-server").glob("*.deb"):
        require(run("dpkg-deb", "--extract", package, PROGRAMS / "ssh"))
    require(run("ssh-keygen", "-q", "-t", "ed25519", "-N", "", "-f", LAB / "key"))


def expect(what: str, condition: Callable[[], bool]) -> None:
    if not wait_until(condition, DEADLINE, period=0.3):
        raise Wrong(f"this did not happen within {DEADLINE} s: {what}")


class Host(Machine):
    """A host as the manual expects it: a system that can reboot, send mail and log in on the other nodes."""

    def __init__(self, name: str, bridges: list[str]) -> None:
        networks = ("10.77.0", "10.78.0") if name.startswith("web") else ("10.77.0",)
        addresses = {f"eth{index}": f"{network}.{HOSTS[name]}/24" for index, network in enumerate(networks)}
        super().__init__(name, HOSTS[name], addresses, bridges)
        disk = self.disk
        for path in ("/usr/sbin/policy-rc.d", "/usr/bin/hearth", "/usr/sbin/hearthd", "/usr/bin/mail", "/root/.ssh"):
            disk.replace(path)
        disk.write("/etc/hosts", "127.0.0.1 localhost\n" + "".join(f"10.77.0.{n} {h}\n" for h, n in HOSTS.items()))
        disk.write("/usr/bin/apt", Path(__file__).with_name("apt").read_text(), 0o755)
        disk.write("/usr/sbin/sendmail", f'#!/bin/sh\n{{ echo "sendmail $*"; cat; }} >>{MAILBOX}\n', 0o755)
        disk.write(MAILBOX, "")
        for unit in ("reboot.target", "systemd-reboot.service", "umount.target", "final.target"):
            disk.write(f"/opt/rig/system/{unit}", Path("/lib/systemd/system", unit).read_text())
        if name.startswith("web"):
            self.install_ssh()

    def install_ssh(self) -> None:
        disk, programs = self.disk, "/opt/rig/programs/ssh"
        disk.write("/root/.ssh/id_ed25519", (LAB / "key").read_text(), 0o600)
        disk.write("/root/.ssh/authorized_keys", (LAB / "key.pub").read_text(), 0o600)
        disk.write("/root/.ssh/known_hosts", f"* {(LAB / 'key.pub').read_text()}")
        disk.append("/etc/passwd", "sshd:x:7001:65534::/run/sshd:/usr/sbin/nologin")
        settings = "HostKey /root/.ssh/id_ed25519\nStrictModes no\nSubsystem sftp internal-sftp\n"
        disk.write("/etc/ssh/sshd_config", settings)
        disk.write(
            "/etc/systemd/system/ssh.service",
            f"[Service]\nType=notify\nRuntimeDirectory=sshd\nExecStart={programs}/usr/sbin/sshd -D -e\n"
            f"Environment=LD_LIBRARY_PATH={programs}/usr/lib/{os.uname().machine}-linux-gnu\n",
        )
        disk.enable("ssh")

    def power_on(self) -> None:
        super().power_on()
        self.shell("ip route replace default via 10.77.0.1; systemd-tmpfiles --create --prefix=/run")
        if self.name.startswith("web"):
            require(self.shell(PRIVATE_NETWORKS.format(host=HOSTS[self.name])))
        self.shell("systemctl start multi-user.target")

    def type(self, text: str) -> subprocess.CompletedProcess[str]:
        """Runs commands as on a terminal, and answers the first question with yes and the second with no."""
        keyboard, terminal = pty.openpty()
        try:
            os.write(keyboard, b"yes\nno\n")
            command = [*self.login_command(), "sh", "-ec", f"cd\n{text}"]
            return subprocess.run(
                command,
                stdin=terminal,
                stdout=subprocess.PIPE,
                stderr=subprocess.STDOUT,
                text=True,
                timeout=COMMAND_TIMEOUT,
                check=False,
                start_new_session=True,
            )
        finally:
            os.close(keyboard)
            os.close(terminal)

    def finish_reboot(self) -> None:
        """Waits until the host has shut down, and boots it."""
        process = self.process
        expect(f"{self.name} shuts down", lambda: process is None or process.poll() is not None)
        self.power_off()
        self.power_on()

    def status(self) -> dict[str, Any]:
        """Returns the status, which is empty if the daemon does not respond."""
        result = self.shell("hearth status --json")
        return json.loads(result.stdout) if result.returncode == 0 else {}

    def mail(self) -> str:
        return self.disk.path(MAILBOX).read_text()


class Client(threading.Thread):
    """Requests the page 20 times a second, and watches which nodes have the virtual IP. It never asks Hearth."""

    def __init__(self, host: Host, nodes: dict[str, Host]) -> None:
        super().__init__(daemon=True)
        self.host = host
        self.nodes = nodes
        # The time of each response, and the node that sent it.
        self.responses: list[tuple[float, str]] = []
        self.double_owners: set[str] = set()
        self.is_finished = threading.Event()

    def fetch(self) -> str:
        try:
            with self.host.open_socket() as connection:
                connection.settimeout(0.2)
                connection.connect((VIRTUAL_IP, 80))
                connection.sendall(b"GET / HTTP/1.0\r\n\r\n")
                page = re.search(rb"Hello from (\w+)", connection.recv(4096, socket.MSG_WAITALL))
                return page[1].decode() if page else ""
        except OSError:
            return ""

    def owners(self) -> set[str]:
        try:
            nodes = [node for node in list(self.nodes.values()) if node.process and node.has_link]
            return {node.name for node in nodes if VIRTUAL_IP in node.local_addresses()}
        except OSError:
            return set()

    def run(self) -> None:
        while not self.is_finished.wait(0.05):
            if node := self.fetch():
                self.responses.append((time.monotonic(), node))
            # The nodes are read one after another, so a move can look like two owners once, but not twice.
            if len(owners := self.owners()) > 1 and owners == self.owners():
                self.double_owners |= owners


class Network:
    """The hosts of one scene."""

    def __init__(self, log: Callable[[str], None]) -> None:
        self.log = log
        self.bridges = add_bridges(2)
        self.hosts: dict[str, Host] = {}
        self.discarded: list[Host] = []
        for name in ("router", "client", "web1", "web2"):
            self.add(name)
        self.client = Client(self["client"], self.hosts)
        self.client.start()

    def __getitem__(self, name: str) -> Host:
        return self.hosts[name]

    def add(self, name: str) -> Host:
        """Boots an empty host, which replaces any other of that name."""
        host = Host(name, self.bridges)
        if name in self.hosts:
            self.discarded.append(self[name])
            # New hardware has other MAC addresses.
            host.number += 100
        host.power_on()
        self.hosts[name] = host
        return host

    def execute(self, host: Host, command: Command) -> None:
        deadline = time.monotonic() + (DEADLINE if QUERY.match(command.text) else 0)
        is_reboot = command.text == "systemctl reboot"
        while True:
            result = host.type(command.text)
            # A reboot may end the command that has requested it.
            is_right = is_reboot or result.returncode == 0 and command.matches(result.stdout)
            if is_right or time.monotonic() >= deadline:
                break
            time.sleep(0.3)
        self.log(f"{host.name}# {command.text}\n{result.stdout}")
        if not is_right:
            shown = "".join(f"{line}\n" for line in command.shown)
            raise Wrong(
                f"`{command.text}` on {host.name} exited with {result.returncode}, and printed:\n{result.stdout}"
                + (f"The page shows:\n{shown}" if shown else "")
            )
        if is_reboot:
            host.finish_reboot()

    def type(self, name: str, text: str, *shown: str) -> None:
        """Runs a command that is not on a page."""
        self.execute(self[name], Command(name, text, list(shown)))

    def play(self, page: Page, heading: str, *numbers: int, on: tuple[str, ...] = ()) -> None:
        """Runs blocks of a section. `on` names the hosts of a block without prompts."""
        for number in numbers:
            for command in page.block(heading, number):
                if not command.host and not on:
                    raise Wrong(f'{page.name}: block {number} under "{heading}" names no host')
                for name in [command.host] if command.host else on:
                    self.execute(self[name], command)

    def expect_served(self, what: str, *expected: str) -> None:
        """Checks which nodes have served the client since the last call, in order, and that the last one still does."""
        client, now = self.client, time.monotonic()
        expect(
            f"{what}: {expected[-1]} serves the client",
            lambda: any(at > now and node == expected[-1] for at, node in client.responses[-1:]),
        )
        responses = client.responses[:]
        del client.responses[: len(responses) - 1]
        pairs = list(pairwise(responses))
        served = (responses[0][1], *(new for (_, old), (_, new) in pairs if old != new))
        if served != expected:
            raise Wrong(f"{what}: the client was served by {served}, not by {expected}")
        if client.double_owners:
            raise Wrong(f"{what}: {sorted(client.double_owners)} had the virtual IP at the same time")
        gap = max((new - old for (old, _), (new, _) in pairs), default=0)
        print(f"    {what}: {', '.join(served)}; at most {gap:.2f} s between two responses")

    def forget_responses(self) -> None:
        """Begins a new observation, after moves that may have been too short for the client to notice."""
        self.client.responses.clear()
        expect("the client is served", lambda: len(self.client.responses) > 1)
        del self.client.responses[:-1]

    def expect_healthy(self, *names: str) -> None:
        for name in names:
            self.type(name, "hearth status --exit-code")

    def mail(self) -> str:
        return "".join(host.mail() for host in [*self.discarded, *self.hosts.values()])

    def remove(self, logs: Path) -> None:
        self.client.is_finished.set()
        self.client.join()
        for host in self.discarded:
            host.remove(logs / "discarded")
        for host in self.hosts.values():
            host.remove(logs)
