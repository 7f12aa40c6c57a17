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


def print_evidence(manager: Manager, name: str) -> None:
    """Prints the faults, the status and the end of every log, and keeps the complete logs."""
    directory = LOGS / name
    shutil.rmtree(directory, ignore_errors=True)
    directory.mkdir(parents=True)
    history = "".join(f"{line}\n" for line in HISTORY)
    (directory / "faults").write_text(history)
    for node in manager.site.nodes:
        description = manager.describe(node)
        (directory / f"{node.name}-status").write_text(description)
        print(f"\n===== {node.name}: status and timeline\n{description}")
        for log in manager.site.find_logs(node):
            text = log.read_text(errors="replace")
            (directory / f"{node.name}-{log.name}").write_text(text)
            print(f"\n===== {node.name}: {log.name}", *text.splitlines()[-LOG_TAIL_LINES:], sep="\n")
    print(f"\n===== the faults\n{history}\nThe complete logs are in {directory}.")


@contextmanager
def run_cluster(manager: Manager, name: str, has_direct_clients: bool) -> Iterator[Cluster]:
    """Starts a cluster and its clients, and removes both afterwards. `name` is the directory for the logs of a failure."""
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
    except (Failure, LabError, psycopg2.Error):
        print_evidence(manager, name)
        raise
    finally:
        if workload:
            workload.stop()
        site.remove()
