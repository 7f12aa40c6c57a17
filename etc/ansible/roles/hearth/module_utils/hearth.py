"""Files and daemon state of a node, shared by the role's modules. Runs on Python 3.6 and later."""

import json
import os
import re
import tempfile
from typing import Any, Dict, List, Optional, Tuple

DIRECTORY = "/etc/ha.d"
AUTHKEYS = DIRECTORY + "/authkeys"
FILES = ("ha.cf", "haresources", "resources.crm")
FOOTER = "# Managed by Ansible. The next run of the playbook undoes other changes.\n"
# Holds the systemd invocation ID of a daemon that has not loaded all of its settings.
RESTART_MARK = "/run/hearth/ansible-restart"
NO_DAEMON = 4


def read(path: str) -> Optional[str]:
    """Returns the content of a file, or None if it does not exist."""
    try:
        with open(path, encoding="utf-8", errors="surrogateescape", newline="") as file:
            return file.read()
    except FileNotFoundError:
        return None


def write(path: str, text: str) -> None:
    """Replaces a file atomically and durably. Only root can read the new file."""
    descriptor, temporary = tempfile.mkstemp(dir=os.path.dirname(path))
    with open(descriptor, "w", encoding="utf-8", errors="surrogateescape", newline="") as file:
        file.write(text)
        file.flush()
        os.fsync(descriptor)
    os.replace(temporary, path)


def terminated(text: str) -> str:
    """Returns the text with exactly one newline at its end."""
    return text.rstrip("\n") + "\n"


def random_authkeys() -> str:
    return "auth 1\n1 sha256 " + os.urandom(32).hex() + "\n"


def parse_authkeys(text: str) -> Tuple[int, Dict[int, List[str]]]:
    """Returns the number of the signing key, and the method and secret of each key. Hearth has checked the syntax."""
    signing, keys = 0, {}
    for line in text.split("\n"):
        auth, key = re.match(r"\s*auth\s*(\d+)", line, re.IGNORECASE), re.match(r"\s*(\d+)\s*(\S+)\s*(.*)", line)
        if auth:
            signing = int(auth.group(1))
        elif key:
            keys[int(key.group(1))] = [key.group(2), key.group(3)]
    return signing, keys


def query_status(module: Any) -> Optional[Dict[str, Any]]:
    """Returns `hearth status --json`, or None if no daemon responds."""
    code, output, error = module.run_command(["hearth", "status", "--json"])
    if code == NO_DAEMON:
        return None
    if code != 0:
        module.fail_json(msg="`hearth status` failed: " + error)
    status: Dict[str, Any] = json.loads(output)
    return status


def live_nodes(status: Dict[str, Any]) -> List[str]:
    """Returns the local node and the nodes that exchange heartbeats with it, in lower case."""
    return [node["name"].lower() for node in status["nodes"] if node["local"] or node["state"] in ("up", "active")]


def unit_property(module: Any, name: str) -> str:
    return str(module.run_command(["systemctl", "show", "--value", "--property", name, "hearthd"], check_rc=True)[1].strip())


def needs_restart(module: Any) -> bool:
    return read(RESTART_MARK) == unit_property(module, "InvocationID")


def require_installed_daemon(module: Any) -> None:
    """Fails if the running daemon is not the installed program, which happens when a new package refuses the node's files."""
    try:
        program = os.readlink("/proc/" + unit_property(module, "MainPID") + "/exe")
    except FileNotFoundError:
        module.fail_json(msg="hearthd is running outside of systemd. Run `hearth stop` on this node, then the playbook again.")
    if program.endswith(" (deleted)"):
        module.fail_json(
            msg="The old hearthd is still running, although its program was replaced. Correct what `hearthd --check` reports, "
            "then run `systemctl kill --kill-who=main --signal=KILL hearthd`. Services keep running meanwhile."
        )
