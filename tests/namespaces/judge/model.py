"""What the judge needs to know about a site and about the manager that Hearth replaces there."""

from __future__ import annotations

import argparse
import re
from abc import ABC, abstractmethod
from collections.abc import Callable
from dataclasses import dataclass, field
from typing import TYPE_CHECKING, Any

if TYPE_CHECKING:
    from cluster import Cluster
    from hosts import Host


class ImportRefused(Exception):
    """The import produced no files. The argument is its report."""


class StartFailed(Exception):
    """Hearth does not accept the site's files."""


@dataclass(frozen=True)
class Target:
    """A virtual IP, the port of its service, and the index of its network."""

    address: str
    port: int = 80
    network: int = 0


@dataclass(frozen=True)
class Event:
    name: str
    play: Callable[[Cluster], None]
    # How many seconds the old manager may need to react, according to its configuration.
    duration: float
    # The indices of the nodes that the event changes.
    nodes: tuple[int, ...] = ()
    # By how many seconds an outage depends on the moment of the event between two heartbeats or checks.
    jitter: float = 0
    # The kind of event, by which an excuse selects it.
    kind: str = ""


@dataclass
class Observation:
    """What happened from one event until the cluster was at rest. Times are in seconds; the keys are virtual IPs."""

    duration: float = 0
    # The node that serves the client at rest, or "".
    servers: dict[str, str] = field(default_factory=dict)
    outages: dict[str, float] = field(default_factory=dict)
    # The part of each outage in which the hosts were waiting for a processor.
    delays: dict[str, float] = field(default_factory=dict)
    # How often a node replaced the process that was serving the client.
    restarts: dict[str, int] = field(default_factory=dict)
    # For each resource, the largest number of nodes on which it was active at once.
    copies: dict[str, int] = field(default_factory=dict)
    # Starts and stops that did not finish, and calls that break a service.
    killed: set[str] = field(default_factory=set)
    harms: set[str] = field(default_factory=set)
    # True if the machine was too slow for the event to happen as intended.
    is_disturbed: bool = False
    # True if the hosts waited for a processor for longer than a cluster must be quiet to count as at rest.
    is_starved: bool = False
    # The result of `Site.inspect`.
    details: Any = None


@dataclass(frozen=True)
class Difference:
    # README.md explains the kinds.
    kind: str
    text: str
    # For an outage, how many seconds longer it was.
    excess: float = 0
    # True if waiting for a processor may be the whole cause.
    is_doubtful: bool = False


@dataclass(frozen=True)
class Excuse:
    """The effect that a named difference explains: a pattern for `SCENE EVENT-KIND DIFFERENCE-KIND`."""

    pattern: str
    # Returns the longest additional outage on a site, in seconds.
    excess: Callable[[Any], float] = lambda _: 0
    # The beginning of the difference's text, which is the resource that it concerns.
    resource: str = ""

    def covers(self, site: Site, scene: str, event: Event, difference: Difference) -> bool:
        subject = f"{scene} {event.kind} {difference.kind}"
        is_match = re.fullmatch(self.pattern, subject) is not None and difference.text.startswith(self.resource)
        return is_match and difference.excess <= self.excess(site)


class Site(ABC):
    """Hosts, cables and files that work under the old manager."""

    name: str
    # Identifies the site's files. Equal descriptions mean that a recording of the old manager can be reused.
    description: str
    # The address and prefix length of each interface of each node. The first node is the preferred one.
    nodes: dict[str, dict[str, str]]
    # The client's address on each network that it is connected to. It is also the ping node and the power switch.
    client: dict[int, str]
    targets: list[Target]
    # The services whose process id is in /run/NAME.pid, and whose scripts write the diary.
    services: tuple[str, ...] = ()
    # The networks that are one cable between two nodes.
    direct_networks: tuple[int, ...] = ()
    has_serial_cable = False
    has_disk = False
    has_power_switch = False
    # True if the first interface is a port of the bridge br0, which has the address.
    has_bridge = False
    # False if the old manager may hold an address without serving it, as a firewall rule in the files can cause.
    must_serve = True
    # How many seconds a scene takes, roughly. The longest scenes begin first.
    cost: float = 0
    remarks: tuple[str, ...] = ()

    @abstractmethod
    def install(self, host: Host) -> None:
        """Writes the site's files to the disk of a host."""

    @abstractmethod
    def scenes(self) -> dict[str, list[Event]]:
        """Returns all scenes. Each begins on new hosts, with an event that starts the cluster."""

    def default_scenes(self) -> list[str]:
        return list(self.scenes())

    def inspect(self, cluster: Cluster) -> Any:
        """Returns more state to compare, beyond what the client and the diary show."""
        return None

    def begin_event(self, cluster: Cluster) -> None:
        """Begins a new period for `inspect`."""

    def compare(self, cluster: Cluster, events: list[Event], expected: list[Any], actual: Any) -> list[Difference]:
        """Compares the results of `inspect` after the last of these events. `expected` has one for each event."""
        return []


class Manager(ABC):
    """How a cluster manager is installed, started and asked. Its name is that of its Debian package and its unit."""

    name: str
    title: str
    # The page with the manual's table of differences.
    manual: str
    # A name that is missing here explains nothing, so that an unrelated warning cannot excuse a difference.
    excuses: dict[str, Excuse]
    # For how many seconds the manager may appear idle before it restores a service.
    patience: float = 0
    # How many scenes run at once.
    default_jobs = 24

    @abstractmethod
    def sites(self, options: argparse.Namespace) -> list[Site]:
        """Returns the sites to judge."""

    def install(self, host: Host) -> None:
        """Does what the package's installation does, apart from unpacking it."""

    @abstractmethod
    def start(self, cluster: Cluster) -> None:
        """Boots the hosts, and starts the manager."""

    def convert(self, cluster: Cluster) -> str:
        """Writes Hearth's files to the booted hosts, and returns the report of the import."""
        return ""

    def count_stalls(self, cluster: Cluster) -> int:
        """Returns how often the manager has logged that it was not scheduled in time."""
        return 0
