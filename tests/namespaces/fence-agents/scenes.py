"""Fences real pairs with Debian's fence agents, against stand-ins for their devices."""

import argparse
import json
import os
import shutil
import sys
import threading
import time
from collections.abc import Callable
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path
from typing import Any, NamedTuple

from device import BMCS, BOOT_SECONDS, HYPERVISOR, SLOW_SECONDS, Device
from machine import (
    LAB,
    PROGRAMS,
    REPOSITORY,
    LabError,
    Machine,
    add_bridges,
    mount_lab,
    require,
    run,
    wait_until,
)

TARGET = Path(os.environ["FENCE_AGENTS_TARGET"])
LAYER = LAB / "agents"
ROUTER, VIRTUAL_IP = "10.77.0.1", "10.77.0.50"
# All durations are in seconds. The deadline covers three turns of 82 s.
DEADLINE = 260
OUTAGE_SECONDS = 15
SCENES_AT_ONCE = 10
# Pairs start one at a time. Otherwise their device checks are slow, which hides a turn that is derived from them.
STARTING = threading.Lock()
# The parameters for one node. `{bmc}` and `{vm}` stand for the address of its BMC and for its id in Proxmox.
AGENTS = {
    "ipmilan": "ip={bmc} lanplus=1 ipmitool_path=/opt/rig/programs/ipmitool",
    "redfish": "ip={bmc} ssl_insecure=1",
    "pve": f"ip={HYPERVISOR} ipport=443 ssl_insecure=1 pve_node_auto=1 vmtype=qemu plug={{vm}}",
    "virsh": f"ip={HYPERVISOR} ssh_path=/opt/rig/programs/ssh plug={{node}}",
}
# Further parameters for a noisy device, and the text that the agent then logs in every call.
NOISE = {
    "ipmilan": ("verbose=1", "Unable to Get Channel Cipher Suites"),
    "redfish": ("verbose=1 verbose_level=0", "Parse error: Ignoring"),
    "pve": ("", "ERROR: Cannot parse json"),
    "virsh": ("verbose=1 verbose_level=0", "Parse error: Ignoring"),
}
OUTAGES = {"refusing": "reject with tcp reset", "silent": "drop"}


class Scene(NamedTuple):
    agent: str
    quirk: str
    fault: str


# The longest scenes come first. With `on-hangs` the host stays off, and with `on-hangs-but-works` it gets power.
SCENES = [
    Scene("ipmilan", "on-hangs-but-works", "freeze"),
    Scene("ipmilan", "on-hangs", "freeze"),
    Scene("pve", "refusing", "split"),
    Scene("redfish", "silent", "split"),
    Scene("ipmilan", "silent", "crash"),
    Scene("redfish", "refusing", "power-loss"),
    Scene("pve", "silent", "power-loss"),
    Scene("virsh", "refusing", "crash"),
    *(Scene(agent, "slow", "split") for agent in AGENTS),
    *(Scene(agent, quirk, "freeze") for quirk in ("noisy", "ordinary") for agent in AGENTS),
]


class Wrong(Exception):
    """A failure of the programs under test."""


def check(is_right: bool, error: str) -> None:
    if not is_right:
        raise Wrong(error)


def expect(what: str, condition: Callable[[], bool]) -> None:
    check(wait_until(condition, DEADLINE, period=0.5), f"this did not happen within {DEADLINE} s: {what}")


def prepare_lab(programs: Path) -> None:
    mount_lab()
    scripts = [Path(__file__).parent / name for name in ("ipmitool", "ssh", "../judge/guest/server")]
    for path in (programs / "hearth", programs / "hearthd", *scripts):
        shutil.copy(path, PROGRAMS)
    for package in (TARGET / "packages").glob("*.deb"):
        require(run("dpkg-deb", "--extract", package, LAYER))
    # This compiles the libraries once, instead of once on each host.
    libraries = f"PYTHONPATH={LAYER}/usr/share/fence:{LAYER}/usr/lib/python3/dist-packages"
    require(run("env", "-i", libraries, LAYER / "usr/sbin/fence_redfish", "--action=metadata"))
    request = ("openssl", "req", "-x509", "-newkey", "rsa:2048", "-nodes", "-subj", "/CN=device")
    require(run(*request, "-keyout", LAB / "key", "-out", LAB / "certificate"))


def device_parameters(scene: Scene, node: str) -> str:
    bmc = next(address for address, name in BMCS.items() if name == node)
    noise = NOISE[scene.agent][0] if scene.quirk == "noisy" else ""
    return f"{AGENTS[scene.agent].format(bmc=bmc, vm=bmc[-3:], node=node)} username=root password=secret {noise}"


