#!/usr/bin/python
# mypy: disable-error-code="import"
"""Stages the configuration, checks it with the release that will run it, and reports the node's state.

Writes only into the staging directory, also in check mode. The result contains no file content.
"""

import json
import os
import re
import shlex
from typing import Any, Dict, List, Optional, Tuple

from ansible.module_utils import hearth
from ansible.module_utils.basic import AnsibleModule


def refuse(module: Any, reason: str) -> None:
    module.fail_json(msg=reason + " Nothing was changed.")


def stage_files(module: Any, config: str) -> None:
    os.mkdir(config)
    for name in hearth.FILES:
        text = module.params[name.replace(".", "_")]
        if text.strip():
            # The note comes last, so that line numbers in errors match the variable.
            hearth.write(os.path.join(config, name), hearth.terminated(text) + "\n" + hearth.FOOTER)
    hearth.write(config + "/authkeys", hearth.terminated(module.params["authkeys"] or hearth.random_authkeys()))
    # Hearth looks for scripts, nodeinfo and the files of virtual servers beside ha.cf.
    for name in os.listdir(hearth.DIRECTORY) if os.path.isdir(hearth.DIRECTORY) else []:
        if name not in (*hearth.FILES, "authkeys"):
            os.symlink(os.path.join(hearth.DIRECTORY, name), os.path.join(config, name))


def output_of(module: Any, command: List[str]) -> str:
    code, output, error = module.run_command(command)
    if code != 0:
        refuse(module, f"hearth_package cannot be read: {error.strip()}.")
    return str(output).strip()


def unpack_deb(module: Any, path: str, root: str) -> Tuple[str, str, str, bool]:
    """Returns the package's name and version, the installed version, and whether the package is older."""
    name, version = output_of(module, ["dpkg-deb", "--show", path]).split()
    output_of(module, ["dpkg-deb", "--extract", path, root])
    state = module.run_command(["dpkg-query", "--show", "--showformat=${db:Status-Status} ${Version}", "hearth"])[1].split()
    installed = state[1] if state[:1] == ["installed"] else ""
    return name, version, installed, module.run_command(["dpkg", "--compare-versions", version, "lt", installed])[0] == 0


def unpack_rpm(module: Any, path: str, root: str) -> Tuple[str, str, str, bool]:
    """Returns the same as unpack_deb."""
    query = ["rpm", "--query", "--queryformat", "%{NAME} %{VERSION}-%{RELEASE}"]
    name, version = output_of(module, [*query, "--package", path]).split()
    output_of(module, ["sh", "-c", f"rpm2archive - <{shlex.quote(path)} | tar -xzf - -C {shlex.quote(root)}"])
    code, output, _ = module.run_command([*query, "hearth"])
    if code != 0:
        return name, version, "", False
    installed = output.split()[1]
    order = output_of(module, ["rpm", "--eval", f"%{{lua:print(rpm.vercmp('{version}', '{installed}'))}}"])
    return name, version, installed, order == "-1"


def inspect_package(module: Any, root: str) -> Dict[str, Any]:
    path = os.path.join(module.params["staging"], module.params["package"])
    if path.endswith(".deb") and module.get_bin_path("apt-get"):
        unpack = unpack_deb
        command = ["apt-get", "install", "--yes", "--reinstall", "--allow-downgrades", "--no-install-recommends", "--no-remove"]
        command += ["-o", "DPkg::Lock::Timeout=120", "-o", "DPkg::Options::=--force-confold", "-o", "APT::Sandbox::User=root"]
    elif path.endswith(".rpm") and module.get_bin_path("rpm"):
        unpack = unpack_rpm
        command = ["rpm", "--upgrade", "--replacepkgs", "--replacefiles", "--oldpackage"]
    else:
        refuse(module, "hearth_package must be a .deb file for a host with apt, or an .rpm file for a host with rpm.")
    os.mkdir(root)
    name, version, installed, is_older = unpack(module, path, root)
    if name != "hearth":
        refuse(module, f"hearth_package contains the package {name}, not hearth.")
    if is_older and not module.params["allow_downgrade"]:
        refuse(module, f"hearth_package has version {version}, but {installed} is installed. Set hearth_allow_downgrade to go back.")
    is_same = version == installed and all(module.sha256(root + it) == module.sha256(it) for it in ("/usr/bin/hearth", "/usr/sbin/hearthd"))
    return {"package_version": version, "needs_install": not is_same, "install_command": [*command, path]}


def check_files(module: Any, config: str, root: Optional[str]) -> Dict[str, Any]:
    """Returns `hearth check --json` of the package that is unpacked in `root`, or else of the installed one."""
    command = [root + "/usr/bin/hearth" if root else "hearth", "check", "--directory", config]
    environment = {"HEARTH_RESOURCE_DIR": root + "/usr/lib/hearth/resource.d"} if root else {}
    code, output, error = module.run_command([*command, "--json"], environ_update=environment)
    if not output.startswith("{"):
        refuse(module, f"`hearth check` ended with exit code {code}: {error.strip()}.")
    report: Dict[str, Any] = json.loads(output)
    errors = [describe(it).replace(config, hearth.DIRECTORY) for it in report["complaints"] if it["level"] == "error"]
    if errors or not report["usable"]:
        refuse(module, "Hearth refuses the configuration. " + " ".join(errors))
    return report


