"""Writes the script of a service, with the flaws of a site's `status`, `start` and `stop`."""

from dataclasses import dataclass

from machine import Disk

REPORT = "if is_running; then echo running; else echo stopped; exit 3; fi"
# The branch for `status`. Without one, the script treats it like any unknown argument.
STATUS = {
    "correct": REPORT,
    "missing": None,
    "usage": 'echo "Usage: $0 {start|stop}"; exit 1',
    "zero": "if is_running; then echo running; else echo stopped; fi",
    "ok": None,
    # A shell error, from six seconds after the start.
    "breaks": f'[ -z "$(find /run -maxdepth 1 -name "$NAME.pid" -mmin +0.1)" ] || . /etc/default/gone; {REPORT}',
}
RESTART = 'systemctl restart "$NAME" || note harm was given up by systemd'
# The branches for `start` and `stop`.
PLAIN = ("require_data; start_server || exit 1", "stop_server")
ACTIONS = {
    "correct": PLAIN,
    "no-shebang": PLAIN,
    "any-argument": (RESTART, RESTART),
    "once": (f"! is_running || exit 1; {PLAIN[0]}", "is_running || exit 1; stop_server"),
    "attached": ("require_data; start_server launch_attached || exit 1", "stop_server"),
    "slow": PLAIN,
    "unit": ('require_data; systemctl start "$NAME" || exit 1', 'systemctl stop "$NAME" || exit 1'),
}
# How many seconds a start and a stop take. Both are longer than Hearth's default timeouts.
DELAYS = {"slow": 90, "unit": 70}


@dataclass(frozen=True)
class Service:
    name: str
    port: int
    # The directory of its disk, or "".
    data: str = ""
    directory: str = "resource.d"
    status: str = "correct"
    actions: str = "correct"
    delay: int = 0

    def script_name(self) -> str:
        return f"renew-{self.name}" if self.actions == "any-argument" else self.name

    def script_path(self) -> str:
        return f"/etc/{'ha.d/resource.d' if self.directory == 'resource.d' else 'init.d'}/{self.script_name()}"

    def install(self, disk: Disk) -> None:
        header = f"NAME={self.name} PORT={self.port} DATA={self.data} DELAY={self.delay}\n. /opt/rig/functions\n"
        if self.actions == "any-argument":
            # This script never stops its service, so unmounting the disk has to.
            header += "export MAY_BE_KILLED=yes\n"
        start, stop = ACTIONS[self.actions]
        branches = {"start": start, "stop": stop, "status": STATUS[self.status]}
        branches["*"] = RESTART if self.actions == "any-argument" else None
        text = "" if self.actions == "no-shebang" else "#!/bin/sh\n"
        text += f'{header}note called "$1"\ncase $1 in\n'
        text += "".join(f"    {argument}) {body} ;;\n" for argument, body in branches.items() if body)
        text += "esac\n" + ("echo OK\n" if self.status == "ok" else "") + "exit 0\n"
        disk.write(self.script_path(), text, 0o755)

        control = f"/usr/local/sbin/{self.name}-control"
        disk.write(control, f'#!/bin/sh\n{header}"$1"\n', 0o755)
        if self.actions in ("unit", "any-argument"):
            disk.write(
                f"/etc/systemd/system/{self.name}.service",
                f"[Service]\nType=forking\nPIDFile=/run/{self.name}.pid\nTimeoutStartSec=300\nTimeoutStopSec=300\n"
                f"ExecStart={control} start_server\nExecStop={control} stop_server\n",
            )
        # Heartbeat never starts a service whose status is always OK, so such a site starts it at boot.
        if self.actions == "any-argument" or self.status == "ok" and self.actions == "unit":
            disk.enable(self.name)
        elif self.status == "ok":
            unit = f"[Service]\nType=oneshot\nRemainAfterExit=yes\nExecStart={control} launch\n"
            disk.write("/etc/systemd/system/rc-local.service", f"[Unit]\nBefore=booted.service\n{unit}")
            disk.enable("rc-local")
