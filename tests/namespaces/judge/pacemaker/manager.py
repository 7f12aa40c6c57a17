"""Debian's Pacemaker and Corosync as the reference."""

import argparse
import re
from pathlib import Path

from cluster import Cluster
from hosts import MANAGER_LAYER, Host
from machine import LabError, require, wait_until
from model import Manager, Site
from pacemaker.excuses import EXCUSES
from pacemaker.textbook import CONFIGURATION, Textbook

OWN_CLUSTERS = Path(__file__).resolve().with_name("clusters")
# How many seconds the first election may take.
ELECTION_DEADLINE = 120
# Corosync logs this when it was not scheduled in time.
STALL_MESSAGE = re.compile(rb"was not scheduled")
DIRECTORIES = (
    "/var/lib/pacemaker/cib /var/lib/pacemaker/pengine /var/lib/pacemaker/cores /var/log/pacemaker /var/log/crmsh"
)


class Pacemaker(Manager):
    name = "pacemaker"
    title = "Pacemaker"
    manual = "docs/how-to/from-pacemaker.md"
    excuses = EXCUSES
    patience = 25
    default_jobs = 6

    def sites(self, options: argparse.Namespace) -> list[Site]:
        return [Textbook(path) for path in sorted((options.directory or OWN_CLUSTERS).glob("*.crm"))]

    def install(self, host: Host) -> None:
        disk = host.disk
        host.add_cluster_account()
        disk.write(
            "/opt/rig/system/corosync.service", (MANAGER_LAYER / "usr/lib/systemd/system/corosync.service").read_text()
        )
        disk.write("/etc/default/pacemaker", "PCMK_logfile=/var/log/pacemaker.log\n")
        disk.write(
            "/etc/systemd/system/pacemaker.service.d/site.conf",
            "[Service]\nExecStartPre=systemd-tmpfiles --create resource-agents.conf\n"
            f"ExecStartPre=install -d -o hacluster -g haclient /var/lib/pacemaker {DIRECTORIES}\n",
        )
        disk.write("/usr/sbin/modprobe", "#!/bin/sh\n", 0o755)

    def start(self, cluster: Cluster) -> None:
        cluster.boot_all()
        for host in cluster.hosts:
            require(host.shell("systemctl enable --quiet corosync pacemaker\nsystemctl start --no-block pacemaker"))

        first = cluster.hosts[0]
        query = "cibadmin --query --no-children --xpath \"//node_state[@join='member']\""
        if not wait_until(
            lambda: first.shell(query).stdout.count("<node_state") == len(cluster.hosts), ELECTION_DEADLINE, 2
        ):
            raise LabError("Pacemaker formed no cluster")
        # Until each node has its attributes, a rule could choose the first owner.
        require(first.shell("crm_attribute --name stop-all-resources --update true"))
        for host in cluster.hosts:
            require(host.shell("attrd_updater --name approved --update yes"))
        require(first.shell(f"crm --force configure load update {CONFIGURATION}"))
        require(first.shell("crm_attribute --name stop-all-resources --delete\ncrm_resource --wait --timeout 60s"))

    def count_stalls(self, cluster: Cluster) -> int:
        logs = [host.disk.path("/var/log/corosync.log") for host in cluster.hosts]
        return sum(len(STALL_MESSAGE.findall(log.read_bytes())) for log in logs if log.exists())
