"""A cluster of the kind that Pacemaker's guides describe, from one file in crm syntax."""

import re
from pathlib import Path

from cluster import Cluster
from events import Events, Timing
from heartbeat.scripts import Service
from hosts import GUEST, Host
from machine import require
from model import Event, Site, Target

ROUTER = "192.0.2.254"
CONFIGURATION = "/root/site.crm"
# Corosync's default, in seconds.
TOKEN = 3
# The interval of the monitors that find a failed service or a lost router, and the dampening of `pingd`, in seconds.
MONITOR_INTERVAL = 5
# The turn that Hearth derives for the power switch, in seconds.
MEASURED_TURN = 4


class Textbook(Site):
    """The file's text decides the hardware: a third node, a disk, a power switch and a second address."""

    def __init__(self, path: Path) -> None:
        self.name = path.stem
        self.description = self.text = path.read_text()
        self.names = ["h1", "h2", "h3"] if "h3" in self.text or path.stem.startswith("three") else ["h1", "h2"]
        self.nodes = {
            name: {"eth0": f"192.0.2.{name[1:]}/24", "eth1": f"198.51.100.{name[1:]}/24"} for name in self.names
        }
        self.client = {0: f"{ROUTER}/24"}
        self.targets = [Target(f"192.0.2.{port}", port) for port in (80, 81) if f"ip=192.0.2.{port}" in self.text]
        self.services = ("shop", "wiki")
        self.has_disk = "Filesystem" in self.text
        self.has_power_switch = "stonith:" in self.text
        self.cost = len(self.names)

    def scenes(self) -> dict[str, list[Event]]:
        """Returns scenes that begin with a live migration. Most end with its undo."""
        takeover = 3 * TOKEN + 3 * MONITOR_INTERVAL
        jitter = MONITOR_INTERVAL if "pingd" in self.text else 1
        events = Events(self.names, Timing(6, 6, takeover, 16, takeover, takeover, jitter))
        service = Event("the service dies on h1", kill_service, 2 * MONITOR_INTERVAL, (0,), MONITOR_INTERVAL, "check")

        scenes = {name: [*scene, events.migrate(is_undo=True)] for name, scene in events.fault_scenes().items()}
        scenes["service"] = [service, events.migrate(is_undo=True)]
        scenes["undo"] = [events.migrate(is_undo=True), events.cut_power(0)]
        scenes["hang-owner"] = [events.hang(0)]
        scenes["remove"] = [events.remove_old_manager(), events.cut_power(0)]
        return {name: [events.start_old_manager(), events.migrate(), *scene] for name, scene in scenes.items()}

    def fence_turn(self) -> float:
        """Returns for how many seconds a node of Hearth lets its peer fence first."""
        return max(map(int, re.findall(r"delay\w*=(\d+)", self.text)), default=MEASURED_TURN) + TOKEN

    def default_scenes(self) -> list[str]:
        line = re.search(r"^# scenes: (.*)", self.text, re.MULTILINE)
        return line[1].split() if line else ["power-owner"]

    def install(self, host: Host) -> None:
        disk = host.disk
        disk.write("/etc/corosync/corosync.conf", self.corosync_conf())
        disk.write("/etc/corosync/authkey", "a-key-that-only-the-judge-uses--" * 8, 0o400)
        disk.write(CONFIGURATION, self.text)
        disk.write("/usr/sbin/fence_switch", (GUEST / "fence_switch").read_text(), 0o755)
        disk.write("/usr/lib/ocf/resource.d/site/server", (GUEST / "ocf-server").read_text(), 0o755)
        Service("shop", self.targets[0].port, directory="init.d").install(disk)

    def corosync_conf(self) -> str:
        node = "node {{\nname: h{0}\nnodeid: {0}\nring0_addr: 198.51.100.{0}\nring1_addr: 192.0.2.{0}\n}}\n"
        return (
            "totem {\nversion: 2\ncluster_name: shop\ntransport: knet\ncrypto_cipher: aes256\ncrypto_hash: sha256\n}\n"
            "system {\nsched_rr: no\nallow_knet_handle_fallback: yes\n}\n"
            f"nodelist {{\n{''.join(node.format(name[1:]) for name in self.names)}}}\n"
            f"quorum {{\nprovider: corosync_votequorum\ntwo_node: {int(len(self.names) == 2)}\n}}\n"
            "logging {\nto_logfile: yes\nlogfile: /var/log/corosync.log\ntimestamp: on\n}\n"
        )


def kill_service(cluster: Cluster) -> None:
    require(cluster.hosts[0].shell("kill -KILL $(cat /run/shop.pid)"))
