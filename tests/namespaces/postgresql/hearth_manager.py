"""Hearth, set up by hand with its default timers."""

import json
import secrets
import shutil
import subprocess
from pathlib import Path
from typing import Any

from hosts import VIRTUAL_IP, Failure, Host, Site
from machine import LAB, REPOSITORY, wait_until
from manager import CLIENT_ACCESS, DEADLINE, SERVER_SETTINGS, Manager, NodeReport
from power_switch import PowerSwitch

GROUP = "db"


def copy_programs(programs: Path) -> Path:
    """Returns a layer for the hosts' disks. It has copies, so that a build cannot change a run that has begun."""
    layer = LAB / "hearth"
    for name, directory in (("hearth", "usr/bin"), ("hearthd", "usr/sbin")):
        (layer / directory).mkdir(parents=True)
        shutil.copyfile(programs / name, layer / directory / name)
        (layer / directory / name).chmod(0o755)
    return layer


class Hearth(Manager):
    unit = "hearthd"
    service = f"host={VIRTUAL_IP}"

    def __init__(self, site: Site) -> None:
        super().__init__(site)
        self.power_switch = PowerSwitch(site) if site.layout == "fenced" else None

    def set_up(self) -> None:
        site, files = self.site, self.compose_files()
        first, *others = site.data_nodes
        if self.power_switch:
            self.power_switch.start()
        for node in site.nodes:
            node.set_supply(True)
            node.disk.write("/usr/lib/sysusers.d/hearth.conf", (REPOSITORY / "etc/sysusers.conf").read_text())
            node.disk.write("/usr/lib/tmpfiles.d/hearth.conf", (REPOSITORY / "etc/tmpfiles.conf").read_text())
            node.execute("systemd-sysusers hearth.conf; systemd-tmpfiles --create hearth.conf")
            for name, text in files.items():
                node.disk.write(f"/etc/ha.d/{name}", text, 0o644 if name.startswith("ha") else 0o600)
            node.add_unit("hearthd", (REPOSITORY / "etc/hearthd.service").read_text())
        for node in site.data_nodes:
            self.create_database(node)
        for node in site.nodes:
            node.execute("systemctl daemon-reload; systemctl start hearthd")

        if not wait_until(lambda: all(map(self.has_joined, site.nodes)), DEADLINE, 0.5):
            raise Failure("the nodes have not formed a cluster")
        self.promote(first)
        if not wait_until(lambda: self.find_primary() is first, DEADLINE, 0.5):
            raise Failure(f"{first.name} has not become the first primary")
        for node in others:
            self.rebuild(node)

    def compose_files(self) -> dict[str, str]:
        site, installation = self.site, self.site.installation
        cluster = f"cluster judge\nnode {' '.join(node.name for node in site.data_nodes)}\n"
        cluster += "".join(f"witness {node.name}\n" for node in site.nodes if node not in site.data_nodes)
        cluster += "".join(f"ucast eth0 {node.address}\n" for node in site.nodes)
        cluster += self.power_switch.describe_devices() if self.power_switch else ""
        resource = f"replicated::postgresql::{installation.configuration}"
        resource += "" if installation.is_debian else f"::{installation.programs}"
        return {
            "ha.cf": cluster,
            "haresources": f"db1 name::{GROUP} {resource} {VIRTUAL_IP}/24/eth0\n",
            "authkeys": f"auth 1\n1 sha256 {secrets.token_hex(24)}\n",
            "replication-password": f"{secrets.token_hex(16)}\n",
        }

    def create_database(self, node: Host) -> None:
        """Creates an empty database as the distribution does, and makes the changes that are left to the operator."""
        installation = self.site.installation
        settings = {"listen_addresses": "*", **SERVER_SETTINGS}
        if installation.is_debian:
            version = Path(installation.data).parent.name
            node.execute(f"pg_createcluster --locale C.UTF-8 --start-conf manual {version} main")
        else:
            initdb = f"{installation.programs}/initdb --locale C.UTF-8 --auth-local peer --auth-host scram-sha-256"
            node.execute(f"runuser -u postgres -- {initdb} {installation.data}")
            settings |= {"logging_collector": "on", "log_filename": "postgresql-%a.log"}
        directory = node.disk.path(installation.configuration)
        with (directory / "postgresql.conf").open("a") as file:
            file.writelines(f"{name} = '{value}'\n" for name, value in settings.items())
        with (directory / "pg_hba.conf").open("a") as file:
            file.write(f"{CLIENT_ACCESS}\n")

    def promote(self, node: Host) -> str:
        return node.execute(f"hearth promote {node.name} --yes 2>&1")

    def rebuild(self, node: Host) -> None:
        """Copies the primary anew, and removes the directory that Hearth has kept."""
        node.execute("hearth rebuild --yes")
        node.execute(f"rm -rf {self.site.installation.data}.old-*")

    def move(self, primary: Host, target: Host) -> subprocess.CompletedProcess[str]:
        return primary.attempt(f"hearth move {GROUP} {target.name} --timeout 90")

    def read_status(self, node: Host) -> dict[str, Any]:
        """Returns the status, which is empty if the daemon does not respond."""
        result = node.attempt("timeout 10 hearth status --json")
        return dict(json.loads(result.stdout)) if result.returncode == 0 else {}

    def has_joined(self, node: Host) -> bool:
        status = self.read_status(node)
        return bool(status.get("quorum")) and all(member["online"] for member in status["nodes"])

    def observe(self, node: Host) -> NodeReport:
        status = self.read_status(node)
        rows = [row for resource in status.get("replication", []) for row in resource["nodes"]]
        if not (row := next((row for row in rows if row["node"] == node.name), None)):
            return NodeReport()
        starts = [entry for entry in status["failures"] if (entry["action"], entry["node"]) == ("start", node.name)]
        offline = tuple(member["name"] for member in status["nodes"] if not member["online"])
        failed_start = f"{starts[0]['resource']}: {starts[0]['message']}" if starts else None
        return NodeReport(row["state"], row["in_sync"], row["problem"], failed_start, offline)

    def is_rewinding(self, node: Host) -> bool:
        """Returns true during a rewind, and after one that was interrupted."""
        return bool(node.disk.path(f"{self.site.installation.data}.rewinding").exists())

    def describe(self, node: Host) -> str:
        result = node.attempt("timeout 10 hearth status || true; timeout 10 hearth timeline -n 60")
        return result.stdout + result.stderr

    def count_fences(self) -> int:
        return self.power_switch.fences if self.power_switch else 0