class Node(Machine):
    def __init__(self, name: str, bridges: list[str], scene: Scene) -> None:
        super().__init__(name, int(name[-1]), {"eth0": f"10.77.0.1{name[-1]}/24"}, bridges, [LAYER])
        self.is_isolated = False
        # Held while the power or the isolation changes.
        self.lock = threading.Lock()
        settings = "cluster shop\nnode web1 web2\nbcast eth0\nauto_failback off\n"
        for node, peer in (("web1", "web2"), ("web2", "web1")):
            parameters = device_parameters(scene, peer)
            settings += f"stonith_host {node} fence_{scene.agent} pcmk_host_list={peer} {parameters}\n"
        # libcurl looks up the name of the host, and that query must not go to this machine's name server.
        self.disk.write("/etc/hosts", f"127.0.0.1 localhost {name}\n")
        self.disk.write("/etc/resolv.conf", "nameserver 127.0.0.1\n")
        self.disk.write("/etc/ha.d/ha.cf", settings, 0o600)
        self.disk.write("/etc/ha.d/authkeys", "auth 1\n1 sha256 Zm9yIHRoZSBmZW5jZSBhZ2VudHMgb25seQ\n", 0o600)
        self.disk.write("/etc/ha.d/haresources", f"web1 {VIRTUAL_IP}/24/eth0 page\n")
        self.disk.write("/etc/systemd/system/page.service", "[Service]\nExecStart=/opt/rig/programs/server 80\n")
        self.disk.write("/opt/rig/system/hearthd.service", (REPOSITORY / "etc/hearthd.service").read_text())
        self.disk.replace("/usr/bin/hearth").symlink_to("/opt/rig/programs/hearth")
        self.disk.replace("/usr/sbin/hearthd").symlink_to("/opt/rig/programs/hearthd")

    def power_on(self) -> None:
        super().power_on()
        self.isolate(self.is_isolated)
        # fence_virsh needs a pseudo-terminal.
        require(self.shell(f"ln -sf pts/ptmx /dev/ptmx; ip route add default via {ROUTER}; systemctl start hearthd"))

    def isolate(self, is_isolated: bool) -> None:
        """Blocks or allows the traffic with other isolated hosts."""
        self.is_isolated = is_isolated
        if self.process:
            require(run("bridge", "link", "set", "dev", self.ports[0], "isolated", "on" if is_isolated else "off"))

    def status(self) -> dict[str, Any]:
        """Returns the status, which is empty if the daemon does not respond."""
        result = self.shell("hearth status --json")
        return json.loads(result.stdout) if result.returncode == 0 else {}

    def sees_peer(self) -> bool:
        return [node["state"] for node in self.status().get("nodes", []) if node["online"]] == ["active"] * 2

    def has_checked_device(self) -> bool:
        devices = self.status().get("fencing", {}).get("devices", [])
        return any(device.get("checked_ms") is not None for device in devices)

    def has_virtual_ip(self) -> bool:
        return bool(self.process) and VIRTUAL_IP in self.local_addresses()


