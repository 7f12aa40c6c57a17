"""Reads from a cluster's keepalived files what its hosts need: interfaces, addresses, users and scripts.

This reader is deliberately independent of Hearth's importer. It only builds the surroundings. What a file means is
decided by keepalived itself.
"""

import re
import shlex
from collections.abc import Iterator, Mapping
from dataclasses import dataclass, field
from ipaddress import IPv4Address, IPv4Interface, ip_address
from pathlib import Path

CONFIG_DIRECTORY = "/etc/keepalived"
PROCESS_TOOLS = ("killall", "pidof", "pgrep", "pkill")
WORD = re.compile(r'"[^"]*"|[{}]|[^\s{}"]+')


@dataclass
class Statement:
    """One line of a keepalived file, with the block that follows it."""

    words: list[str]
    children: list["Statement"] = field(default_factory=list)

    def find(self, *keywords: str) -> Iterator["Statement"]:
        """Yields the statements with one of these keywords, at any depth."""
        for child in self.children:
            if child.words[0] in keywords:
                yield child
            yield from child.find(*keywords)

    def value(self, keyword: str, default: str = "") -> str:
        return next((found.words[1] for found in self.find(keyword) if len(found.words) > 1), default)

    def entries(self, *keywords: str) -> list[list[str]]:
        """Returns the lines inside the blocks with one of these keywords."""
        return [entry.words for block in self.find(*keywords) for entry in block.children]

    def without(self, keyword: str) -> "Statement":
        return Statement(self.words, [child for child in self.children if child.words[0] != keyword])

    def render(self) -> str:
        """Returns the statements inside this block as a file."""
        lines = []
        for child in self.children:
            words = " ".join(f'"{word}"' if " " in word else word for word in child.words)
            lines.append(f"{words} {{\n{child.render()}}}\n" if child.children else f"{words}\n")
        return "".join(lines)


@dataclass(frozen=True)
class Check:
    """A tracked script or process. The interval is in seconds."""

    command: tuple[str, ...]
    interval: float
    fall: int
    rise: int


def read_lines(path: Path, directory: Path) -> Iterator[str]:
    """Yields the lines of a file and of those that it includes. `directory` stands for /etc/keepalived."""
    for line in path.read_text(errors="replace").splitlines():
        line = re.sub(r"(^|\s)[#!].*", "", line).strip()
        if included := re.fullmatch(r"include\w*\s+(\S+)", line):
            pattern = included[1].removeprefix(CONFIG_DIRECTORY + "/")
            base = path.parent if pattern == included[1] else directory
            for match in sorted(base.glob(pattern.lstrip("/"))):
                yield from read_lines(match, directory)
        else:
            yield line


def parse(path: Path) -> Statement:
    root = Statement([path.name])
    blocks = [root]
    variables: dict[str, str] = {}
    for line in read_lines(path, path.parent):
        if definition := re.fullmatch(r"\$(\w+)=(.*)", line):
            variables[definition[1]] = definition[2]
            continue
        line = re.sub(r"\$\{?(\w+)\}?", lambda use: variables.get(use[1], use[0]), line)
        current = None
        for word in WORD.findall(line):
            if word == "{":
                blocks.append((blocks[-1].children or [blocks[-1]])[-1])
                current = None
            elif word == "}":
                blocks = blocks[:-1] or [root]
                current = None
            elif current:
                current.words.append(word.strip('"'))
            else:
                current = Statement([word.strip('"')])
                blocks[-1].children.append(current)
    return root


def split_command(text: str) -> tuple[str, ...]:
    """Splits a script's command line. A typographic quote is removed, so that the intended script gets a stand-in."""
    try:
        return tuple(shlex.split(text.lstrip("“")))
    except ValueError:
        return tuple(text.split())


