"""The safety rules: every acknowledged row exists, and no two nodes acknowledge writes at the same time."""

import time
from collections import Counter
from collections.abc import Sequence
from datetime import UTC, datetime

from clients import Acknowledgement, query
from hosts import Failure, Host, Site

# Each row of the result is a run of consecutive numbers, without its upper bound.
RUNS = """
SELECT client, lower(run), upper(run)
FROM (SELECT client, unnest(range_agg(int4range(number, number + 1))) AS run FROM writes GROUP BY client) AS runs
"""


class LostRows(Failure):
    def __init__(self, node: Host, rows: Sequence[Acknowledgement]) -> None:
        super().__init__(f"{len(rows)} acknowledged rows are missing on {node.name}: {describe(rows)}")
        self.rows = rows


def describe(rows: Sequence[Acknowledgement]) -> str:
    offset = time.time() - time.monotonic()
    times = [datetime.fromtimestamp(row.acknowledged_at + offset, UTC) for row in rows]
    terms = Counter(f"{row.node} on timeline {row.timeline}" for row in rows)
    sources = ", ".join(f"{count} by {term}" for term, count in terms.items())
    return f"{sources}, acknowledged from {min(times):%H:%M:%S.%f} to {max(times):%H:%M:%S.%f}"


def find_lost_rows(site: Site, node: Host, acknowledgements: Sequence[Acknowledgement]) -> list[Acknowledgement]:
    stored: dict[int, set[int]] = {}
    for client, lower, upper in query(site, node, RUNS):
        stored.setdefault(client, set()).update(range(lower, upper))
    return [entry for entry in acknowledgements if entry.number not in stored.get(entry.client, ())]


def find_deposed_writes(acknowledgements: Sequence[Acknowledgement]) -> list[Acknowledgement]:
    """Returns the writes that were sent after another node's first acknowledgement of a later term.

    A term is a node and a timeline. Terms are ordered by timeline, and then by their first acknowledgement.
    """
    began_at: dict[tuple[str, int], float] = {}
    for entry in acknowledgements:
        term = (entry.node, entry.timeline)
        began_at[term] = min(entry.acknowledged_at, began_at.get(term, entry.acknowledged_at))
    terms = sorted(began_at, key=lambda term: (term[1], began_at[term]))
    deposed_at = {
        term: min((began_at[later] for later in terms[index:] if later[0] != term[0]), default=float("inf"))
        for index, term in enumerate(terms)
    }
    return [entry for entry in acknowledgements if entry.sent_at > deposed_at[entry.node, entry.timeline]]


def check_single_writer(acknowledgements: Sequence[Acknowledgement]) -> None:
    if writes := find_deposed_writes(acknowledgements):
        raise Failure(f"a deposed primary has acknowledged writes beside its successor: {describe(writes)}")
