"""Follows which scripts the hosts have run, and whether an address has moved."""

import re
import socket
import sys
from collections import Counter
from contextlib import suppress
from dataclasses import dataclass, field, replace
from pathlib import Path

from hosts import Host
from keepalived.deployment import Check, Deployment, Node
from keepalived.disk import CALLS, KeepalivedDisk

RTM_DELADDR = 21
RTMGRP_IPV4_IFADDR = 0x10


@dataclass(frozen=True)
class Call:
    """One execution of a script. `account` describes its user, groups and home directory."""

    command: tuple[str, ...]
    account: str


@dataclass(frozen=True)
class NodeState:
    """What one node is doing."""

    addresses: frozenset[str] = frozenset()
    checks: frozenset[Call] = frozenset()
    # The last call since the boot, for each instance or sync group. `notify` is separate from `notify_master` and the
    # like, because keepalived starts both at once.
    hooks: dict[str, Call] = field(default_factory=dict)
    # The keys of `hooks` that were called since the last event.
    called: frozenset[str] = frozenset()
    # True if an address has left the node since the last event, however briefly.
    has_lost_address: bool = False


class CallLog:
    """The state of one host, as its log of calls and its kernel report it."""

    def __init__(self, deployment: Deployment, node: Node, host: Host) -> None:
        self.deployment = deployment
        self.node = node
        self.host = host
        self.disk = KeepalivedDisk(host.disk.root)
        self.state = NodeState()
        self.watcher: socket.socket | None = None
        # The calls that have been read from the log, but not evaluated yet.
        self.calls: list[Call] = []
        # How often each script has run, by file name.
        self.runs: Counter[str] = Counter()
        self.bytes_read = 0
        self.users = {row[2]: row for row in self.disk.read_table("/etc/passwd").values()}
        self.groups = {row[2]: row[0] for row in self.disk.read_table("/etc/group").values()}
        # Either manager may poll a tracked process with pgrep, which is then no script of the configuration.
        self.tracks_processes = deployment.has("vrrp_track_process")

    def begin_event(self) -> None:
        self.state = replace(self.observe(), called=frozenset(), has_lost_address=False)
        if self.watcher:
            self.watcher.close()
        self.watcher = None
        if self.host.process:
            self.watcher = self.host.open_socket(socket.AF_NETLINK, socket.SOCK_RAW, socket.NETLINK_ROUTE)
            self.watcher.bind((0, RTMGRP_IPV4_IFADDR))
            self.watcher.setblocking(False)

    def has_lost_address(self) -> bool:
        kinds = []
        with suppress(BlockingIOError):
            while self.watcher:
                kinds.append(int.from_bytes(self.watcher.recv(4096)[4:6], sys.byteorder))
        # Only a removal counts, because renewing the lifetime of an address looks like adding it.
        return self.state.has_lost_address or RTM_DELADDR in kinds

    def observe(self) -> NodeState:
        self.read_calls()
        calls, self.calls = self.calls, []
        addresses = frozenset(self.host.served_addresses())
        state = replace(self.state, addresses=addresses, has_lost_address=self.has_lost_address())
        for call in calls:
            if key := self.hook_key(call):
                state = replace(state, hooks=state.hooks | {key: call}, called=state.called | {key})
            elif not self.tracks_processes or call.command[0] != "pgrep":
                state = replace(state, checks=state.checks | {call})
        self.state = state if self.host.process else NodeState()
        return self.state

    def hook_key(self, call: Call) -> str | None:
        """Returns the key of a call in `NodeState.hooks`, or None for a check."""
        program, *arguments = call.command
        if len(arguments) >= 4 and arguments[-4] in ("INSTANCE", "GROUP"):
            return f"notify of {arguments[-3]}"
        if call.command in self.node.hooks:
            return f"hook of {self.node.hooks[call.command]}"
        is_hook = any(command[:1] == (program,) for node in self.deployment.nodes for command in node.hooks)
        is_check = any(check.command[0] == program for check in self.deployment.checks)
        return "unknown hook" if is_hook and not is_check else None

    def count_runs(self, check: Check) -> int:
        self.read_calls()
        return self.runs[Path(check.command[0]).name]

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
