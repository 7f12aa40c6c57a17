"""A pair of nodes with Heartbeat's files, built from one value of each dimension."""

from events import Events, Timing
from heartbeat.draw import Values
from heartbeat.scripts import DELAYS, Service
from hosts import DATA_DIRECTORY, DISK_DEVICE, SERIAL_DEVICE, Host
from model import Event, Site, Target

NAMES = ["h1", "h2"]
ROUTER = "192.0.2.254"
POWER_SWITCH_FILE = "/etc/ha.d/power-switch.cf"
FIRST, SECOND = Target("192.0.2.80", 80), Target("192.0.2.81", 81)
# keepalive, deadtime and initdead, in milliseconds.
TIMERS = {"short": (500, 4000, 10000), "long": (1000, 12000, 30000)}
# The seconds for which a node of Hearth lets its peer fence first, in addition to deadtime.
FENCE_TURN = 60
CONSENT_SCENE = "migrate-unfenced"


class Pair(Site):
    def __init__(self, label: str, values: Values, scenes: list[str], delay: int | None = None) -> None:
        """`delay` replaces the number of seconds that a slow service needs."""
        self.values = values
        self.chosen_scenes = scenes
        self.name = "_".join([label, *values.values()])
        self.description = f"{values} {delay}"
        cabling, layout = values["cabling"], values["layout"]

        self.direct_networks = (1,) if "direct" in cabling or cabling == "peer" else ()
        self.has_serial_cable = "serial" in cabling
        self.has_bridge = cabling == "bridge"
        self.has_disk = layout in ("disk", "reversed")
        self.has_power_switch = "fence" in values["guard"]
        networks = ["192.0.2", *["198.51.100"] * len(self.direct_networks)]
        self.nodes = {name: {f"eth{i}": f"{net}.{name[1:]}/24" for i, net in enumerate(networks)} for name in NAMES}
        self.client = {0: f"{ROUTER}/24"}
        self.targets = [FIRST, SECOND] if layout == "groups" else [FIRST]

        self.scripts = []
        if layout != "address":
            delay = DELAYS.get(values["actions"], 0) if delay is None else delay
            flaws = (values["directory"], values["status"], values["actions"], delay)
            self.scripts.append(Service("shop", FIRST.port, DATA_DIRECTORY if self.has_disk else "", *flaws))
        if layout == "groups":
            self.scripts.append(Service("wiki", SECOND.port))
        self.services = tuple(script.name for script in self.scripts)
        self.cost = 4 * (delay or 0) + 3 * self.timing().takeover

    def start_time(self) -> float:
        return max((script.delay for script in self.scripts), default=0)

    def sleep_time(self) -> float:
        """Returns for how many seconds a script itself sleeps, rather than a unit that it calls."""
        return self.start_time() if self.values["actions"] == "slow" else 0

    def fence_turn(self) -> float:
        return FENCE_TURN + TIMERS[self.values["timers"]][1] / 1000 if self.has_power_switch else 0

    def timing(self) -> Timing:
        keepalive, deadtime, initdead = (milliseconds / 1000 for milliseconds in TIMERS[self.values["timers"]])
        # Heartbeat waits for 10 s when both nodes start together, and restarts both after a split.
        return Timing(
            start=16,
            handover=6,
            takeover=deadtime + 4 + 8 * ("ping" in self.values["guard"]) + (FENCE_TURN + 5) * self.has_power_switch,
            rejoin=14,
            reconnect=deadtime + 20,
            lone_boot=initdead + 12,
            jitter=keepalive,
        )

    def scenes(self) -> dict[str, list[Event]]:
        events = Events(NAMES, self.timing())
        is_unfenced_disk = self.has_disk and not self.has_power_switch
        return events.classic_scenes() | ({CONSENT_SCENE: events.consent_scene()} if is_unfenced_disk else {})

    def default_scenes(self) -> list[str]:
        return self.chosen_scenes

    def install(self, host: Host) -> None:
        disk = host.disk
        disk.write("/etc/ha.d/ha.cf", self.ha_cf(host.name))
        disk.write("/etc/ha.d/haresources", self.haresources())
        disk.write("/etc/ha.d/authkeys", "auth 1\n1 sha1 a-key-that-only-the-judge-uses\n", 0o600)
        disk.write(POWER_SWITCH_FILE, f"{self.switch_values(host.name)}\n", 0o600)
        for script in self.scripts:
            script.install(disk)
        if not self.scripts:
            disk.write("/etc/systemd/system/proxy.service", f"[Service]\nExecStart=/opt/rig/server {FIRST.port}\n")
            disk.enable("proxy")

    def switch_values(self, name: str) -> str:
        """Returns the parameters of the power switch on a node, in the order in which the plugin lists them."""
        targets = [each for each in NAMES if each != name or self.values["cabling"] != "peer"]
        return " ".join([ROUTER, *targets])

    def ha_cf(self, name: str) -> str:
        values = self.values
        peer = 3 - int(name[1:])
        serial = ["baud 19200", f"serial /dev/{SERIAL_DEVICE}"]
        paths = {
            "switch": ["bcast eth0"],
            "direct": ["bcast eth1"],
            "direct+switch": ["bcast eth1", "mcast eth0 239.0.0.43 694 1 0"],
            "serial": serial,
            "serial+direct": [*serial, "bcast eth1"],
            "bridge": ["bcast br0"],
            "peer": [f"ucast eth0 192.0.2.{peer}", f"ucast eth1 198.51.100.{peer}"],
        }
        lines = ["logfile /var/log/ha-log", "debugfile /var/log/ha-debug"]
        lines += [
            f"{key} {ms / 1000:g}" for key, ms in zip(("keepalive", "deadtime", "initdead"), TIMERS[values["timers"]])
        ]
        lines += [*paths[values["cabling"]], f"auto_failback {values['failback']}", *(f"node {each}" for each in NAMES)]
        if "ping" in values["guard"]:
            lines += [f"ping {ROUTER}", "respawn hacluster /usr/libexec/heartbeat/ipfail"]
        if values["guard"] == "fence":
            lines.append(f"stonith external/power-switch {POWER_SWITCH_FILE}")
        elif self.has_power_switch:
            user = name if values["cabling"] == "peer" else "*"
            lines.append(f"stonith_host {user} external/power-switch {self.switch_values(name)}")
        return "".join(f"{line}\n" for line in lines)

    def haresources(self) -> str:
        interface = "br0" if self.has_bridge else "eth0"
        first, second = (f"IPaddr::{target.address}/24/{interface}" for target in (FIRST, SECOND))
        disk = f"Filesystem::/dev/{DISK_DEVICE}::{DATA_DIRECTORY}::ext4"
        service = self.scripts[0].script_name() if self.scripts else ""
        return {
            "passive": f"h1 {first} {service}\n",
            "groups": f"h1 {first} {service}\nh2 {second} wiki\n",
            # Heartbeat cannot find a bridge by itself.
            "address": f"h1 {first if self.has_bridge else FIRST.address}\n",
            "disk": f"h1 {first} {disk} {service}\n",
            "reversed": f"h1 {disk} {service} {first}\n",
        }[self.values["layout"]]
