"""Measures how long a client waits when the web server on the owner fails, under Hearth and under keepalived.

Every run has a new pair of hosts with systemd. `hearth setup` configures Hearth's pair. No time is judged here.
"""

import argparse
import asyncio
import ctypes
import math
import os
import random
import re
import shutil
import signal
import socket
import statistics
import sys
import threading
import time
from collections.abc import Callable
from concurrent.futures import ThreadPoolExecutor
from contextlib import ExitStack, suppress
from dataclasses import dataclass
from itertools import pairwise
from pathlib import Path

from machine import (
    LAB,
    PROGRAMS,
    REPOSITORY,
    SYSTEM_PATH,
    LabError,
    Machine,
    add_bridges,
    mount_lab,
    remove_bridges,
    require,
    run,
    wait_until,
)

VIRTUAL_IP = "10.77.0.50"
# The last byte of each host's addresses. The client is also the router.
HOSTS = {"client": 1, "web1": 10, "web2": 11}
HEARTH_LAYER = LAB / "hearth"
# While this file contains the path of the page, the server responds with an error, also after a restart.
ERROR_MARKER = "/srv/errors"
HAPROXY_SOCKET = "/run/haproxy-admin.sock"
# All times are in seconds.
REQUEST_INTERVAL = 0.02
REQUEST_TIMEOUT = 1.0
# A run ends when the client has been served for this long, which includes a late reaction to a server that has recovered.
STEADY_DURATION = 6.0
DEADLINE = 180

NGINX_SITE = f"""server {{
    listen 80 default_server;
    root /var/www/html;
    if (-f {ERROR_MARKER}) {{ return 503; }}
}}
"""
APACHE_SITE = f"""ServerName localhost
DocumentRoot /var/www/html
<If "-f '{ERROR_MARKER}'">
    Redirect 503
</If>
"""
HAPROXY_CONFIGURATION = f"""global
    stats socket {HAPROXY_SOCKET} level admin
    user haproxy
defaults
    mode http
    timeout client 50s
frontend web
    bind :80
    http-request return status 503 if {{ path -f {ERROR_MARKER} }}
    http-request return content-type text/html file /var/www/html/index.html
"""
KEEPALIVED_CONFIGURATION = """vrrp_script page {{
    script "/usr/bin/curl -fsS -m 2 http://127.0.0.1/"
    user root
    interval 2
    fall 2
    rise 2
}}
vrrp_instance web {{
    state BACKUP
    interface eth0
    virtual_router_id 50
    priority {priority}
    virtual_ipaddress {{
        {address}/24
    }}
    track_script {{
        page
    }}
}}
"""


@dataclass(frozen=True)
class Server:
    name: str
    # The name of both the program and the unit.
    unit: str
    configuration_path: str
    configuration: str


SERVERS = {
    "nginx": Server("nginx", "nginx", "/etc/nginx/sites-enabled/default", NGINX_SITE),
    "haproxy": Server("HAProxy", "haproxy", "/etc/haproxy/haproxy.cfg", HAPROXY_CONFIGURATION),
    "apache": Server("Apache", "apache2", "/etc/apache2/sites-enabled/000-default.conf", APACHE_SITE),
}


def is_installed(program: str) -> bool:
    if not (found := shutil.which(program, path=SYSTEM_PATH)):
        print(f"{program} is not installed, so its figures are missing", file=sys.stderr)
    return bool(found)


def expect(what: str, condition: Callable[[], bool]) -> None:
    if not wait_until(condition, DEADLINE):
        raise LabError(f"this did not happen within {DEADLINE} s: {what}")


