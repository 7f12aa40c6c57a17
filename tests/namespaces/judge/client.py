"""The other machine of a site. It requests the services, and is also the ping node and the power switch."""

import ctypes
import socket
import threading
import time
from collections.abc import Callable
from concurrent.futures import ThreadPoolExecutor
from dataclasses import dataclass

from machine import SERIAL_NUMBERS, LabError, require, run
from model import Site, Target

CLONE_NEWNET = 0x40000000
# All durations are in seconds.
PERIOD = 0.2
# The kernel completes a connection at once, but a response waits until the server gets a processor.
CONNECT_TIMEOUT = 0.15
RESPONSE_TIMEOUT = 2
# A process that has served for less time was still part of a takeover, so its replacement is not a restart.
SETTLED_TIME = 2
POWER_SWITCH_PORT = 23


@dataclass
class Tally:
    outage: float = 0
    delay: float = 0
    restarts: int = 0


class Requester:
    """Requests one service again and again. It never asks a cluster manager."""

    def __init__(self, target: Target, processor_wait: Callable[[], float], log: Callable[[str], None]) -> None:
        self.target = target
        self.processor_wait = processor_wait
        self.log = log
        self.tally = Tally()
        # The last response, which is empty after a failed request.
        self.response = ""

    def server(self) -> str:
        return self.response.partition(" ")[0]

    def request(self) -> str:
        family = socket.AF_INET6 if ":" in self.target.address else socket.AF_INET
        try:
            with socket.socket(family) as connection:
                connection.setsockopt(socket.SOL_SOCKET, socket.SO_BINDTODEVICE, f"eth{self.target.network}".encode())
                connection.settimeout(CONNECT_TIMEOUT)
                connection.connect((self.target.address, self.target.port))
                connection.settimeout(RESPONSE_TIMEOUT)
                return connection.recv(100).decode().strip()
        except OSError:
            return ""

    def run(self, is_finished: threading.Event) -> None:
        process, first_at, last_at = "", 0.0, 0.0
        waited = None
        while not is_finished.is_set():
            began, tally = time.monotonic(), self.tally
            response = self.request()
            if response != self.response:
                self.log(f"  {self.target.address}: {response or 'no response'}")
            self.response = response
            if response and response != process:
                is_same_boot = response.split()[:2] == process.split()[:2]
                tally.restarts += is_same_boot and last_at - first_at >= SETTLED_TIME
                process, first_at = response, began
            if response:
                last_at, waited = began, None
                time.sleep(PERIOD)
                continue

            waited = self.processor_wait() if waited is None else waited
            time.sleep(PERIOD / 2)
            previous, waited = waited, self.processor_wait()
            elapsed = time.monotonic() - began
            tally.outage += elapsed
            # A boot resets a host's counter.
            tally.delay += min(max(waited - previous, 0), elapsed)


class Client:
    """A network namespace that only some threads of the judge are in."""

    def __init__(self, site: Site, bridges: list[str], requesters: list[Requester]) -> None:
        self.requesters = requesters
        self.is_finished = threading.Event()
        self.threads: list[threading.Thread] = []
        self.listener: socket.socket | None = None
        # Threads and processes inherit the namespace of the thread that creates them.
        self.inside = ThreadPoolExecutor(1)
        namespace = self.inside.submit(enter_new_network).result()

        outside, inside = "", "link set lo up\n"
        for network, address in site.client.items():
            port = f"c{next(SERIAL_NUMBERS)}"
            outside += f"link add {port} type veth peer name eth{network} netns {namespace}\n"
            outside += f"link set {port} master {bridges[network]} up\n"
            inside += f"address add {address} dev eth{network}\nlink set eth{network} up\n"
        inside += "".join(f"route add {target.address} dev eth{target.network}\n" for target in site.targets)
        require(run("ip", "-batch", "-", stdin=outside))
        require(self.inside.submit(run, "ip", "-batch", "-", stdin=inside).result())
        for requester in requesters:
            self.threads.append(threading.Thread(target=requester.run, args=(self.is_finished,), daemon=True))
            self.inside.submit(self.threads[-1].start).result()

    def serve_power_switch(self, switch: Callable[[str, str], str]) -> None:
        """Passes the action and the node of each request of a fence device to `switch`, and responds with its result."""
        self.listener = listener = self.inside.submit(socket.create_server, ("", POWER_SWITCH_PORT)).result()

        def serve() -> None:
            while not self.is_finished.is_set():
                try:
                    connection, _ = listener.accept()
                    with connection:
                        connection.settimeout(RESPONSE_TIMEOUT)
                        action, _, node = connection.recv(100).decode().strip().partition(" ")
                        connection.sendall(f"{switch(action, node) if node else 'ready'}\n".encode())
                except OSError:
                    pass

        # This thread stays outside of the namespace, because it connects hosts to the bridges.
        self.threads.append(threading.Thread(target=serve, daemon=True))
        self.threads[-1].start()

    def close(self) -> None:
        self.is_finished.set()
        if self.listener:
            self.listener.shutdown(socket.SHUT_RDWR)
            self.listener.close()
        for thread in self.threads:
            thread.join()
        self.inside.shutdown()


def enter_new_network() -> int:
    """Moves the calling thread into a new network namespace, and returns the thread's id."""
    if ctypes.CDLL(None).unshare(CLONE_NEWNET):
        raise LabError("cannot create the client's network namespace")
    return threading.get_native_id()
