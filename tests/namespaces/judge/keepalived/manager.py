"""Debian's keepalived as the reference."""

import argparse
import configparser
import re
import shutil
from pathlib import Path

from cluster import Cluster
from keepalived.deployment import CONFIG_DIRECTORY, Deployment
from keepalived.disk import KeepalivedDisk
from keepalived.excuses import EXCUSES
from keepalived.imported import ImportedSite
from keepalived.scenes import STAND_IN
from machine import LabError, require, wait_until
from model import ImportRefused, Manager, Site, StartFailed

OWN_CLUSTERS = Path(__file__).resolve().with_name("clusters")
LOG = "/var/log/keepalived.out"
# keepalived logs these when a script that only records its call has timed out, or when it was not scheduled itself.
STALL_MESSAGE = re.compile(rb"timed_out|is already running|timer expired")


def read_sites(directory: Path, stand_ins_file: Path | None = None) -> list[Site]:
    stand_ins = configparser.ConfigParser(interpolation=None, delimiters=["="])
    stand_ins.optionxform = str  # type: ignore[assignment]
    path = stand_ins_file or directory / "stand-ins.ini"
    if stand_ins_file or path.exists():
        stand_ins.read_string(path.read_text(), str(path))
    directories = sorted(path.parent for path in directory.glob("*/h1.conf"))
    if not directories:
        raise ValueError(f"no directory in {directory} has a file h1.conf")
    sections = {name: dict(stand_ins[name]) for name in stand_ins.sections()}
    return [ImportedSite(Deployment(each, sections.get(each.name, {}))) for each in directories]


class Keepalived(Manager):
    name = "keepalived"
    title = "keepalived"
    manual = "docs/how-to/from-keepalived.md"
    excuses = EXCUSES

    def sites(self, options: argparse.Namespace) -> list[Site]:
        return read_sites(options.directory or OWN_CLUSTERS, options.stand_ins)

    def start(self, cluster: Cluster) -> None:
        """Starts the preferred node first, so that the first owner does not depend on a race."""
        site = cluster.site
        self.remove_virtual_servers(cluster)
        for host in cluster.hosts if site.deployment.has("vrrp_track_process") else []:
            KeepalivedDisk(host.disk.root).emulate_process_tracking(site.configs[host.name])
        cluster.boot_all()

        first, *others = cluster.hosts
        log = first.disk.path(LOG)
        first.shell("systemctl enable --quiet --now keepalived")
        if not wait_until(lambda: log.exists() and b"Entering MASTER STATE" in log.read_bytes(), 90, 0.3):
            raise LabError(f"keepalived did not become MASTER on {first.name}")
        for host in others:
            require(host.shell("systemctl enable --quiet --now keepalived"))

    def convert(self, cluster: Cluster) -> str:
        """Imports the files on the first node, and installs the result as the manual says."""
        deployment = cluster.site.deployment
        first, *others = cluster.hosts
        report = self.import_files(cluster)
        if any(map(deployment.has, ("notify_down", "notify_up", "quorum_down", "quorum_up"))):
            raise LabError("the scripts of its virtual servers cannot be compared")
        if deployment.has("virtual_server"):
            self.remove_virtual_servers(cluster)
            self.import_files(cluster)

        for host in others:
            shutil.copytree(first.disk.path("/etc/ha.d"), host.disk.replace("/etc/ha.d"), symlinks=True)
        for host in cluster.hosts if first.disk.path(STAND_IN).exists() else []:
            stand_in = host.disk.path(STAND_IN).read_text()
            host.disk.write("/etc/systemd/system/keepalived.service", stand_in)
            require(host.shell("systemctl daemon-reload\nsystemctl enable --quiet --now keepalived"))
        return report

    def import_files(self, cluster: Cluster) -> str:
        files = " ".join(f"{name}={CONFIG_DIRECTORY}/{name}.conf" for name in sorted(cluster.site.nodes))
        result = cluster.hosts[0].shell(f"rm -rf /etc/ha.d\nhearth import keepalived {files} --output /etc/ha.d 2>&1")
        if result.returncode == 6:
            cluster.report = result.stdout
            raise ImportRefused(result.stdout)
        if result.returncode:
            raise StartFailed(f"hearth import exited with {result.returncode}: {result.stdout}{result.stderr}")
        return result.stdout

    def remove_virtual_servers(self, cluster: Cluster) -> None:
        site = cluster.site
        for host in cluster.hosts if site.deployment.has("virtual_server") else []:
            KeepalivedDisk(host.disk.root).remove_virtual_servers(site.deployment, site.configs[host.name])

    def count_stalls(self, cluster: Cluster) -> int:
        logs = [host.disk.path(LOG) for host in cluster.hosts]
        return sum(len(STALL_MESSAGE.findall(log.read_bytes())) for log in logs if log.exists())
