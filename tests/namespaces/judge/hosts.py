"""The hosts of a cluster: their software, and which resources are active on them."""

import os
import re
import shutil
import threading
from ipaddress import IPv6Address
from pathlib import Path

from devices import LoopDisk
from diary import Diary
from machine import LAB, PROGRAMS, REPOSITORY, Machine, mount_lab
from model import Manager, Site
from packages import unpack

TARGET = Path(os.environ["JUDGE_TARGET"])
GUEST = Path(__file__).with_name("guest")
# The files of the old manager's packages, and those of Hearth's.
MANAGER_LAYER = LAB / "manager"
HEARTH_LAYER = LAB / "hearth"
DATA_DIRECTORY = "/srv/data"
DISK_DEVICE = "sdb1"
SERIAL_DEVICE = "ttyS0"
# While this file exists, slow services take their time.
SLOW_MARKER = "/var/lib/slow"
# A host creates this file to have its power cycled.
RESET_REQUEST = "/run/reset"


def create_lab(manager: Manager, programs: Path) -> None:
    """Unpacks the software of the hosts. Hearth is copied, so that a build does not replace it during the run."""
    mount_lab()
    for name in ("hearth", "hearthd"):
        shutil.copy(programs / name, PROGRAMS)
    shutil.copytree(REPOSITORY / "resources/heartbeat", HEARTH_LAYER / "usr/lib/hearth/resource.d")
    shutil.copytree(GUEST, HEARTH_LAYER / "opt/rig")
    shutil.copy(REPOSITORY / "etc/hearthd.service", LAB)

    unpack(sorted((TARGET / "packages" / manager.name).glob("*.deb")), manager.name, MANAGER_LAYER)