class Node(Machine):
    """A host with a web server, which runs under the unit of its Debian package."""

    def __init__(self, name: str, bridges: list[str], server: Server) -> None:
        addresses = {f"eth{index}": f"10.{77 + index}.0.{HOSTS[name]}/24" for index in range(2)}
        super().__init__(name, HOSTS[name], addresses, bridges, [HEARTH_LAYER])
        self.server = server
        self.disk.write("/etc/hosts", "127.0.0.1 localhost\n" + "".join(f"10.77.0.{n} {h}\n" for h, n in HOSTS.items()))
        self.disk.write("/var/www/html/index.html", f"Hello from {name}\n")
        self.disk.write(server.configuration_path, server.configuration)
        if server.unit == "haproxy":
            self.disk.write(ERROR_MARKER, "")
        for unit in (server.unit, "keepalived"):
            if (path := Path(f"/lib/systemd/system/{unit}.service")).exists():
                self.disk.write(f"/opt/rig/system/{path.name}", path.read_text())
        # Without the package's init script, Hearth would prefer an installed OCF agent to the unit.
        if (script := Path("/etc/init.d", server.unit)).exists():
            self.disk.write(str(script), script.read_text(), 0o755)

        self.disk.replace("/usr/bin/hearth").symlink_to("/opt/rig/programs/hearth")
        self.disk.replace("/usr/sbin/hearthd").symlink_to("/opt/rig/programs/hearthd")
        self.disk.replace("/opt/rig/system-generators/hearth-generator").symlink_to("/usr/bin/hearth")
        self.disk.write("/opt/rig/system/hearthd.service", (REPOSITORY / "etc/hearthd.service").read_text())

    def start_server(self) -> None:
        # The unit of HAProxy mounts /dev/log, and the hosts have no syslog daemon.
        require(self.shell(f"ip route add default via 10.77.0.1; : >/dev/log; systemctl start {self.server.unit}"))

    def signal_server(self, number: signal.Signals) -> None:
        """Sends a signal to all processes of the server's unit on this host."""
        pids = (self.cgroup / f"system.slice/{self.server.unit}.service/cgroup.procs").read_text().split()
        if not pids:
            raise LabError(f"{self.server.unit} is not running on {self.name}")
        for pid in pids:
            with suppress(ProcessLookupError):
                os.kill(int(pid), number)

    def fail_requests(self) -> None:
        self.disk.write(ERROR_MARKER, "/\n")
        if self.server.unit == "haproxy":
            # HAProxy reads the file only when it starts.
            with socket.socket(socket.AF_UNIX) as admin:
                admin.settimeout(DEADLINE)
                admin.connect(f"/proc/{self.init}/root{HAPROXY_SOCKET}")
                admin.sendall(f"add acl {ERROR_MARKER} /\n".encode())
                admin.recv(100)

    def wait_for_phase(self, phase: float) -> None:
        """Returns when this fraction of the check interval has passed since a check.

        The checks of both products connect over loopback, which shows both their times and their interval.
        """
        checks: list[float] = []
        deadline = time.monotonic() + DEADLINE
        with self.open_socket(socket.AF_PACKET, socket.SOCK_DGRAM) as capture:
            capture.bind(("lo", 0x0800))
            while len(checks) < 3:
                capture.settimeout(max(deadline - time.monotonic(), 0.001))
                try:
                    packet, now = capture.recv(100), time.monotonic()
                except TimeoutError as error:
                    raise LabError(f"nothing checks the web server on {self.name}") from error
                tcp = packet[(packet[0] & 15) * 4 :]
                is_connect = packet[9] == socket.IPPROTO_TCP and tcp[2:4] == (80).to_bytes(2) and tcp[13] & 0x12 == 0x02
                if is_connect and (not checks or now - checks[-1] > 0.1):
                    checks.append(now)
        time.sleep(max(checks[-1] + phase * (checks[-1] - checks[-2]) - time.monotonic(), 0))


FAULTS: dict[str, Callable[[Node], None]] = {
    "crashes": lambda node: node.signal_server(signal.SIGKILL),
    "returns errors": Node.fail_requests,
    "hangs": lambda node: node.signal_server(signal.SIGSTOP),
}


