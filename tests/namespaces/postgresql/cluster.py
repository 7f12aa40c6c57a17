"""A running cluster under load: its start, its health, and the report after a failure."""

import os
import shutil
import time
from collections.abc import Iterator, Sequence
from contextlib import contextmanager, suppress
from pathlib import Path

import psycopg2
from clients import SCHEMA, Acknowledgement, Workload, query
from hosts import Failure, Host
from machine import LabError, wait_until
from manager import DEADLINE, Manager, NodeReport
from output import HISTORY
from verdict import LostRows, check_single_writer, find_lost_rows

LOGS = Path(os.environ["POSTGRESQL_LOGS"])
LOG_TAIL_LINES = 40
SYNCHRONOUS_REPLICAS = (
    "SELECT 1 FROM pg_stat_replication WHERE state = 'streaming' AND sync_state IN ('sync', 'quorum')"
)


class Cluster:
    def __init__(self, manager: Manager, workload: Workload) -> None:
        self.manager = manager
        self.site = manager.site
        self.workload = workload

    def observe(self) -> dict[Host, NodeReport]:
        return {node: self.manager.observe(node) for node in self.site.data_nodes}

    def find_healthy_primary(self, reports: dict[Host, NodeReport]) -> Host | None:
        """Returns the primary if writes work and all nodes have rejoined, as both the manager and the server report."""
        name = self.workload.find_serving_node(since=time.monotonic() - 0.5)
        if not name or not all(node.is_up for node in self.site.nodes):
            return None
        for node, report in reports.items():
            expected = "primary" if node.name == name else "streaming"
            if report.state != expected or not report.is_in_sync or report.offline_nodes:
                return None
        with suppress(psycopg2.Error):
            if len(query(self.site, self.site[name], SYNCHRONOUS_REPLICAS)) == len(reports) - 1:
                return self.site[name]
        return None

    def wait_until_healthy(self) -> Host:
        """Returns the primary."""
        deadline = time.monotonic() + DEADLINE
        while not (primary := self.find_healthy_primary(reports := self.observe())):
            if time.monotonic() > deadline:
                raise self.explain_timeout(reports)
            time.sleep(0.1)
        return primary

    def explain_timeout(self, reports: dict[Host, NodeReport]) -> Failure:
        writer = self.workload.find_serving_node(since=time.monotonic() - 2)
        lines = [f"{writer or 'no node'} is acknowledging the writes of the service clients"]
        lines += [f"{node.name}: {report}" for node, report in reports.items()]
        lines += [f"{node.name} is off" for node in self.site.nodes if not node.is_up]
        return Failure(f"the cluster has not recovered within {DEADLINE} s:\n  " + "\n  ".join(lines))

    def wait_for_writes(self) -> Host:
        """Waits until the service clients' new writes are acknowledged, and returns the node that does so."""
        now, names = time.monotonic(), []

        def is_served() -> bool:
            names.append(self.workload.find_serving_node(now))
            return names[-1] is not None

        if not wait_until(is_served, DEADLINE, 0.05):
            raise Failure(f"no write was acknowledged for {DEADLINE} s")
        return self.site[str(names[-1])]

    def check_safety(self, primary: Host) -> None:
        """Raises `Failure` if a safety rule is violated, and `psycopg2.Error` if the primary cannot be read."""
        acknowledgements = self.workload.list_acknowledgements()
        if lost := find_lost_rows(self.site, primary, acknowledgements):
            raise LostRows(primary, lost)
        check_single_writer(acknowledgements)

    def find_rows_never_replayed(self, node: Host) -> Sequence[Acknowledgement]:
        """Returns the acknowledged rows that a node lacks after time for replay. The clients must have stopped."""
        acknowledgements, deadline = self.workload.list_acknowledgements(), time.monotonic() + 30
        while (lost := find_lost_rows(self.site, node, acknowledgements)) and time.monotonic() < deadline:
            time.sleep(1)
        return lost


def save_evidence(manager: Manager, directory: Path) -> list[Path]:
    """Writes the status and the logs of every node, and the faults, into files. Returns these files."""
    texts = {}
    for node in manager.site.nodes:
        texts[f"{node.name}-status"] = manager.describe(node)
        for log in manager.site.find_logs(node):
            texts[f"{node.name}-{log.name}"] = log.read_text(errors="replace")
    texts["faults"] = "".join(f"{line}\n" for line in HISTORY)
    shutil.rmtree(directory, ignore_errors=True)
    directory.mkdir(parents=True)
    for name, text in texts.items():
        (directory / name).write_text(text)
    return [directory / name for name in texts]


def print_evidence(files: Sequence[Path]) -> None:
    for file in files:
        lines = file.read_text().splitlines()
        is_log = file.suffix in (".log", ".out")
        print(f"\n===== {file}", *(lines[-LOG_TAIL_LINES:] if is_log else lines), sep="\n")
    print()


@contextmanager
def run_cluster(manager: Manager, name: str, has_direct_clients: bool) -> Iterator[Cluster]:
    """Starts a cluster and its clients, and removes both afterwards. `name` is the directory for its logs."""
    site, workload = manager.site, None
    try:
        manager.set_up()
        if not (primary := manager.find_primary()):
            raise Failure("there is no primary after the setup")
        query(site, primary, SCHEMA)
        workload = Workload(site, manager.service, site.data_nodes if has_direct_clients else ())
        cluster = Cluster(manager, workload)
        cluster.wait_until_healthy()
        yield cluster
        if os.environ.get("KEEP_LOGS"):
            save_evidence(manager, LOGS / name)
    except (Failure, LabError, psycopg2.Error):
        print_evidence(save_evidence(manager, LOGS / name))
        raise
    finally:
        if workload:
            workload.stop()
        site.remove()
