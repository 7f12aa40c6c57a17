"""Debian's Patroni in synchronous mode, with etcd on all three nodes."""

import json
import shutil
import subprocess
from http.client import HTTPConnection, HTTPException
from typing import Any

from hosts import Failure, Host, Site
from machine import LabError, wait_until
from manager import CLIENT_ACCESS, DEADLINE, SERVER_SETTINGS, Manager, NodeReport

DEFAULT_TIMERS = {"ttl": 30, "loop_wait": 10, "retry_timeout": 10}
SHORTEST_TIMERS = {"ttl": 20, "loop_wait": 2, "retry_timeout": 3}
CONFIGURATION = "/etc/patroni/config.yml"
PATRONI_UNIT = f"""[Unit]
After=prepare.service
StartLimitIntervalSec=0
[Service]
User=postgres
ExecStart=/usr/bin/patroni {CONFIGURATION}
KillMode=process
Restart=on-failure
"""


class Patroni(Manager):
    unit = "patroni"

    def __init__(self, site: Site, timers: dict[str, int]) -> None:
        super().__init__(site)
        self.timers = timers
        self.service = f"host={','.join(node.address for node in site.data_nodes)}"

    def set_up(self) -> None:
        if not shutil.which("patroni") or not shutil.which("etcd"):
            raise LabError("the comparison needs the packages patroni, etcd-server and python3-etcd")
        for node in self.site.nodes:
            node.add_unit("etcd", self.compose_etcd_unit(node))
            if node in self.site.data_nodes:
                node.disk.write(CONFIGURATION, json.dumps(self.compose_configuration(node)))
                node.add_unit("patroni", PATRONI_UNIT)
            node.set_supply(True)
        if not wait_until(lambda: self.find_primary() is not None, DEADLINE, 0.5):
            raise Failure("Patroni has not chosen a primary")

    def compose_etcd_unit(self, node: Host) -> str:
        members = ",".join(f"{member.name}=http://{member.address}:2380" for member in self.site.nodes)
        clients, peers = f"http://{node.address}:2379", f"http://{node.address}:2380"
        return (
            "[Unit]\nAfter=prepare.service\n[Service]\nRestart=on-failure\n"
            f"ExecStart=/usr/bin/etcd --name {node.name} --data-dir /var/lib/etcd-judge --enable-v2 "
            f"--listen-client-urls {clients} --advertise-client-urls {clients} "
            f"--listen-peer-urls {peers} --initial-advertise-peer-urls {peers} --initial-cluster {members}\n"
        )

    def compose_configuration(self, node: Host) -> dict[str, Any]:
        site = self.site
        return {
            "scope": "judge",
            "name": node.name,
            "restapi": {"listen": f"{node.address}:8008", "connect_address": f"{node.address}:8008"},
            "etcd": {"hosts": [f"{member.address}:2379" for member in site.nodes]},
            "bootstrap": {
                "dcs": {
                    **self.timers,
                    "synchronous_mode": True,
                    "synchronous_node_count": len(site.data_nodes) - 1,
                    "postgresql": {"use_pg_rewind": True, "parameters": SERVER_SETTINGS},
                },
                "initdb": [{"locale": "C.UTF-8"}],
            },
            "postgresql": {
                "listen": "0.0.0.0:5432",
                "connect_address": f"{node.address}:5432",
                "data_dir": site.installation.data,
                "bin_dir": site.installation.programs,
                "authentication": {
                    "superuser": {"username": "postgres", "password": "judge"},
                    "replication": {"username": "replicator", "password": "judge"},
                },
                "pg_hba": [CLIENT_ACCESS, "host all,replication all all scram-sha-256"],
            },
        }

    def move(self, primary: Host, target: Host) -> subprocess.CompletedProcess[str]:
        return primary.attempt(f"patronictl -c {CONFIGURATION} switchover --candidate {target.name} --force")

    def is_confirmed(self, node: Host, endpoint: str) -> bool:
        """Returns true if a health check of the REST API passes."""

        def request() -> bool:
            connection = HTTPConnection(node.address, 8008, timeout=2)
            try:
                connection.request("GET", endpoint)
                response = connection.getresponse()
                response.read()
                return response.status == 200
            except (OSError, HTTPException):
                return False
            finally:
                connection.close()

        return node.is_up and self.site.client.call_in_network(request)

    def observe(self, node: Host) -> NodeReport:
        if self.is_confirmed(node, "/primary"):
            return NodeReport("primary", True)
        # A replica's own view of the synchronous state is up to loop_wait old, so this reads it from etcd.
        if self.is_confirmed(node, "/replica"):
            return NodeReport("streaming", node.name in self.list_synchronous_nodes(node))
        return NodeReport()

    def list_synchronous_nodes(self, node: Host) -> list[str]:
        def request() -> list[str]:
            connection = HTTPConnection(node.address, 2379, timeout=2)
            try:
                connection.request("GET", "/v2/keys/service/judge/sync")
                value = json.loads(json.load(connection.getresponse())["node"]["value"])
                return str(value["sync_standby"]).split(",")
            except (OSError, HTTPException, KeyError, ValueError):
                return []
            finally:
                connection.close()

        return self.site.client.call_in_network(request)

    def is_rewinding(self, node: Host) -> bool:
        return any(process.name == "pg_rewind" for process in node.list_processes())

    def describe(self, node: Host) -> str:
        return node.attempt(f"timeout 10 patronictl -c {CONFIGURATION} list").stdout
