"""Debian's Heartbeat as the reference."""

import argparse
import random
import shutil

from cluster import Cluster
from heartbeat.draw import draw_scenes, draw_sites
from heartbeat.excuses import EXCUSES
from heartbeat.pair import CONSENT_SCENE, Pair
from hosts import GUEST, MANAGER_LAYER, Host
from machine import require
from model import Manager, Site


class Heartbeat(Manager):
    name = "heartbeat"
    title = "Heartbeat"
    manual = "docs/reference/configuration.md"
    excuses = EXCUSES
    patience = 32

    def sites(self, options: argparse.Namespace) -> list[Site]:
        if options.directory:
            raise ValueError("the sites for Heartbeat are drawn; select them with --seed and --only")
        generator = random.Random(options.seed)
        sites = draw_sites(generator)
        common_scenes = [name for name in Pair("", sites[0], []).scenes() if name != CONSENT_SCENE]
        scenes = draw_scenes(generator, sites, common_scenes)
        pairs = [Pair(f"{options.seed}.{index:02}", *each) for index, each in enumerate(zip(sites, scenes), 1)]
        next(pair for pair in pairs if CONSENT_SCENE in pair.scenes()).chosen_scenes.append(CONSENT_SCENE)
        return list(pairs)

    def install(self, host: Host) -> None:
        """Installs Heartbeat on Hearth's hosts too, because a site keeps the package until it has tested Hearth."""
        disk = host.disk
        shutil.copytree(MANAGER_LAYER / "etc/ha.d", disk.replace("/etc/ha.d"), symlinks=True)
        host.add_cluster_account()
        # After a split, Heartbeat restarts itself with a new main process. Debian's unit would then stop it for good,
        # which the init script of older sites does not.
        disk.write(
            "/etc/systemd/system/heartbeat.service.d/site.conf",
            "[Service]\nRemainAfterExit=yes\n"
            "ExecStartPre=systemd-tmpfiles --create heartbeat.conf resource-agents.conf\n",
        )
        disk.write("/usr/lib/stonith/plugins/external/power-switch", (GUEST / "power-switch").read_text(), 0o755)
        # The agent Filesystem needs this program, but a host cannot load modules.
        disk.write("/usr/sbin/modprobe", "#!/bin/sh\n", 0o755)

    def start(self, cluster: Cluster) -> None:
        cluster.boot_all()
        for host in cluster.hosts:
            require(host.shell("systemctl enable --quiet --now heartbeat"))
