"""The scene of replicated PostgreSQL: two database hosts and a witness, under a client that writes rows."""

import itertools
import threading
from pathlib import Path

from machine import LabError
from network import VIRTUAL_IP, Host, Network, expect
from pages import Wrong

DATABASE_HOSTS = ("web1", "web2")
ALL_HOSTS = (*DATABASE_HOSTS, "web3")
OPTIONS = f"--address {VIRTUAL_IP} --name db --postgresql --alert ops@example.org"
SETUP = f"hearth setup web1 web2 --witness web3 {OPTIONS}"
PSQL = "psql -XqAt -v ON_ERROR_STOP=1"
LOCAL_PSQL = f"runuser -u postgres -- env -C / {PSQL}"
CLIENT_PSQL = f"PGPASSWORD=secret PGCONNECT_TIMEOUT=2 timeout 10 {PSQL} -h {VIRTUAL_IP} -U shop shop"
OLD_ROWS = 1000
# Prints everything that a refused setup must leave alone, including the process id of the server.
FINGERPRINT = """find /etc/ha.d /etc/postgresql -type f -exec md5sum {} + | sort
ls /var/lib/postgresql/*
head -qn 1 /var/lib/postgresql/*/main/postmaster.pid || true
systemctl is-enabled hearthd postgresql || true
systemctl is-active hearthd postgresql || true"""


class Writer(threading.Thread):
    """Inserts numbered rows through the virtual IP, and remembers which were acknowledged. It never asks Hearth."""

    def __init__(self, host: Host) -> None:
        super().__init__(daemon=True)
        self.host = host
        self.acknowledged: list[int] = []
        self.is_finished = threading.Event()

    def run(self) -> None:
        for number in itertools.count(OLD_ROWS + 1):
            if self.is_finished.wait(0.2):
                return
            result = self.host.shell(f"{CLIENT_PSQL} -c 'INSERT INTO orders VALUES ({number})'")
            # A success with a warning is an unknown result.
            if result.returncode == 0 and not result.stderr:
                self.acknowledged.append(number)

    def finish(self) -> None:
        self.is_finished.set()
        self.join()


def install_postgresql(network: Network, name: str) -> None:
    """Gives a host what Debian's package does: the units, and an empty server that starts at boot."""
    if not Path("/usr/bin/pg_createcluster").exists():
        raise LabError("this scene needs the package postgresql on this machine")
    disk = network[name].disk
    for path in ("system/postgresql.service", "system/postgresql@.service", "system-generators/postgresql-generator"):
        source = Path("/lib/systemd", path)
        disk.write(f"/opt/rig/{path}", source.read_text(), source.stat().st_mode)
    network.type(
        name,
        "rm -rf /etc/postgresql/* /var/lib/postgresql/*\n"
        "pg_createcluster --locale C.UTF-8 $(ls /usr/lib/postgresql | sort -n | tail -n 1) main -- --no-sync\n"
        "systemctl daemon-reload; systemctl enable --now postgresql",
    )


def prepare_hosts(network: Network) -> None:
    """Installs the software, and fills the database of web1."""
    network.add("web3")
    for path in ("/etc/postgresql", "/var/lib/postgresql", "/usr/lib/postgresql"):
        network["web3"].disk.replace(path)
    for name in ALL_HOSTS:
        network.type(name, "apt install ./hearth_*.deb")
    for name in DATABASE_HOSTS:
        install_postgresql(network, name)
    network.type(
        "web1",
        f"""{LOCAL_PSQL} -c "CREATE USER shop PASSWORD 'secret'" -c 'CREATE DATABASE shop OWNER shop'
{LOCAL_PSQL} shop -c 'SET ROLE shop' -c 'CREATE TABLE orders AS SELECT generate_series(1, {OLD_ROWS}) AS id'
echo 'host shop shop 10.77.0.0/24 scram-sha-256' | tee -a /etc/postgresql/*/main/pg_hba.conf""",
    )


def expect_refusal(network: Network, command: str, reason: str) -> None:
    def read_fingerprints() -> list[str]:
        return [network[name].type(FINGERPRINT).stdout for name in ALL_HOSTS]

    before = read_fingerprints()
    network.type("web1", f"! {command}", f"...{reason}...")
    if (after := read_fingerprints()) != before:
        raise Wrong(f"`{command}` was refused, but has changed the hosts from\n{''.join(before)}to\n{''.join(after)}")


def expect_in_sync(network: Network, primary: str, replica: str) -> None:
    network.type(primary, "hearth status", f"* {primary}: primary, in sync")
    network.type(primary, "hearth status", f"* {replica}: replica, in sync...")
    network.expect_healthy(*ALL_HOSTS)


def expect_rows(network: Network, writer: Writer, what: str, primary: str) -> None:
    """Checks that the client is writing to this primary, and that the primary has every acknowledged row."""
    expect(f"{what}: {primary} has the virtual IP", lambda: network.client.owners() == {primary})
    count = len(writer.acknowledged)
    expect(f"{what}: the client writes again", lambda: len(writer.acknowledged) > count + 1)
    expected = {*range(1, OLD_ROWS + 1), *writer.acknowledged}
    result = network["client"].shell(f"{CLIENT_PSQL} -c 'SELECT id FROM orders'")
    if lost := expected - set(map(int, result.stdout.split())):
        raise Wrong(f"{what}: {len(lost)} acknowledged rows are missing, from row {min(lost)} on. {result.stderr}")
    if network.client.double_owners:
        raise Wrong(f"{what}: {sorted(network.client.double_owners)} had the virtual IP at the same time")
    print(f"    {what}: {primary} has all {len(expected)} rows")


