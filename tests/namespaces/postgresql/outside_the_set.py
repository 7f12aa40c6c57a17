"""Forces the promotion of a replica outside the in-sync set, and requires that the judge reports the lost rows."""

import re
import time
from collections.abc import Callable, Sequence

from clients import Acknowledgement
from cluster import Cluster
from hearth_manager import Hearth
from hosts import Failure, Host
from machine import wait_until
from manager import DEADLINE
from output import report
from verdict import LostRows

# Seconds for which the scene watches that something does not happen. A failover takes a quarter of this.
OBSERVATION = 20


def expect(what: str, condition: Callable[[], bool]) -> None:
    if not wait_until(condition, DEADLINE, 0.5):
        raise Failure(f"this did not happen within {DEADLINE} s: {what}")
    report(what)


def count_rows_on_disk(cluster: Cluster, node: Host, rows: Sequence[Acknowledgement]) -> int:
    """Returns how many of the rows are in a node's data directory. It recovers a copy, in single-user mode."""
    installation, copy = cluster.site.installation, "/var/tmp/copy"
    keys = ",".join(f"({row.client},{row.number})" for row in rows)
    output = node.execute(
        f"cp -a {installation.data} {copy}; cd {copy}\n"
        "rm -f standby.signal postmaster.pid postgresql.auto.conf; : >postgresql.conf\n"
        f"echo 'SELECT count(*) FROM writes WHERE (client, number) IN (VALUES {keys})' |\n"
        f"runuser -u postgres -- {installation.programs}/postgres --single -D {copy} postgres"
    )
    count = re.search(r'count = "(\d+)"', output)
    return int(count[1]) if count else 0


def play(cluster: Cluster, hearth: Hearth) -> None:
    site, old = cluster.site, cluster.wait_until_healthy()
    replicas = [node for node in site.data_nodes if node is not old]
    new = replicas[0]

    end_stall = site.stall_replication(old, replicas)
    report(f"the replication from {old.name} stalls")
    expect("the replicas have left the set", lambda: not any(hearth.observe(node).is_in_sync for node in replicas))
    cluster.wait_for_writes()
    time.sleep(3)
    old.set_supply(False)
    end_stall()
    report(f"{old.name} loses power")
    if wait_until(lambda: hearth.find_primary() is not None, OBSERVATION, 0.5):
        raise Failure("a node outside the set was promoted without an operator")
    if any(entry.node != old.name for entry in cluster.workload.list_acknowledgements()):
        raise Failure("a node outside the set has acknowledged writes")
    report(f"nothing was promoted for {OBSERVATION} s")

    report(f"hearth promote {new.name}:\n{hearth.promote(new).strip()}")
    try:
        cluster.check_safety(cluster.wait_for_writes())
    except LostRows as error:
        report(f"the judge reports, as it should: {error}")
        lost = error.rows
    else:
        raise Failure("the judge has not noticed any lost row")

    old.set_supply(True)
    expect(f"{old.name} waits with needs_rebuild", lambda: hearth.observe(old).state == "needs_rebuild")
    if wait_until(lambda: hearth.observe(old).state != "needs_rebuild", OBSERVATION, 0.5):
        raise Failure(f"{old.name} has not waited for an operator")
    if (count := count_rows_on_disk(cluster, old, lost)) != len(lost):
        raise Failure(f"{old.name} has kept only {count} of the {len(lost)} rows that no other node has")
    report(f"{old.name} was not rewound, and still has all {count} rows")
    hearth.rebuild(old)
    cluster.wait_until_healthy()
    report(f"{old.name} has rejoined after hearth rebuild")