class Node:
    """The configuration of one node."""

    def __init__(self, path: Path) -> None:
        self.name = path.stem
        self.config = parse(path)
        self.instances = list(self.config.find("vrrp_instance"))
        if not self.instances:
            raise ValueError(f"{path} has no vrrp_instance")
        self.priorities = tuple(int(instance.value("priority", "100")) for instance in self.instances)

        addresses = self.config.entries("virtual_ipaddress", "virtual_ipaddress_excluded")
        names = [instance.value("interface", "eth0") for instance in self.instances]
        names += [words[words.index("dev") + 1] for words in addresses if "dev" in words[:-1]]
        names += [words[0] for words in self.config.entries("track_interface")]
        # The first interface of each node is on the first network, and so on.
        self.interfaces = list(dict.fromkeys(names))
        self.virtual_ips: dict[str, int] = {}
        for instance in self.instances:
            for words in instance.entries("virtual_ipaddress", "virtual_ipaddress_excluded"):
                device = words[words.index("dev") + 1] if "dev" in words[:-1] else instance.value("interface", "eth0")
                self.virtual_ips[str(ip_address(words[0].split("/")[0]))] = self.interfaces.index(device)

        self.checks = [
            Check(
                split_command(script.value("script")),
                float(script.value("interval", "1")),
                int(script.value("fall", "1")),
                int(script.value("rise", "1")),
            )
            for script in self.config.find("vrrp_script")
            if script.value("script").strip()
        ]
        self.checks += [process_check(process) for process in self.config.find("vrrp_track_process")]
        # The instance or sync group of each hook's command line.
        self.hooks = {
            split_command(hook.words[1]): block.words[-1]
            for block in self.config.find("vrrp_instance", "vrrp_sync_group")
            for hook in block.children
            if re.fullmatch("notify(_master|_backup|_fault|_stop)?", hook.words[0]) and len(hook.words) > 1
        }

    def instances_on(self, network: int) -> list[Statement]:
        return [each for each in self.instances if self.interfaces.index(each.value("interface", "eth0")) == network]

    def accounts(self) -> Iterator[list[str]]:
        """Yields each user that a script runs as, followed by its group if the file names one."""
        for statement in self.config.find("script_user", "user"):
            yield statement.words[1:3]
        for statement in self.config.find("notify", "notify_master", "notify_backup", "notify_fault", "notify_stop"):
            if re.fullmatch(r"[a-z_][a-z0-9_-]*", "".join(statement.words[2:3])):
                yield statement.words[2:4]


def process_check(process: Statement) -> Check:
    """Returns the script that is closest to a `vrrp_track_process` block."""
    delay = float(process.value("terminate_delay", process.value("delay", "0")))
    return Check(("/usr/bin/pgrep", "-x", process.value("process")), 1, int(delay) + 1, 1)


class Deployment:
    """One cluster: a directory with a file hN.conf for each node, and its section of stand-ins.ini."""

    def __init__(self, directory: Path, stand_ins: Mapping[str, str]) -> None:
        self.name = directory.name
        self.directory = directory
        self.stand_ins = stand_ins
        nodes = [Node(path) for path in sorted(directory.glob("h[0-9].conf"))]
        # The first node is the one that keepalived prefers.
        self.nodes = sorted(nodes, key=lambda node: -node.priorities[0])
        self.checks = list(dict.fromkeys(check for node in nodes for check in node.checks))
        self.virtual_ips = {address: network for node in nodes for address, network in node.virtual_ips.items()}
        self.networks = max(len(node.interfaces) for node in nodes)
        self.service = stand_ins.get("service") or self.guess_service()
        self.addresses = [self.assign_addresses(network) for network in range(self.networks)]

    def has(self, keyword: str) -> bool:
        return any(any(node.config.find(keyword)) for node in self.nodes)

    def longest(self, keyword: str, default: float) -> float:
        """Returns the largest value of a setting on any node."""
        values = [float(found.words[1]) for node in self.nodes for found in node.config.find(keyword)]
        return max(values, default=default)

    def guess_service(self) -> str:
        """Returns the name of the process or unit that the checks look for."""
        for check in self.checks:
            program = Path(check.command[0]).name
            words = [word for word in check.command[1:] if re.fullmatch(r"\w[\w.-]*", word)]
            if words and program in (*PROCESS_TOOLS, "service"):
                return words[0]
            if words and program == "systemctl":
                return words[-1].removesuffix(".service")
        return "application"

    def assign_addresses(self, network: int) -> dict[str, IPv4Interface]:
        """Returns each node's own address on a network: the one that the files imply, or a free one."""
        known: dict[str, IPv4Address] = {}
        peers: dict[str, set[IPv4Address]] = {}
        for node in self.nodes:
            block = Statement([], node.instances_on(network))
            peers[node.name] = {IPv4Interface(words[0]).ip for words in block.entries("unicast_peer")}
            if source := block.value("unicast_src_ip") or block.value("mcast_src_ip"):
                known[node.name] = IPv4Interface(source).ip
        for name, listed in peers.items():
            # A node's own address is the one that only the other nodes list as a peer.
            if unlisted := set().union(*peers.values()) - listed - set(known.values()):
                known.setdefault(name, min(unlisted))

        virtual = [IPv4Address(ip) for ip, index in self.virtual_ips.items() if index == network and ":" not in ip]
        anchor = [*known.values(), *virtual, IPv4Address(f"10.200.{network}.1")][0]
        subnet = IPv4Interface(f"{anchor}/24").network
        free = (address for address in subnet.hosts() if address not in virtual and address not in known.values())
        for name in sorted(peers.keys() - known.keys()):
            known[name] = next(free)
        while not all(address in subnet for address in known.values()):
            subnet = subnet.supernet()
        return {name: IPv4Interface(f"{address}/{subnet.prefixlen}") for name, address in known.items()}