def start_hearth(nodes: list[Node]) -> None:
    # A stand-in for ssh, whose last two arguments are the host and the command.
    cases = "".join(f'{node.name}) exec {" ".join(node.login_command())} sh -c "$2" ;;\n' for node in nodes)
    ssh = nodes[0].directory / "ssh"
    # Another thread may fork while this one writes, and its open file would make the script impossible to execute.
    script = f"#!/bin/sh\nshift $(($# - 2))\ncase $1 in\n{cases}esac\nexit 255\n"
    require(run("install", "/dev/stdin", ssh, stdin=script))

    options = ["--address", VIRTUAL_IP, "--service", nodes[0].server.unit, "--yes"]
    result = run("env", f"HEARTH_SSH={ssh}", PROGRAMS / "hearth", "setup", *(node.name for node in nodes), *options)
    nodes[0].disk.write("/var/log/setup.out", result.stdout + result.stderr)
    if result.returncode:
        raise LabError(f"hearth setup has failed:\n{result.stdout}{result.stderr}")


def start_keepalived(nodes: list[Node]) -> None:
    for node, priority in zip(nodes, (150, 100)):
        text = KEEPALIVED_CONFIGURATION.format(priority=priority, address=VIRTUAL_IP)
        node.disk.write("/etc/keepalived/keepalived.conf", text)
        require(node.shell("systemctl start keepalived"))


PRODUCTS = {"Hearth": start_hearth, "keepalived": start_keepalived}


class Client(threading.Thread):
    """Requests the page at a fixed rate. The requests overlap, so that a hanging one does not delay the next."""

    def __init__(self, host: Machine) -> None:
        super().__init__(daemon=True)
        self.host = host
        # The time of each successful response, and the node that sent it.
        self.responses: list[tuple[float, str]] = []
        self.is_finished = False

    def run(self) -> None:
        with open(f"/proc/{self.host.init}/ns/net") as namespace:
            if ctypes.CDLL(None).setns(namespace.fileno(), 0):
                raise LabError("cannot enter the network of the client")
        asyncio.run(self.send_requests())

    async def send_requests(self) -> None:
        async with asyncio.TaskGroup() as requests:
            while not self.is_finished:
                requests.create_task(self.fetch())
                await asyncio.sleep(REQUEST_INTERVAL)

    async def fetch(self) -> None:
        loop, response = asyncio.get_running_loop(), b""
        with suppress(OSError), socket.socket() as connection:
            connection.setblocking(False)
            async with asyncio.timeout(REQUEST_TIMEOUT):
                await loop.sock_connect(connection, (VIRTUAL_IP, 80))
                await loop.sock_sendall(connection, b"GET / HTTP/1.0\r\n\r\n")
                while data := await loop.sock_recv(connection, 4096):
                    response += data
        if page := re.search(rb"Hello from (\w+)", response):
            self.responses.append((time.monotonic(), page[1].decode()))

    def finish(self) -> None:
        self.is_finished = True
        self.join()

    def longest_wait(self, since: float) -> float:
        """Returns the longest time without a response that has ended after `since`, or is still going on."""
        times = [-math.inf, *(at for at, _ in self.responses[:]), time.monotonic()]
        return max(new - old for old, new in pairwise(times) if new > since)

    def is_served_for(self, duration: float) -> bool:
        return self.longest_wait(time.monotonic() - duration) < REQUEST_TIMEOUT


