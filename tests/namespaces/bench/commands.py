"""Times the commands, their JSON, the web page and the metrics on clusters of several sizes. No time is judged here.

In `haresources`, each resource is a virtual IP in a group of its own. In crm syntax, the virtual IPs form pairs with a colocation
and an order.
"""

import argparse
import os
import shutil
import statistics
import sys
import time
from concurrent.futures import ThreadPoolExecutor
from contextlib import ExitStack
from dataclasses import dataclass
from pathlib import Path

from machine import (
    PROGRAMS,
    LabError,
    Machine,
    add_bridges,
    mount_lab,
    remove_bridges,
    require,
    wait_until,
)

DEADLINE_SECONDS = 90
SHAPES = [
    f"{nodes}x{resources}{syntax}" for syntax in ("", "crm") for nodes in (2, 16) for resources in (1, 100, 1200)
]
# An entry without an action of its own shows the cost of entering the host, which every other figure includes.
QUERIES = [
    "true",
    *(f"hearth {name}{json}" for name in ("status", "list", "why r0", "timeline", "history") for json in ("", " -j")),
    "hearth check",
    "hearth check -j",
    "hearth owns r0",
    "hearth apply --dry-run",
    "hearth drill --dry-run",
    "hearth report -",
    *(f"curl -fsS 127.0.0.1:6694{path}" for path in ("/", "/status.json", "/metrics")),
]
CRM_QUERIES = ["hearth configure show", "hearth simulate -c /etc/ha.d/resources.crm"]
# The second command of each pair undoes the first.
CHANGES = [
    ("hearth move r0", "hearth clear r0"),
    ("hearth resource stop r0", "hearth resource start r0"),
    ("hearth maintenance on", "hearth maintenance off"),
    ("hearth node drain n1", "hearth node online n1"),
    ("echo 'warntime 1500ms' >>/etc/ha.d/ha.cf; hearth apply -y", "hearth rollback -y"),
]


@dataclass(frozen=True)
class Shape:
    nodes: int
    resources: int
    is_crm: bool

    @staticmethod
    def parse(text: str) -> "Shape":
        nodes, resources = text.removesuffix("crm").split("x")
        return Shape(int(nodes), int(resources), text.endswith("crm"))

    def __str__(self) -> str:
        return f"{self.nodes}x{self.resources}{'crm' if self.is_crm else ''}"

    def files(self) -> dict[str, str]:
        ips = [f"10.77.{1 + index // 250}.{1 + index % 250}" for index in range(self.resources)]
        files = {
            "ha.cf": f"node {' '.join(f'n{1 + index}' for index in range(self.nodes))}\nbcast eth0\ninitdead 120s\n",
            "authkeys": "auth 1\n1 sha256 a-key-for-this-benchmark-only\n",
        }
        if not self.is_crm:
            lines = [f"n{1 + index % self.nodes} name::r{index} {ip}/16/eth0\n" for index, ip in enumerate(ips)]
            return files | {"haresources": "".join(lines)}

        lines = [f"primitive r{index} IPaddr2 params ip={ip} cidr_netmask=16\n" for index, ip in enumerate(ips)]
        for index in range(1, self.resources, 2):
            lines.append(f"colocation c{index} inf: r{index} r{index - 1}\norder o{index} r{index - 1} r{index}\n")
        lines.append("property stonith-enabled=false\nrsc_defaults resource-stickiness=100\n")
        return files | {"resources.crm": "".join(lines)}


def start_node(machine: Machine, shape: Shape) -> None:
    machine.disk.replace("/usr/bin/hearth").symlink_to("/opt/rig/programs/hearth")
    for name, text in shape.files().items():
        machine.disk.write(f"/etc/ha.d/{name}", text, 0o600)
    machine.power_on()
    require(machine.shell("setsid /opt/rig/programs/hearthd >/var/log/hearthd.out 2>&1 </dev/null &"))


def wait_until_settled(machine: Machine) -> None:
    if not wait_until(lambda: machine.shell("hearth status --exit-code").returncode == 0, DEADLINE_SECONDS, 0.5):
        raise LabError(f"the cluster is not healthy: {machine.shell('hearth status').stdout[:500]}")


def time_command(machine: Machine, command: str) -> float:
    """Returns the duration in milliseconds. The exit code 1 is a negative answer, and no failure."""
    started_at = time.monotonic()
    result = machine.shell(f"{command} >/dev/null")
    if result.returncode not in (0, 1):
        raise LabError(f"{command}: {result.stderr.strip()}")
    return 1000 * (time.monotonic() - started_at)


def measure(shape: Shape, runs: int, logs: Path, times: dict[str, list[float]]) -> None:
    """Adds the durations of each command to `times`."""
    with ExitStack() as cleanup:
        bridges = add_bridges(1)
        cleanup.callback(remove_bridges, bridges)
        machines = []
        for number in range(1, shape.nodes + 1):
            machines.append(Machine(f"n{number}", number, {"eth0": f"10.77.0.{number}/16"}, bridges))
            cleanup.callback(machines[-1].remove, logs / str(shape))
        with ThreadPoolExecutor(2) as pool:
            list(pool.map(lambda machine: start_node(machine, shape), machines))

        first = machines[0]
        wait_until_settled(first)
        require(first.shell("setsid hearth web >/var/log/web.out 2>&1 </dev/null &"))
        wait_until(lambda: first.shell("curl -fsS 127.0.0.1:6694/health").returncode == 0, DEADLINE_SECONDS)

        queries = [(query,) for query in QUERIES + (CRM_QUERIES if shape.is_crm else [])]
        for commands in queries + CHANGES:
            for _ in range(runs):
                for command in commands:
                    name, duration = command.split("; ")[-1], time_command(first, command)
                    print(f"{shape}: {name}: {duration:.0f} ms", file=sys.stderr)
                    times.setdefault(name, []).append(duration)
                if len(commands) > 1:
                    wait_until_settled(first)


def print_table(results: dict[Shape, dict[str, list[float]]]) -> None:
    print(f"| command | {' | '.join(map(str, results))} |\n|{' --- |' * (1 + len(results))}")
    for command in dict.fromkeys(command for times in results.values() for command in times):
        cells = [f"{statistics.median(times[command]):.0f}" if command in times else "" for times in results.values()]
        print(f"| `{command}` | {' | '.join(cells)} |")
    print("\nMedians in milliseconds. A column is named NODESxRESOURCES.")


def main() -> int:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("programs", type=Path, help="the directory with hearth and hearthd")
    parser.add_argument("logs", type=Path, help="the directory for the logs of the hosts")
    parser.add_argument("shapes", nargs="*", type=Shape.parse, metavar="NODESxRESOURCES[crm]")
    options = parser.parse_args()

    mount_lab()
    for name in ("hearth", "hearthd"):
        shutil.copy(options.programs / name, PROGRAMS)

    results: dict[Shape, dict[str, list[float]]] = {}
    has_failed = False
    for shape in options.shapes or map(Shape.parse, SHAPES):
        try:
            measure(shape, int(os.environ.get("HEARTH_RUNS", "3")), options.logs, results.setdefault(shape, {}))
        except LabError as error:
            print(f"{shape}: NOT MEASURED: {error}; see {options.logs}", file=sys.stderr)
            has_failed = True
    print_table(results)
    return int(has_failed)


if __name__ == "__main__":
    sys.exit(main())