class Host(Machine):
    boot_marker = "/run/booted"

    def __init__(self, manager: Manager, site: Site, name: str, bridges: list[str]) -> None:
        super().__init__(name, int(name[1:]), site.nodes[name], bridges, [HEARTH_LAYER, MANAGER_LAYER])
        self.site = site
        self.diary = Diary(self.disk.path("/var/log/diary"))
        # Held while the power or a carrier changes.
        self.lock = threading.RLock()
        self.has_power_cord = True
        self.is_booting = False
        # The networks whose cable is pulled at this host, and those on which it has no carrier.
        self.pulled: set[int] = set()
        self.dark: set[int] = set()
        self.loop_disk: LoopDisk | None = None

        self.install_system(manager)
        manager.install(self)
        site.install(self)

    def install_system(self, manager: Manager) -> None:
        disk = self.disk
        names = "".join(f"{next(iter(each.values())).split('/')[0]} {name}\n" for name, each in self.site.nodes.items())
        disk.write("/etc/hosts", f"127.0.0.1 localhost\n{names}")
        for name in ("/usr/bin/hearth", "/usr/sbin/hearthd", "/usr/sbin/policy-rc.d"):
            disk.replace(name)
        for unit in ("reboot.target", "systemd-reboot.service", "umount.target", "final.target"):
            disk.write(f"/opt/rig/system/{unit}", Path("/lib/systemd/system", unit).read_text())
        unit = f"{manager.name}.service"
        disk.write(f"/opt/rig/system/{unit}", (MANAGER_LAYER / "usr/lib/systemd/system" / unit).read_text())
        disk.write("/usr/sbin/reboot", f"#!/bin/sh\n: >{RESET_REQUEST}\nexec sleep infinity\n", 0o755)
        disk.write(
            "/etc/systemd/system/booted.service", f"[Service]\nType=oneshot\nExecStart=touch {self.boot_marker}\n"
        )
        disk.enable("booted")

        if self.site.has_disk:
            (contents := self.directory / "contents").mkdir()
            (contents / "page").touch()
            # Like the two halves of a mirror. One kernel would share a single device between the hosts' mounts.
            self.loop_disk = LoopDisk(self.directory / "image", contents)
            self.devices[DISK_DEVICE] = self.loop_disk.path
            disk.replace(DATA_DIRECTORY).mkdir()

    def add_cluster_account(self) -> None:
        """Adds the user and the group that the packages of Heartbeat and Pacemaker create."""
        for table, row in (("group", "haclient:x:7002:"), ("passwd", "hacluster:x:7002:7002::/:/bin/false")):
            if f"\n{row.partition(':')[0]}:" not in self.disk.path(f"/etc/{table}").read_text():
                self.disk.append(f"/etc/{table}", row)

    def install_hearth(self) -> None:
        self.disk.replace("/usr/bin/hearth").symlink_to("/opt/rig/programs/hearth")
        self.disk.replace("/usr/sbin/hearthd").symlink_to("/opt/rig/programs/hearthd")
        self.disk.replace("/opt/rig/system-generators/hearth-generator").symlink_to("/usr/bin/hearth")
        self.disk.write("/opt/rig/system/hearthd.service", (LAB / "hearthd.service").read_text())

    def has_carrier_at_boot(self, network: int) -> bool:
        return network not in self.dark

    def connect(self) -> str:
        commands = super().connect()
        if self.site.has_bridge:
            interface, address = next(iter(self.addresses.items()))
            commands += f"address delete {address} dev {interface}\nlink add br0 type bridge\n"
            commands += f"link set {interface} master br0\naddress add {address} brd + dev br0\nlink set br0 up\n"
        return commands

    def set_carrier(self, network: int, has_carrier: bool) -> None:
        with self.lock:
            if has_carrier != (network not in self.dark):
                self.dark ^= {network}
                if self.is_running():
                    self.set_link(has_carrier, network)

    def is_running(self) -> bool:
        process = self.process
        return process is not None and process.poll() is None

    def live_path(self, name: str) -> str:
        """Returns the location of a file of the running host, including those in /run and /proc."""
        return f"/proc/{self.init}/root{name}"

    def has_process(self, pid: str) -> bool:
        """Returns false for a process that has exited, even if it is still a zombie."""
        try:
            return bool(os.readlink(self.live_path(f"/proc/{pid}/cwd")))
        except OSError:
            return False

    def served_addresses(self) -> set[str]:
        """Returns the virtual IPs that are configured on an interface with a carrier."""
        if not self.process:
            return set()
        try:
            found = self.local_addresses()
            if any(":" in target.address for target in self.site.targets):
                table = Path(f"/proc/{self.init}/net/if_inet6").read_text()
                found |= {str(IPv6Address(int(line[:32], 16))) for line in table.splitlines()}
        except OSError:
            return set()
        return {each.address for each in self.site.targets if each.address in found and each.network not in self.dark}

    def active_resources(self) -> set[str]:
        # Until the boot is complete, the host's root directory may still be the machine's.
        if not self.process or self.is_booting:
            return set()
        active = self.served_addresses()
        for service in self.site.services:
            if (pid := read_or_empty(self.live_path(f"/run/{service}.pid")).strip()) and self.has_process(pid):
                active.add(service)
        if self.site.has_disk and os.path.exists(self.live_path(f"{DATA_DIRECTORY}/page")):
            active.add(DATA_DIRECTORY)
        return active

    def processor_wait(self) -> float:
        """Returns for how many seconds since its boot the host had work to do, but no processor."""
        total = re.search(r"^full.*total=(\d+)", read_or_empty(f"{self.cgroup}/cpu.pressure"), re.MULTILINE)
        return int(total[1]) / 1e6 if total else 0

    def remove(self, logs: Path) -> None:
        super().remove(logs)
        if self.loop_disk:
            self.loop_disk.close()


def read_or_empty(path: str) -> str:
    """Reads a file that disappears when its host loses power. It avoids pathlib, which costs more than the read."""
    try:
        with open(path, "rb", buffering=0) as file:
            return file.readall().decode()
    except OSError:
        return ""
