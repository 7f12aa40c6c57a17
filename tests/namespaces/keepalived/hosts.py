"""The hosts of the comparison: which virtual IPs they serve, and which scripts they have run."""

import re
import shutil
import socket
from collections import Counter
from dataclasses import dataclass
from ipaddress import IPv6Address
from pathlib import Path

from deployment import Deployment, Node
from disk import CALLS, KeepalivedDisk
from machine import PROGRAMS, Machine, mount_lab

RTMGRP_IPV4_IFADDR = 0x10


@dataclass(frozen=True)
class Call:
    """One execution of a script. `account` describes its user, groups and home directory."""

    command: tuple[str, ...]
    account: str


class Host(Machine):
    boot_marker = "/run/service"

    def __init__(self, deployment: Deployment, node: Node, bridges: list[str]) -> None:
        addresses = {name: str(deployment.addresses[index][node.name]) for index, name in enumerate(node.interfaces)}
        super().__init__(node.name, int(node.name[1:]), addresses, bridges)
        self.deployment = deployment
        self.node = node
        # The calls that have been read from the log, but not taken yet.
        self.calls: list[Call] = []
        # How often each script has run, by file name.
        self.runs: Counter[str] = Counter()
        self.bytes_read = 0

        self.disk: KeepalivedDisk = KeepalivedDisk(self.disk.root)
        self.disk.install(deployment, node)
        self.users = {row[2]: row for row in self.disk.read_table("/etc/passwd").values()}
        self.groups = {row[2]: row[0] for row in self.disk.read_table("/etc/group").values()}

    def power_on(self) -> None:
        self.take_calls()
        super().power_on()

    def served_addresses(self) -> set[str]:
        """Returns the virtual IPs that are configured on an interface with a link."""
        if not self.process:
            return set()
        network = Path(f"/proc/{self.init}/net")
        found = self.local_addresses()
        if any(":" in address for address in self.deployment.virtual_ips):
            found |= {str(IPv6Address(int(line[:32], 16))) for line in (network / "if_inet6").read_text().splitlines()}
        return {ip for ip, index in self.deployment.virtual_ips.items() if ip in found and (self.has_link or index > 0)}

    def watch_addresses(self) -> socket.socket:
        """Returns a socket that receives the netlink messages about the host's IPv4 addresses."""
        watcher = self.open_socket(socket.AF_NETLINK, socket.SOCK_RAW, socket.NETLINK_ROUTE)
        watcher.bind((0, RTMGRP_IPV4_IFADDR))
        return watcher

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


def create_lab(programs: Path) -> None:
    """Copies the programs, so that a build during the run does not replace them."""
    mount_lab()
    for name in ("hearth", "hearthd"):
        shutil.copy(programs / name, PROGRAMS)
