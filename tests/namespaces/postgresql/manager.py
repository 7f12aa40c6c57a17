"""The interface of a cluster manager, as the judge and the benchmark use it."""

import subprocess
from abc import ABC, abstractmethod
from dataclasses import dataclass

from hosts import CLIENT_ADDRESS, Host, Site

# The settings of the servers under both managers. Abandoned commits keep their connections, and the disk is small.
SERVER_SETTINGS = {"max_connections": "200", "shared_buffers": "32MB", "min_wal_size": "32MB", "max_wal_size": "64MB"}
CLIENT_ACCESS = f"host all all {CLIENT_ADDRESS}/32 trust"
# Seconds within which a cluster must have started, or have recovered after a repair.
DEADLINE = 180


@dataclass(frozen=True)
class NodeReport:
    """What the manager on a data node reports about that node. The states are those of `hearth status --json`."""

    state: str = "unknown"
    is_in_sync: bool = False
    problem: str | None = None
    failed_start: str | None = None
    offline_nodes: tuple[str, ...] = ()


class Manager(ABC):
    # The systemd unit of the daemon.
    unit: str
    # The libpq parameters with which a client finds the primary.
    service: str

    def __init__(self, site: Site) -> None:
        self.site = site

    @abstractmethod
    def set_up(self) -> None:
        """Installs the manager, boots the nodes and creates the database. The replicas may still be catching up."""

    @abstractmethod
    def observe(self, node: Host) -> NodeReport: ...

    @abstractmethod
    def is_rewinding(self, node: Host) -> bool: ...

    @abstractmethod
    def move(self, primary: Host, target: Host) -> subprocess.CompletedProcess[str]: ...

    @abstractmethod
    def describe(self, node: Host) -> str:
        """Returns the manager's status and history, for the report of a failure."""

    def count_fences(self) -> int:
        return 0

    def find_primary(self) -> Host | None:
        return next((node for node in self.site.data_nodes if self.observe(node).state == "primary"), None)