def describe(diagnostic: Dict[str, Any]) -> str:
    location = "hearth_" + diagnostic["file"].replace(".", "_") if diagnostic["file"] else "configuration"
    if diagnostic["line"]:
        location += f", line {diagnostic['line']}"
    return f"{location}: {diagnostic['text']}" + (f" ({diagnostic['help']})." if diagnostic["help"] else ".")


def wire_version_of(ha_cf: Optional[str]) -> Optional[str]:
    match = re.search(r"^\s*wire_version[\s,]+(\d+)", ha_cf or "", re.IGNORECASE | re.MULTILINE)
    return match.group(1) if match else None


def inspect_daemon(module: Any, status: Dict[str, Any], config: str) -> Dict[str, Any]:
    hearth.require_installed_daemon(module)
    needs_restart = hearth.needs_restart(module)
    if needs_restart and not module.params["allow_restart"]:
        refuse(module, "An earlier run was interrupted before it had restarted hearthd. Set hearth_allow_restart to complete it.")
    wanted, current = module.params["authkeys"], hearth.read(hearth.AUTHKEYS) or ""
    old_keys, new_keys = hearth.parse_authkeys(current)[1], hearth.parse_authkeys(wanted)[1]
    for number, key in new_keys.items():
        if old_keys.get(number, key) != key:
            refuse(module, f"The cluster is using another key with number {number}. Give the key in hearth_authkeys a new number.")
    paths = [os.path.join(hearth.DIRECTORY, name) for name in hearth.FILES]
    return {
        "needs_restart": needs_restart,
        "needs_pin": wire_version_of(module.params["ha_cf"]) not in (None, wire_version_of(hearth.read(hearth.DIRECTORY + "/ha.cf"))),
        "needs_key": bool(wanted) and hearth.terminated(wanted) != current,
        "cluster_nodes": [node["name"].lower() for node in status["nodes"]],
        "live_nodes": hearth.live_nodes(status),
        "group_count": sum(group["node"] == status["local"] for group in status["groups"]),
        "installed_accepts": module.run_command(["hearth", "check", "--json", "--directory", config])[0] in (0, 1),
        "readable_files": [path for path in paths if os.path.exists(path) and os.stat(path).st_mode & 0o077],
    }


def main() -> None:
    spec: Dict[str, Dict[str, Any]] = {name: {"type": "str", "required": True} for name in ("host", "staging", "package")}
    spec.update({name: {"type": "str", "required": True, "no_log": True} for name in ("ha_cf", "haresources", "resources_crm", "authkeys")})
    spec.update({name: {"type": "bool", "required": True} for name in ("allow_downgrade", "allow_restart", "force")})
    module = AnsibleModule(argument_spec=spec, supports_check_mode=True)
    config, root = (os.path.join(module.params["staging"], name) for name in ("config", "root"))
    if not os.path.isdir("/run/systemd/system"):
        refuse(module, "The role needs systemd.")
    is_installed = module.get_bin_path("hearth") is not None
    node = {"host": module.params["host"], "needs_install": False}
    node["installed_version"] = module.run_command(["hearth", "--version"])[1].strip() if is_installed else ""
    if module.params["package"]:
        node.update(inspect_package(module, root))
    elif not is_installed:
        refuse(module, "Hearth is not installed. Set hearth_package to its .deb or .rpm file.")

    stage_files(module, config)
    report = check_files(module, config, root if node["needs_install"] else None)
    status = hearth.query_status(module) if is_installed else None
    current = {name: hearth.read(os.path.join(hearth.DIRECTORY, name)) for name in hearth.FILES}
    node.update(
        name=report["local"].lower(),
        configured_nodes=[it["name"].lower() for it in report["nodes"]],
        missing_agents=[describe(it) for it in report["complaints"] if it["code"] == "unknown-script"],
        running=status is not None,
        has_key=os.path.exists(hearth.AUTHKEYS),
        has_files=all(text == hearth.read(os.path.join(config, name)) for name, text in current.items()),
    )
    if status:
        node.update(inspect_daemon(module, status, config))
    elif hearth.unit_property(module, "ActiveState") not in ("inactive", "failed"):
        refuse(module, "hearthd is starting or stopping, and does not respond. See `journalctl -u hearthd`.")
    elif current["ha.cf"] and hearth.FOOTER not in current["ha.cf"] and not module.params["force"]:
        refuse(module, "This stopped node has an ha.cf that the role did not write. Set hearth_force to replace its files.")
    # For running nodes, the plan has these warnings.
    for diagnostic in [] if status else report["complaints"]:
        if diagnostic["level"] == "warning":
            module.warn(f"{node['name']}: {describe(diagnostic).replace(config, hearth.DIRECTORY)}")
    module.exit_json(changed=False, node=node)


if __name__ == "__main__":
    main()
