"""Fills a host's disk: systemd units, users, keepalived's files, and stand-ins for the service and the scripts."""

import re
import shutil
from pathlib import Path

from keepalived.deployment import (
    CONFIG_DIRECTORY,
    PROCESS_TOOLS,
    Deployment,
    Node,
    Statement,
    process_check,
)
from machine import SYSTEM_PATH, Disk

CALLS = "/var/log/calls"
# While this file exists, the service cannot start.
BROKEN = "/run/broken"
# While this prefix and a script's name form an existing file, that check fails.
FAILING = "/run/failing-"

# Appends one line to CALLS. It uses only shell builtins, so that a check that searches the process list sees no
# additional process.
RECORDER = f"""\
record() {{
    local key first rest uid gid groups IFS=' \t'
    while read -r key first rest; do
        case $key in
            Uid:) uid=$first ;;
            Gid:) gid=$first ;;
            Groups:) groups="$first $rest" && break ;;
        esac
    done </proc/self/status
    IFS='\t'
    printf '%s\\n' "$uid\t$gid\t$groups\t${{HOME-unset}}\t$*" >>{CALLS}
}}
service_runs() {{ [ -d /run/service ]; }}
"""
RECORD_CALL = '. /opt/rig/recorder; record "$0" "$@"'


def is_installed(program: str) -> bool:
    """Returns true for a program of the operating system, which needs no stand-in."""
    directory = str(Path(program).parent)
    return directory in (".", *SYSTEM_PATH.split(":")) and shutil.which(program, path=SYSTEM_PATH) is not None


class KeepalivedDisk(Disk):
    """The disk of a host that can run the cluster under either manager."""

    def install(self, deployment: Deployment, node: Node) -> None:
        self.replace(CONFIG_DIRECTORY)
        self.write("/etc/default/keepalived", "DAEMON_ARGS=--log-console\n")

        for source in deployment.directory.rglob("*"):
            if source.is_file():
                name = f"{CONFIG_DIRECTORY}/{source.relative_to(deployment.directory)}"
                self.write(name, source.read_text(errors="replace"), 0o755 if source.stat().st_mode & 0o100 else 0o644)
        self.write(f"{CONFIG_DIRECTORY}/keepalived.conf", self.path(f"{CONFIG_DIRECTORY}/{node.name}.conf").read_text())

        self.install_service(deployment.service)
        self.install_accounts(deployment)
        self.install_scripts(deployment)

    def install_service(self, service: str) -> None:
        # The process gets the name of this link.
        self.replace(f"/opt/rig/service/{service}").symlink_to("/usr/bin/python3")
        self.write(
            f"/etc/systemd/system/{service}.service",
            "[Unit]\nBefore=keepalived.service hearthd.service booted.service\n"
            f"AssertPathExists=!{BROKEN}\nStartLimitIntervalSec=0\n[Service]\nType=exec\n"
            f"ExecStart=/opt/rig/service/{service} -IS /opt/rig/server 80\nRuntimeDirectory=service\n",
        )
        self.enable(service)

    def install_accounts(self, deployment: Deployment) -> None:
        """Adds the users and groups of the scripts. Each new user has a home directory and a supplementary group."""
        accounts = [account for node in deployment.nodes for account in node.accounts()]
        accounts += [[user] for user in deployment.stand_ins.get("users", "").split()]
        users = sorted({account[0] for account in accounts if account} - self.read_table("/etc/passwd").keys())
        groups = {name for account in accounts for name in account[1:]} - self.read_table("/etc/group").keys()
        for number, name in enumerate([*users, *sorted(groups - set(users))], 7001):
            self.append("/etc/group", f"{name}:x:{number}:")
            if name in users:
                self.append("/etc/passwd", f"{name}:x:{number}:{number}::/home/{name}:/bin/sh")
                self.replace(f"/home/{name}").mkdir()
        self.append("/etc/group", f"supplementary:x:7000:{','.join(users)}")

    def read_table(self, name: str) -> dict[str, list[str]]:
        """Returns the rows of /etc/passwd or /etc/group by name."""
        return {row[0]: row for row in (line.split(":") for line in self.path(name).read_text().splitlines())}

    def install_scripts(self, deployment: Deployment) -> None:
        self.write("/opt/rig/recorder", RECORDER)
        self.write(CALLS, "", 0o666)
        checks = {check.command[0] for check in deployment.checks}
        hooks = {command[0] for node in deployment.nodes for command in node.hooks if command}
        for program in checks | hooks:
            name = Path(program).name
            if installed := is_installed(program) and shutil.which(program, path=SYSTEM_PATH):
                # These tools still do their work, but the events need to know when they run.
                if name in (*PROCESS_TOOLS, "service"):
                    shutil.copy(installed, self.replace(f"/opt/rig/tools/{name}"))
                    self.write(installed, f'#!/bin/sh\n{RECORD_CALL}\nexec /opt/rig/tools/{name} "$@"\n', 0o755)
            elif program.startswith("/"):
                body = deployment.stand_ins.get(name, "service_runs" if program in checks else "true")
                self.install_script(program, body)

    def install_script(self, program: str, stand_in: str) -> None:
        """Makes a script record its calls. If the cluster's directory does not have it, `stand_in` is its text."""
        interpreter, body = "#!/bin/sh", stand_in
        if program.startswith(CONFIG_DIRECTORY) and self.path(program).is_file():
            first, _, rest = self.path(program).read_text().partition("\n")
            if re.match(r"#!.*[/ ](ba|da)?sh\b", first):
                interpreter, body = first, rest
            else:
                self.path(program).rename(self.replace(f"{program}.original"))
                body = f'exec {program}.original "$@"'
        failure = f'[ ! -e "{FAILING}${{0##*/}}" ] || exit 1'
        self.write(program, f"{interpreter}\n{RECORD_CALL}\n{failure}\n{body}\n", 0o755)

    def remove_virtual_servers(self, deployment: Deployment, node: Node) -> None:
        """Rewrites the files without virtual servers, which need IPVS and are compared by `./run test-vm beside`."""
        for each in deployment.nodes:
            self.write(f"{CONFIG_DIRECTORY}/{each.name}.conf", each.config.without("virtual_server").render())
        self.write(f"{CONFIG_DIRECTORY}/keepalived.conf", node.config.without("virtual_server").render())

    def emulate_process_tracking(self, node: Node) -> None:
        """Replaces tracked processes with scripts, because the kernel sends no process events into a namespace."""

        def convert(statement: Statement) -> Statement:
            if statement.words[0] == "vrrp_track_process":
                check = process_check(statement)
                settings = [["script", " ".join(check.command)], ["fall", str(check.fall)]]
                settings.append(["weight", statement.value("weight", "0")])
                return Statement(["vrrp_script", *statement.words[1:]], [Statement(words) for words in settings])
            words = ["track_script"] if statement.words == ["track_process"] else statement.words
            return Statement(words, [convert(child) for child in statement.children])

        self.write(f"{CONFIG_DIRECTORY}/keepalived.conf", convert(node.config.without("virtual_server")).render())
