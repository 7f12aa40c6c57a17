"""Decides in which ways Hearth was worse than the old manager, and whether the product has named the difference."""

import re

from machine import REPOSITORY
from model import Difference, Event, Excuse, Manager, Observation

# By how many seconds an outage may be longer.
TOLERANCE = 1


def find_worse(title: str, event: Event, theirs: Observation, ours: Observation, ahead: set[str]) -> list[Difference]:
    """Compares one event. `ahead` has the virtual IPs that only Hearth kept in service after an earlier event.

    Their outages are not compared, because the old manager's outage would have lasted until an operator came.
    """
    differences = []
    for address, server in theirs.servers.items():
        if server and not ours.servers[address]:
            differences.append(Difference("unserved", f"{address} is served by {server} only under {title}"))
        elif server and address not in ahead and event.kind != "start":
            differences += compare_outages(title, event, address, theirs, ours)
            # A restart within a handover does no harm if the old manager interrupts the client for longer anyway.
            if ours.restarts[address] > theirs.restarts[address] and ours.outages[address] >= theirs.outages[address]:
                counts = f"{ours.restarts[address]} times, and {theirs.restarts[address]} times under {title}"
                differences.append(Difference("restart", f"the service at {address} was restarted {counts}"))

    for resource, count in ours.copies.items():
        if count > max(theirs.copies.get(resource, 0), 1):
            differences.append(Difference("copies", f"{resource} was active on {count} nodes only under Hearth"))
    for operation in sorted(ours.killed - theirs.killed):
        differences.append(Difference("killed", f"{operation} was killed only under Hearth"))
    for harm in sorted(ours.harms - theirs.harms):
        differences.append(Difference("harm", f"only under Hearth, {harm}"))
    return differences


def compare_outages(title: str, event: Event, address: str, theirs: Observation, ours: Observation) -> list[Difference]:
    """Reports a longer outage, and also one that may be longer on a machine with idle processors."""
    limit = TOLERANCE + event.jitter
    excess = ours.outages[address] - theirs.outages[address]
    if excess + theirs.delays[address] - ours.delays[address] <= limit:
        return []
    text = (
        f"{address} was down for {ours.outages[address]:.1f} s, and for {theirs.outages[address]:.1f} s under {title}"
    )
    return [Difference("outage", text, excess, is_doubtful=excess - ours.delays[address] <= limit)]


def named_excuses(manager: Manager, report: str) -> dict[str, Excuse]:
    """Returns the excuses whose name Hearth has printed in brackets, and begins a row of a table in the manual."""
    rows = re.findall(r"^\| `([a-z-]+)` \|", (REPOSITORY / manager.manual).read_text(), re.MULTILINE)
    return {name: excuse for name, excuse in manager.excuses.items() if f"[{name}]" in report and name in rows}