def replace_machine(network: Network, name: str, survivor: str) -> None:
    """Follows the numbered steps of "Rebuild a node"."""
    network.add(name)
    network.type(name, "apt install ./hearth_*.deb")
    install_postgresql(network, name)
    network.type(name, "systemctl stop postgresql; echo manual | tee /etc/postgresql/*/main/start.conf")
    network.type(name, f"ssh {survivor} tar -C /etc -c ha.d postgresql | tar -C /etc -xp")
    network.type(name, "systemctl enable --now hearthd")
    network.type(name, "hearth status", f"...Online: ...{name}...")
    network.type(name, "hearth rebuild")


def play_faults(network: Network, writer: Writer) -> None:
    expect_rows(network, writer, "the setup", "web1")
    network.type("web1", "hearth drill db")
    expect_rows(network, writer, "the drill", "web1")
    expect_in_sync(network, "web1", "web2")
    play_mistakes(network, writer)
    play_end_and_return(network, writer)

    network.type("web1", "hearth move db web2")
    expect_rows(network, writer, "the move", "web2")
    expect_in_sync(network, "web2", "web1")

    network.type("web2", "systemctl reboot")
    expect_rows(network, writer, "web2 reboots", "web1")
    expect_in_sync(network, "web1", "web2")

    network["web1"].power_off()
    expect_rows(network, writer, "web1 loses power", "web2")
    network["web1"].power_on()
    expect_in_sync(network, "web2", "web1")

    network["web2"].power_off()
    expect_rows(network, writer, "web2 is lost for good", "web1")
    replace_machine(network, "web2", "web1")
    expect_in_sync(network, "web1", "web2")
    network["web1"].power_off()
    expect_rows(network, writer, "the failover to the new machine", "web2")


def play_mistakes(network: Network, writer: Writer) -> None:
    """Makes an operator's mistakes on web1, which is the primary, and ends on web1."""
    network.type("web1", "echo 'shared_bufers = 1GB' | tee -a /etc/postgresql/*/main/postgresql.conf")
    network.type("web1", "hearth status", "...prevents a restart...")
    network.type("web1", "hearth node drain web2")
    expect_rows(network, writer, "a typo, and the replica is drained", "web1")
    network.type("web1", "hearth node online web2")
    expect_in_sync(network, "web1", "web2")

    network.type("web2", "kill -STOP $(head -n 1 /var/lib/postgresql/*/main/postmaster.pid); hearth move db web2")
    expect_rows(network, writer, "a move to a hung replica", "web2")
    expect_in_sync(network, "web2", "web1")
    network.type("web2", "hearth move db web1")
    expect_in_sync(network, "web1", "web2")


def play_end_and_return(network: Network, writer: Writer) -> None:
    """Ends the replication, uses both servers by hand, and sets it up again with the data of web1."""
    server = "pg_ctlcluster --skip-systemctl-redirect $(ls /etc/postgresql) main"
    network.type("web1", "cp /etc/ha.d/haresources .; sed -i 's/ replicated::[^ ]*//' /etc/ha.d/haresources")
    network.type("web1", "hearth apply --yes")
    for name in DATABASE_HOSTS:
        expect(f"the driver of {name} exits", lambda name=name: network[name].shell("pgrep -u postgres").returncode == 1)
    network.type("web2", f"{server} start; {LOCAL_PSQL} -c 'SELECT pg_promote()' -c 'CREATE TABLE own ()'; {server} stop")
    network.type("web1", f"{server} start")
    expect_rows(network, writer, "an ordinary server", "web1")

    network.type("web1", f"{server} stop; cp haresources /etc/ha.d; hearth apply --yes || [ $? = 2 ]")
    network.type("web1", "hearth status", "...Run `hearth promote NODE`...")
    network.type("web1", "hearth promote web1")
    network.type("web2", "hearth status", "* web2: needs `hearth rebuild`...")
    network.type("web2", "hearth rebuild")
    expect_rows(network, writer, "the setup by hand", "web1")
    expect_in_sync(network, "web1", "web2")


def scene_postgresql(network: Network) -> None:
    prepare_hosts(network)
    expect_refusal(network, f"hearth setup web1 web2 {OPTIONS}", "witness")
    network.type("web2", f"{LOCAL_PSQL} -c 'CREATE TABLE precious AS SELECT 1'")
    expect_refusal(network, SETUP, "not empty")
    network.type("web2", "systemctl stop postgresql 'postgresql@*'")
    install_postgresql(network, "web2")

    network.type("web1", SETUP)
    expect_in_sync(network, "web1", "web2")
    writer = Writer(network["client"])
    writer.start()
    try:
        play_faults(network, writer)
    finally:
        writer.finish()
