"""One site under one manager: its hosts, cables, power and client, and what can be observed there."""

import os
import shutil
import threading
import time
from collections import Counter
from collections.abc import Callable
from concurrent.futures import Future, ThreadPoolExecutor
from pathlib import Path
from typing import Any

from client import Client, Requester, Tally
from devices import SerialCable
from hosts import RESET_REQUEST, SERIAL_DEVICE, SLOW_MARKER, Host
from machine import add_bridges, remove_bridges, require
from model import Manager, Observation, Site, StartFailed

# All durations are in seconds.
SAMPLE_PERIOD = 0.3
# The firmware and then the driver reset the network card, so a direct cable gains and loses its carrier twice.
FLAPS = (0.5, 0.5, 1, 1)


class Cluster:
    def __init__(self, manager: Manager, site: Site, logs: Path, is_hearth: bool) -> None:
        self.manager = manager
        self.site = site
        self.logs = logs
        # True in the run that is judged, even while it is still under the old manager before a migration.
        self.is_hearth = is_hearth
        # The unit of the manager that is in charge.
        self.unit = manager.name
        # What the import and `hearth check` have printed.
        self.report = ""
        # Changes Hearth's hosts before their daemons start.
        self.mutate: Callable[[Cluster], None] = lambda _: None
        # State that the site keeps for `inspect`.
        self.inspection: Any = None
        self.observation = Observation()
        self.active: list[set[str]] = []
        self.began = time.monotonic()
        self.is_finished = threading.Event()
        self.background = ThreadPoolExecutor(8)
        self.tasks: list[Future[None]] = []
        logs.mkdir(parents=True, exist_ok=True)

        self.bridges = add_bridges(max(map(len, site.nodes.values())))
        # In the order of `site.nodes`, except that a site may swap nodes that are interchangeable.
        self.hosts = [Host(manager, site, name, self.bridges) for name in site.nodes]
        # The hosts whose end of a direct cable is lit.
        self.lit: set[Host] = set()
        self.serial = SerialCable() if site.has_serial_cable else None
        for host, path in zip(self.hosts, self.serial.paths if self.serial else []):
            host.devices[SERIAL_DEVICE] = path
        self.requesters = [Requester(target, self.processor_wait, self.log) for target in site.targets]
        self.client = Client(site, self.bridges, self.requesters)
        if site.has_power_switch:
            self.client.serve_power_switch(self.switch_power)
        self.sampler = self.background.submit(self.sample_until_finished)

    def log(self, text: str) -> None:
        with (self.logs / "events").open("a") as log:
            log.write(f"{time.strftime('%T')} {time.clock_gettime(time.CLOCK_BOOTTIME):.2f} {text}\n")

    def start(self) -> None:
        """Starts the old manager, or Hearth in the run that is judged."""
        if not self.is_hearth:
            self.manager.start(self)
            return

        for host in self.hosts:
            host.install_hearth()
        self.boot_all()
        self.report = self.manager.convert(self)
        self.mutate(self)
        self.check_files()
        self.unit = "hearthd"
        for host in self.hosts:
            require(host.shell("systemctl enable --quiet --now --no-block hearthd"))

    def check_files(self) -> None:
        for host in self.hosts:
            result = host.shell("hearth check 2>&1")
            self.report += result.stdout
            # With 1, the files are valid, but data waits for proof.
            if result.returncode not in (0, 1):
                raise StartFailed(f"hearth check failed on {host.name}: {' '.join(result.stdout.split())}")

    def update_carriers(self) -> None:
        """Gives each interface a carrier if its cable is plugged in, and a direct cable's other end is lit too."""
        for host in self.hosts:
            with host.lock:
                for network in range(len(host.addresses)):
                    peers = [each for each in self.hosts if each is not host and network in self.site.direct_networks]
                    is_lit = all(peer in self.lit and network not in peer.pulled for peer in peers)
                    host.set_carrier(network, is_lit and network not in host.pulled)

    def set_lit(self, host: Host, is_lit: bool) -> None:
        (self.lit.add if is_lit else self.lit.discard)(host)
        self.update_carriers()

    def boot_all(self) -> None:
        self.lit = set(self.hosts)
        for host in self.hosts:
            with host.lock:
                host.is_booting = True
                host.power_on()
                host.is_booting = False

    def boot(self, host: Host) -> None:
        try:
            for step, seconds in enumerate(FLAPS):
                self.set_lit(host, step % 2 == 0)
                time.sleep(seconds)
            with host.lock:
                if host.process or not host.has_power_cord or self.is_finished.is_set():
                    return
                if self.serial:
                    self.serial.reset(self.hosts.index(host))
                host.power_on()
            self.set_lit(host, True)
            self.log(f"  {host.name} has booted")
        finally:
            host.is_booting = False

    def cut_power(self, host: Host) -> None:
        with host.lock:
            host.diary.update(host.has_process)
            host.diary.interrupt(host.power_off)
            if self.serial:
                self.serial.reset(self.hosts.index(host))
        self.set_lit(host, False)

    def switch_power(self, action: str, name: str) -> str:
        """Carries out an action of the power switch, and returns `on` or `off`."""
        self.log(f"  power of {name}: {action}")
        host = next(host for host in self.hosts if host.name == name)
        if action not in ("on", "status"):
            self.cut_power(host)
        if action not in ("off", "status") and host.has_power_cord and not host.process and not host.is_booting:
            host.is_booting = True
            self.tasks.append(self.background.submit(self.boot, host))
        return "on" if host.process or host.is_booting else "off"

    def processor_wait(self) -> float:
        return sum(host.processor_wait() for host in self.hosts)

    def sample_until_finished(self) -> None:
        while not self.is_finished.wait(SAMPLE_PERIOD):
            for host in self.hosts:
                host.diary.update(host.has_process)
                if host.process and not host.is_booting and self.wants_reset(host):
                    self.switch_power("reset", host.name)

            observation, active = self.observation, [host.active_resources() for host in self.hosts]
            counts = Counter(resource for resources in active for resource in resources)
            if max(counts.values(), default=0) > 1:
                # The nodes are read one after another, so a move can look like two owners once, but not twice.
                active = [first & host.active_resources() for first, host in zip(active, self.hosts)]
                counts = Counter(resource for resources in active for resource in resources)
            observation.copies = dict(Counter(observation.copies) | counts)
            if active != self.active:
                self.log(
                    "  active: " + "; ".join(f"{h.name} {' '.join(sorted(a))}" for h, a in zip(self.hosts, active))
                )
            self.active = active

    def wants_reset(self, host: Host) -> bool:
        """Returns true if the host has shut down, or has called `reboot`."""
        return not host.is_running() or os.path.exists(host.live_path(RESET_REQUEST))

    def is_busy(self) -> bool:
        for task in [self.sampler, *self.tasks]:
            if task.done():
                task.result()
        return any(host.is_booting or host.diary.operations for host in self.hosts)

    def servers(self) -> dict[str, str]:
        return {requester.target.address: requester.server() for requester in self.requesters}

    def set_slow(self, is_slow: bool) -> None:
        for host in self.hosts:
            marker = host.disk.path(SLOW_MARKER)
            if is_slow:
                marker.touch()
            else:
                marker.unlink(missing_ok=True)

    def begin_event(self) -> None:
        # What is active now counts, or chance would decide whether the first sample still sees it.
        self.observation = Observation(copies=Counter(resource for active in self.active for resource in active))
        self.site.begin_event(self)
        self.restart_clock()

    def restart_clock(self) -> None:
        """Counts the event's duration and outages from now on."""
        self.began = time.monotonic()
        for requester in self.requesters:
            requester.tally = Tally()

    def observe(self) -> Observation:
        """Returns what has happened since the event."""
        observation = self.observation
        observation.duration = time.monotonic() - self.began
        observation.servers = self.servers()
        for requester in self.requesters:
            address, tally = requester.target.address, requester.tally
            observation.outages[address], observation.delays[address] = tally.outage, tally.delay
            observation.restarts[address] = tally.restarts
        for host in self.hosts:
            killed, harms = host.diary.take()
            observation.killed |= killed
            observation.harms |= harms
        observation.details = self.site.inspect(self)
        return observation

    def save_status(self) -> None:
        """Adds the view of each Hearth node to its logs."""
        for host in self.hosts:
            with host.lock:
                if host.is_running():
                    host.shell("exec >>/var/log/status 2>&1\ndate\nhearth status || true")

    def remove(self) -> None:
        self.is_finished.set()
        self.client.close()
        self.background.shutdown()
        if self.report:
            (self.logs / "report").write_text(self.report)
        for name in ("ha.cf", "haresources", "resources.crm"):
            if (path := self.hosts[0].disk.path(f"/etc/ha.d/{name}")).exists():
                shutil.copy(path, self.logs)
        for host in self.hosts:
            host.remove(self.logs)
        if self.serial:
            self.serial.close()
        remove_bridges(self.bridges)
