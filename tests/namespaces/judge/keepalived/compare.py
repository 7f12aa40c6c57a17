"""Compares the owners and the script calls under keepalived and under Hearth."""

import shlex

from keepalived.calls import Call, NodeState
from keepalived.disk import is_installed
from model import Difference


def describe(call: Call | None) -> str:
    return f"`{shlex.join(call.command)}`" if call else "nothing"


def describe_owners(names: list[str], states: list[NodeState]) -> str:
    owners = [f"{name} ({' '.join(sorted(state.addresses))})" for name, state in zip(names, states) if state.addresses]
    return " and ".join(owners) or "no node"


def compare(
    names: list[str], before: list[NodeState], expected: list[NodeState], actual: list[NodeState]
) -> list[Difference]:
    """Compares Hearth's state with keepalived's. `before` is keepalived's state before the event."""
    if [state.addresses for state in expected] != [state.addresses for state in actual]:
        owners = f"{describe_owners(names, expected)} under keepalived, {describe_owners(names, actual)} under Hearth"
        return [Difference("owner", f"served by {owners}")]

    differences = []
    for name, old, theirs, ours in zip(names, before, expected, actual):
        differences += compare_checks(name, theirs, ours)
        differences += compare_hooks(name, old.addresses != theirs.addresses, theirs, ours)
    return list(dict.fromkeys(differences))


def compare_accounts(expected: Call, actual: Call) -> list[Difference]:
    text = f"{expected.command[0]} runs as {expected.account} under keepalived, and as {actual.account} under Hearth"
    return [Difference("account", text)] if expected.account != actual.account else []


def compare_checks(name: str, theirs: NodeState, ours: NodeState) -> list[Difference]:
    differences = []
    for expected in theirs.checks:
        matches = [call for call in ours.checks if call.command == expected.command]
        differences += [difference for actual in matches for difference in compare_accounts(expected, actual)]

    for manager, one, other in (("keepalived", theirs, ours), ("Hearth", ours, theirs)):
        commands = {call.command for call in other.checks}
        for command in sorted({call.command for call in one.checks} - commands):
            # Hearth may replace a tool such as pidof with a check of its own. The owners show whether it is equivalent.
            if not is_installed(command[0]) or any(each[0] == command[0] for each in commands):
                differences.append(Difference("check", f"on {name}, only {manager} runs `{shlex.join(command)}`"))
    return differences


def compare_hooks(name: str, has_moved: bool, theirs: NodeState, ours: NodeState) -> list[Difference]:
    """Compares the last calls. keepalived may pass through more states on its way, for example in an election."""
    differences = []
    for key in sorted(theirs.hooks.keys() | ours.hooks.keys()):
        expected, actual = theirs.hooks.get(key), ours.hooks.get(key)
        # The last argument of `notify` is the priority.
        end = -1 if key.startswith("notify") else None
        if not expected or not actual or expected.command[:end] != actual.command[:end]:
            text = f"on {name}, keepalived last called {describe(expected)}, and Hearth {describe(actual)}"
            differences.append(Difference("hook", text))
            continue

        differences += compare_accounts(expected, actual)
        if expected.command != actual.command:
            priorities = f"{expected.command[-1]} under keepalived, and {actual.command[-1]} under Hearth"
            differences.append(Difference("priority", f"on {name}, {key} gets the priority {priorities}"))
        if key in ours.called - theirs.called:
            differences.append(Difference("hook", f"on {name}, only Hearth called {describe(actual)} again"))
        elif key in theirs.called - ours.called and has_moved:
            differences.append(Difference("hook", f"on {name}, only keepalived called {describe(expected)} again"))
    return differences
