#!/usr/bin/python
# mypy: disable-error-code="import"
"""Starts, restarts and waits for hearthd on one node.

start    installs the staged files and starts the first node of a stopped cluster
join     does the same on another node, and stops it again if it receives no heartbeats
wait     waits until all nodes are online and the given groups are running
mark     records that the running daemon needs a restart
restart  restarts a marked daemon while all nodes are online and ready for its groups, and waits for the groups
"""

import os
import time
from typing import Any, Dict, List, Optional

from ansible.module_utils import hearth
from ansible.module_utils.basic import AnsibleModule

# Below the default `initdead` of 10 s, after which an isolated node of a pair would start all resources.
JOIN_SECONDS = 7
POLL_SECONDS = 0.2


def install_files(module: Any) -> None:
    """Installs the staged files and the key. A replaced file is kept as NAME.old."""
    texts = {name: hearth.read(os.path.join(module.params["staging"], "config", name)) for name in hearth.FILES}
    texts["authkeys"] = hearth.terminated(module.params["authkeys"] or hearth.read(hearth.AUTHKEYS) or hearth.random_authkeys())
    os.makedirs(hearth.DIRECTORY, mode=0o755, exist_ok=True)
    for name, text in texts.items():
        path = os.path.join(hearth.DIRECTORY, name)
        old = hearth.read(path)
        if old not in (None, text):
            hearth.write(path + ".old", old)
        if text is not None:
            hearth.write(path, text)
        elif old is not None:
            os.remove(path)


def control_unit(module: Any, verb: str) -> None:
    if module.run_command(["systemctl", verb, "hearthd"])[0] != 0:
        log = module.run_command(["journalctl", "--unit=hearthd", "--lines=15", "--output=cat"])[1]
        module.fail_json(changed=True, msg=f"`systemctl {verb} hearthd` failed.", journal=log.splitlines())


def require_heartbeats(module: Any) -> None:
    deadline = time.monotonic() + JOIN_SECONDS
    while True:
        status = hearth.query_status(module)
        if status and len(hearth.live_nodes(status)) > 1:
            return
        if time.monotonic() > deadline:
            control_unit(module, "stop")
            module.fail_json(
                changed=True,
                msg=f"This node exchanged no heartbeats with another node within {JOIN_SECONDS} s, and was stopped again to prevent a "
                "split-brain. Check the heartbeat paths, and open their UDP port (694 by default) in the firewall of every node.",
            )
        time.sleep(POLL_SECONDS)


def find_obstacle(status: Optional[Dict[str, Any]], groups: List[str], all_groups: bool) -> Optional[str]:
    """Returns the reason why the cluster is not ready for the next step, or None."""
    if status is None:
        return "hearthd does not respond; see `journalctl -u hearthd`."
    offline = [node["name"] for node in status["nodes"] if not node["online"] or node["state"] != "active"]
    if offline or not status["quorum"]:
        return f"Waiting for {', '.join(offline) or 'quorum'}. {status['summary']}"
    for group in status["groups"]:
        if group.get("health") == "changing" or (group["id"] in groups and group["state"] != "started"):
            return f"{group['id']} is not running: {group['reason']}"
    return status["summary"] if all_groups and status["health"] == "failed" else None


def find_handover_risk(status: Dict[str, Any]) -> Optional[str]:
    """Returns the reason why a group of this node might not start on its successor, or None."""
    attributes = {attribute["name"] for attribute in status.get("attributes", [])}
    for group in status["groups"]:
        loss: Dict[str, Any] = next((loss for loss in group.get("losses", []) if loss["node"] == group["node"] == status["local"]), {})
        if loss.get("is_uncertain") and not loss.get("is_configured"):
            return f"A restart would move {group['id']}, but {loss['reason']}. {loss.get('remedy', '')}".strip()
        # The forecast names only one risk, which may hide the tests.
        if loss.get("reason") and (f"unready::{group['id']}" in attributes or "readiness-unknown" in attributes):
            return f"A restart would move {group['id']}, but a backup node has not passed its tests. Run `hearth drill --dry-run`."
    return None


def wait_for_cluster(module: Any, groups: List[str], will_hand_over: bool = False) -> List[str]:
    """Returns the IDs of the running groups once the cluster is ready."""
    deadline = time.monotonic() + module.params["timeout"]
    while True:
        status = hearth.query_status(module)
        obstacle = find_obstacle(status, groups, module.params["all_groups"])
        if obstacle is None and will_hand_over:
            obstacle = find_handover_risk(status)
        if obstacle is None:
            hearth.require_installed_daemon(module)
            return [group["id"] for group in status["groups"] if group["state"] == "started"]
        if time.monotonic() > deadline:
            module.fail_json(msg=f"The cluster is not ready after {module.params['timeout']} s. {obstacle}")
        time.sleep(POLL_SECONDS)


def main() -> None:
    module = AnsibleModule(
        argument_spec={
            "action": {"required": True, "choices": ["start", "join", "wait", "mark", "restart"]},
            "staging": {"type": "path"},
            "authkeys": {"type": "str", "no_log": True},
            "timeout": {"type": "int"},
            "groups": {"type": "list", "elements": "str", "default": []},
            "all_groups": {"type": "bool", "default": False},
        },
        supports_check_mode=True,
    )
    action = module.params["action"]
    if module.check_mode:
        module.exit_json(changed=action != "wait", started_groups=[])
    if action == "wait":
        module.exit_json(changed=False, started_groups=wait_for_cluster(module, module.params["groups"]))
    elif action == "mark":
        hearth.write(hearth.RESTART_MARK, hearth.unit_property(module, "InvocationID"))
    elif action == "restart":
        if not hearth.needs_restart(module):
            module.exit_json(changed=False)
        groups = wait_for_cluster(module, [], will_hand_over=True)
        control_unit(module, "restart")
        wait_for_cluster(module, groups)
    else:
        install_files(module)
        control_unit(module, "start")
        if action == "join":
            require_heartbeats(module)
    module.exit_json(changed=True)


if __name__ == "__main__":
    main()