class Pair:
    """Two nodes, and a router that is also the client and the host of the fence device."""

    def __init__(self, scene: Scene) -> None:
        self.scene = scene
        self.began = time.monotonic()
        self.events: list[str] = []
        self.took_over_early = False
        bridges = add_bridges(1)
        self.nodes = {name: Node(name, bridges, scene) for name in ("web1", "web2")}
        self.router = Machine("router", 9, {"eth0": f"{ROUTER}/24"}, bridges)
        self.router.power_on()
        self.device = Device(self.router, scene.quirk, self.switch, self.log)

    def log(self, text: str) -> None:
        self.events.append(f"    {time.strftime('%T')} {text}\n")

    def switch(self, name: str, is_on: bool) -> None:
        node = self.nodes[name]
        with node.lock:
            if not is_on:
                is_first = len(self.device.off_commands) == 1
                self.took_over_early |= is_first and name == "web1" and self.nodes["web2"].has_virtual_ip()
                node.power_off()
            elif not node.process and not self.device.is_closed.is_set():
                node.power_on()
        self.log(f"{name} is {'on' if is_on else 'off'}")

    def split(self, is_split: bool) -> None:
        for node in self.nodes.values():
            with node.lock:
                node.isolate(is_split)

    def server(self) -> str:
        """Returns the node that responds at the virtual IP, or an empty string."""
        try:
            with self.router.open_socket() as connection:
                connection.settimeout(1)
                connection.connect((VIRTUAL_IP, 80))
                return connection.recv(100).decode().partition(" ")[0]
        except OSError:
            return ""

    def start(self) -> None:
        for node in self.nodes.values():
            node.power_on()
        expect("web1 serves", lambda: self.server() == "web1")
        for node in self.nodes.values():
            expect(f"{node.name} is ready", lambda node=node: node.sees_peer() and node.has_checked_device())
        if self.scene.quirk == "noisy":
            options = "\n".join(device_parameters(self.scene, "web1").split())
            result = self.nodes["web2"].shell(f"echo '{options}\naction=status' | fence_{self.scene.agent}")
            if result.returncode or NOISE[self.scene.agent][1] not in result.stderr:
                raise LabError(f"the agent has failed, or is not noisy: {result.stderr}")

    def inject_fault(self) -> None:
        owner, fault = self.nodes["web1"], self.scene.fault
        self.log(f"fault: {fault}")
        if fault == "split":
            self.split(True)
        elif fault == "freeze":
            (owner.cgroup / "cgroup.freeze").write_text("1")
        else:
            owner.power_off()
            self.device.is_on["web1"] = fault == "crash"

    def play(self) -> None:
        device, (_, quirk, fault) = self.device, self.scene
        with STARTING:
            self.start()
            # These results are evaluated last, so that a failed check does not hide the result of the failover.
            test = self.nodes["web2"].shell("hearth fence test web1")
            checks = [each for node in self.nodes.values() for each in node.status()["fencing"]["devices"]]
        if quirk in OUTAGES:
            device.disconnect(OUTAGES[quirk])
        self.inject_fault()
        if quirk in OUTAGES:
            check(not wait_until(self.nodes["web2"].has_virtual_ip, OUTAGE_SECONDS), "web2 took over without a fence")
            device.reconnect()
            self.log("the device is reachable")

        if fault == "split":
            expect("a node is switched off", lambda: bool(device.off_commands))
        victim = device.off_commands[0] if fault == "split" else "web1"
        survivor = self.nodes["web2" if victim == "web1" else "web1"]
        commands = device.off_commands
        expect(f"{survivor.name} serves", lambda: survivor.name in commands or self.server() == survivor.name)
        self.log(f"{self.server() or 'no node'} serves")

        # A second command could come from an agent that is still running, or from the node that has booted.
        wait_until(lambda: survivor.name in commands, SLOW_SECONDS + BOOT_SECONDS + 15 if fault == "split" else 5)
        check(survivor.name not in commands, "the nodes have switched each other off")
        self.split(False)
        # A hanging BMC and the noisy Redfish BMC do not boot the host again.
        if not quirk.startswith("on-hangs") and self.scene != ("redfish", "noisy", "freeze"):
            expect(f"{victim} rejoins", survivor.sees_peer)
        expect(f"{survivor.name} still serves", lambda: self.server() == survivor.name)

        # A host that has power again after a failed `reboot` looks like one that was never off.
        counts = (0,) if fault == "power-loss" else (1, 2) if quirk == "on-hangs-but-works" else (1,)
        check(commands in [[victim] * count for count in counts], f"the device has switched off {commands}")
        check(not self.took_over_early, "web2 had the virtual IP before web1 was off")
        check(test.returncode == 0, f"`hearth fence test web1` failed: {test.stdout}{test.stderr}")
        check(all(each.get("works") is not False for each in checks), f"the device counts as broken: {checks}")

    def remove(self, logs: Path) -> None:
        self.device.close()
        for node in self.nodes.values():
            with node.lock:
                node.remove(logs)
        self.router.remove(logs)
        (logs / "events").write_text("".join(self.events))


def play(scene: Scene) -> bool:
    """Returns true if the scene has passed."""
    name = "-".join(scene)
    shutil.rmtree(logs := TARGET / name, ignore_errors=True)
    pair, error = Pair(scene), ""
    try:
        pair.play()
    except (Wrong, LabError) as failure:
        error = f"{''.join(pair.events)}    {failure}\n    The logs are in {logs}.\n"
    finally:
        pair.remove(logs)
    print(f"{name:36} {time.monotonic() - pair.began:4.0f} s  {'FAILED' if error else 'ok'}\n{error}", end="")
    return not error


def main() -> int:
    names = {"-".join(scene): scene for scene in SCENES}
    parser = argparse.ArgumentParser(prog="tests/namespaces/fence-agents/run", description=__doc__)
    parser.add_argument("programs", type=Path, help="the directory with hearth and hearthd")
    parser.add_argument("words", nargs="*", metavar="word", help=f"a part of the names {', '.join(names)}")
    options = parser.parse_args()
    if unknown := [word for word in options.words if not any(word in name for name in names)]:
        parser.error(f"no scene has {', '.join(unknown)} in its name")

    began = time.monotonic()
    prepare_lab(options.programs)
    chosen = [scene for name, scene in names.items() if any(word in name for word in options.words or [""])]
    with ThreadPoolExecutor(SCENES_AT_ONCE) as pool:
        failures = list(pool.map(play, chosen)).count(False)
    print(f"{len(chosen) - failures} passed, {failures} failed. It took {time.monotonic() - began:.0f} s.")
    return 1 if failures else 0


if __name__ == "__main__":
    sys.exit(main())
