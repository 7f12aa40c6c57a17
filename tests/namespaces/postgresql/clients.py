"""Clients that insert unique rows and record every acknowledgement. They never ask the cluster manager."""

import os
import socket
import threading
import time
from collections.abc import Sequence
from contextlib import closing, suppress
from functools import partial
from itertools import pairwise
from typing import Any, NamedTuple

import psycopg2
from hosts import Host, Site

# libpq accepts no connect_timeout below 2 s. The TCP settings detect a dead server, also while a commit is waiting.
CONNECTION = (
    "dbname=postgres sslmode=disable gssencmode=disable connect_timeout=2 "
    "tcp_user_timeout=1000 keepalives_idle=1 keepalives_interval=1 keepalives_count=1"
)
# Seconds between two writes of a client, and between two attempts of a direct client whose node is not the primary.
WRITE_PERIOD = 0.03
DIRECT_RETRY_PERIOD = 0.2
# Seconds after which an impatient client abandons a write and sends the next one.
WRITE_TIMEOUT = 2
# A replica returns no row instead of an error, which would flood its log.
SCHEMA = """
CREATE ROLE writer LOGIN;
ALTER ROLE writer SET client_min_messages = error;
CREATE TABLE writes (client int, number int, PRIMARY KEY (client, number));
CREATE FUNCTION write_row(int, int) RETURNS TABLE (node text, wal_file text) SECURITY DEFINER LANGUAGE plpgsql AS $$
BEGIN
    IF NOT pg_is_in_recovery() THEN
        INSERT INTO writes VALUES ($1, $2);
        RETURN QUERY SELECT pg_read_file('/etc/hostname'), pg_walfile_name(pg_current_wal_insert_lsn());
    END IF;
END $$;
"""


class Acknowledgement(NamedTuple):
    """A committed row. The times are those of `time.monotonic`, and `timeline` is PostgreSQL's."""

    client: int
    number: int
    sent_at: float
    acknowledged_at: float
    node: str
    timeline: int


def connect(site: Site, parameters: str) -> Any:
    connection: Any = site.client.call_in_network(partial(psycopg2.connect, f"{CONNECTION} {parameters}"))
    connection.autocommit = True
    return connection


def query(site: Site, node: Host, statement: str) -> list[tuple[Any, ...]]:
    """Runs a statement as the superuser. Raises `psycopg2.Error`."""
    parameters = f"host={node.address} user=postgres tcp_user_timeout=5000 keepalives_count=5"
    with closing(connect(site, f"{parameters} options='-c statement_timeout=60s'")) as connection:
        cursor = connection.cursor()
        cursor.execute(statement)
        return list(cursor.fetchall()) if cursor.description else []


class Client(threading.Thread):
    """A connection that writes one row after the other, and never repeats a row."""

    def __init__(self, site: Site, number: int, target: str, is_direct: bool, is_patient: bool) -> None:
        super().__init__(daemon=True)
        self.site = site
        self.number = number
        self.target = target
        self.is_direct = is_direct
        self.is_patient = is_patient
        self.rows_sent = 0
        self.acknowledgements: list[Acknowledgement] = []
        self.is_finished = threading.Event()
        # The socket and the send time of the write that is in progress.
        self.pending: tuple[socket.socket, float] | None = None

    def run(self) -> None:
        retry_period = DIRECT_RETRY_PERIOD if self.is_direct else WRITE_PERIOD
        while not self.is_finished.wait(retry_period):
            with (
                suppress(psycopg2.Error),
                closing(connect(self.site, f"user=writer {self.target}")) as connection,
                socket.socket(fileno=os.dup(connection.fileno())) as duplicate,
            ):
                while not self.is_finished.wait(WRITE_PERIOD if self.write(connection, duplicate) else retry_period):
                    pass

    def write(self, connection: Any, duplicate: socket.socket) -> bool:
        """Returns true if the server has acknowledged a new row, and false if it is a replica."""
        self.rows_sent += 1
        cursor, sent_at = connection.cursor(), time.monotonic()
        self.pending = (duplicate, sent_at)
        try:
            cursor.execute("SELECT * FROM write_row(%s, %s)", (self.number, self.rows_sent))
        finally:
            self.pending = None
        now = time.monotonic()
        if row := cursor.fetchone():
            node, timeline = row[0].strip(), int(row[1][:8], 16)
            self.acknowledgements.append(Acknowledgement(self.number, self.rows_sent, sent_at, now, node, timeline))
        return row is not None

    def abandon_write(self, sent_before: float) -> None:
        """Closes the connection of an old write. A cancel request would make PostgreSQL report success instead."""
        if (pending := self.pending) and pending[1] < sent_before:
            with suppress(OSError):
                pending[0].shutdown(socket.SHUT_RDWR)


class Workload:
    """All clients. Service clients connect to `service`, and each of `direct_nodes` gets two clients of its own."""

    def __init__(self, site: Site, service: str, direct_nodes: Sequence[Host]) -> None:
        service += " target_session_attrs=read-write"
        self.service_clients = [Client(site, number, service, False, True) for number in range(2)]
        self.clients = self.service_clients[:]
        # The patient client receives a late acknowledgement, and the other one keeps sending new writes.
        for node in direct_nodes:
            for is_patient in (True, False):
                self.clients.append(Client(site, len(self.clients), f"host={node.address}", True, is_patient))
        self.is_finished = threading.Event()
        for thread in (*self.clients, threading.Thread(target=self.enforce_timeouts, daemon=True)):
            thread.start()

    def enforce_timeouts(self) -> None:
        while not self.is_finished.wait(0.2):
            for client in self.clients:
                if not client.is_patient:
                    client.abandon_write(time.monotonic() - WRITE_TIMEOUT)

    def stop(self) -> None:
        self.is_finished.set()
        for client in self.clients:
            client.is_finished.set()
        for client in self.clients:
            while client.is_alive():
                client.join(0.2)
                client.abandon_write(time.monotonic())

    def list_acknowledgements(self) -> list[Acknowledgement]:
        return [entry for client in self.clients for entry in client.acknowledgements[:]]

    def find_serving_node(self, since: float) -> str | None:
        """Returns the node that acknowledged all service clients' latest writes, if they were sent after `since`."""
        latest = [entry for client in self.service_clients for entry in client.acknowledgements[-1:]]
        nodes = [entry.node for entry in latest if entry.sent_at > since]
        return nodes[0] if len(nodes) == len(self.service_clients) and len(set(nodes)) == 1 else None

    def measure_longest_wait(self, since: float) -> float:
        """Returns the most seconds between two acknowledgements of a service client, the second one after `since`."""
        longest = 0.0
        for client in self.service_clients:
            for later, earlier in pairwise(reversed(client.acknowledgements)):
                if later.acknowledged_at < since:
                    break
                longest = max(longest, later.acknowledged_at - earlier.acknowledged_at)
        return longest