@dataclass(frozen=True)
class Trial:
    server: Server
    fault: str
    product: str
    # The time of the fault, as a fraction of the check interval.
    phase: float

    def __str__(self) -> str:
        return f"{self.server.name} {self.fault}, {self.product}, phase {self.phase:.3f}"

    def measure(self, logs: Path) -> float:
        """Returns the client's longest wait, which is infinite if the service does not return."""
        with ExitStack() as cleanup:
            bridges = add_bridges(2)
            cleanup.callback(remove_bridges, bridges)
            router = Machine("client", HOSTS["client"], {"eth0": "10.77.0.1/24"}, bridges)
            nodes = {name: Node(name, bridges, self.server) for name in ("web1", "web2")}
            for host in (router, *nodes.values()):
                cleanup.callback(host.remove, logs / re.sub(r"[ ,]+", "-", str(self)))
                host.power_on()
            for node in nodes.values():
                node.start_server()
            PRODUCTS[self.product](list(nodes.values()))

            client = Client(router)
            client.start()
            cleanup.callback(client.finish)
            expect("the client is served", lambda: client.is_served_for(1))
            owner = nodes[client.responses[-1][1]]
            owner.wait_for_phase(self.phase)
            if client.responses[-1][1] != owner.name or not client.is_served_for(1):
                raise LabError(f"{owner.name} has stopped serving before the fault")

            fault_at = time.monotonic()
            FAULTS[self.fault](owner)
            time.sleep(STEADY_DURATION)
            if not wait_until(lambda: client.is_served_for(STEADY_DURATION), DEADLINE, period=0.5):
                return math.inf
            if self.fault == "returns errors" and client.responses[-1][1] == owner.name:
                raise LabError("the fault has had no effect")
            return client.longest_wait(fault_at)


def stratified_phases(count: int) -> list[float]:
    """Returns one random phase from each of `count` equal parts of the interval."""
    return [(part + random.random()) / count for part in range(count)]


def print_table(waits: dict[Trial, float | None]) -> None:
    print("\n| server | fault | Hearth | keepalived | ratio |\n| --- | --- | --- | --- | --- |")
    for server, fault in dict.fromkeys((trial.server, trial.fault) for trial in waits):
        medians = []
        for product in PRODUCTS:
            cell = [wait for it, wait in waits.items() if (it.server, it.fault, it.product) == (server, fault, product)]
            # The median of the remaining phases would be biased.
            medians.append(statistics.median(cell) if cell and None not in cell else math.nan)
        texts = [f"{1000 * medians[0]:.0f}", f"{1000 * medians[1]:.0f}", f"{medians[0] / medians[1]:.2f}"]
        cells = " | ".join({"nan": "-", "inf": "unbounded"}.get(text, text) for text in texts)
        print(f"| {server.name} | {fault} | {cells} |")


def positive_number(variable: str, default: int) -> int:
    text = os.environ.get(variable) or str(default)
    if not text.isdecimal() or int(text) == 0:
        sys.exit(f"error: {variable} must be a positive number")
    return int(text)


def main() -> int:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("programs", type=Path, help="the directory with hearth and hearthd")
    parser.add_argument("logs", type=Path, help="the directory for the logs of the hosts")
    parser.add_argument("server", nargs="?", choices=SERVERS)
    options = parser.parse_args()
    runs, at_once = positive_number("HEARTH_RUNS", 5), positive_number("HEARTH_AT_ONCE", 6)
    servers = [it for name, it in SERVERS.items() if options.server in (None, name) and is_installed(it.unit)]
    products = list(PRODUCTS) if is_installed("keepalived") else ["Hearth"]

    mount_lab()
    # Hearth is copied, so that a build does not replace it during the run.
    for name in ("hearth", "hearthd"):
        shutil.copy(options.programs / name, PROGRAMS)
    shutil.copytree(REPOSITORY / "resources/heartbeat", HEARTH_LAYER / "usr/lib/hearth/resource.d")

    def measure(trial: Trial) -> float | None:
        try:
            wait = trial.measure(options.logs)
        except (LabError, OSError) as error:
            print(f"{trial}: NOT MEASURED: {error}; see {options.logs}", file=sys.stderr)
            return None
        print(f"{trial}: {1000 * wait:.0f} ms", file=sys.stderr)
        return wait

    # Both products get the same phases, and run at the same time.
    trials = [
        Trial(server, fault, product, phase)
        for server in servers
        for fault in FAULTS
        for phase in stratified_phases(runs)
        for product in products
    ]
    with ThreadPoolExecutor(at_once) as pool:
        waits = dict(zip(trials, pool.map(measure, trials)))
    print_table(waits)
    print(f"\nMedians of the client's longest wait in milliseconds; runs for each figure: {runs}.")
    return int(None in waits.values())


if __name__ == "__main__":
    sys.exit(main())
