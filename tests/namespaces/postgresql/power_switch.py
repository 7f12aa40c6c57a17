"""The fence device of the fenced pair: a power switch on the client's address, for the agent `fence_switch`."""

import socket
import threading
from contextlib import suppress

from hosts import CLIENT_ADDRESS, Site
from machine import REPOSITORY
from output import report

AGENT = "/usr/sbin/fence_switch"
# Seconds from switching a node on until its systemd starts. A node that returned at once would cancel its own fence.
FIRMWARE_DELAY = 3


class PowerSwitch(threading.Thread):
    def __init__(self, site: Site) -> None:
        super().__init__(daemon=True)
        self.site = site
        self.fences = 0
        # The boot of each node that was switched on after its latest fence.
        self.boots: dict[str, threading.Timer] = {}
        for node in site.nodes:
            node.disk.write(AGENT, (REPOSITORY / "tests/namespaces/judge/guest/fence_switch").read_text(), 0o755)
        self.listener = site.client.call_in_network(lambda: socket.create_server((CLIENT_ADDRESS, 23)))

    def describe_devices(self) -> str:
        """Returns the lines for ha.cf."""
        first, second = (node.name for node in self.site.nodes)
        return "".join(
            f"stonith_host {user} fence_switch ip={CLIENT_ADDRESS} plug={target} pcmk_host_list={target}\n"
            for user, target in ((first, second), (second, first))
        )

    def run(self) -> None:
        while True:
            connection, _ = self.listener.accept()
            with connection, suppress(OSError):
                connection.settimeout(2)
                words = connection.recv(100).decode().split()
                connection.sendall(f"{self.switch(*words) if len(words) == 2 else 'ready'}\n".encode())

    def switch(self, action: str, name: str) -> str:
        """Carries out an action, and returns `on` or `off`."""
        node = self.site[name]
        if action in ("off", "reboot"):
            if boot := self.boots.pop(name, None):
                boot.cancel()
            node.set_outlet(False)
            self.fences += 1
            report(f"  {name} is fenced")
        if action in ("on", "reboot") and name not in self.boots:
            boot = self.boots[name] = threading.Timer(FIRMWARE_DELAY, node.set_outlet, [True])
            boot.daemon = True
            boot.start()
        return "on" if node.has_supply and (node.is_outlet_on or name in self.boots) else "off"
