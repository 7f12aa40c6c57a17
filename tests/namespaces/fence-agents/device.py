"""One HTTPS server that stands in for the BMCs and the hypervisor of a pair, and really switches its hosts."""

import json
import ssl
import threading
from collections.abc import Callable
from contextlib import suppress
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer

from machine import LAB, Machine, require

HYPERVISOR = "10.77.0.100"
BMCS = {"10.77.0.101": "web1", "10.77.0.102": "web2"}
VM_IDS = {"101": "web1", "102": "web2"}
SLOW_SECONDS = 11
BOOT_SECONDS = 10


class Device(ThreadingHTTPServer):
    """The power state of both nodes. `quirk` names the misbehaviour of the device, if any."""

    def __init__(self, host: Machine, quirk: str, switch: Callable[[str, bool], None], log: Callable[[str], None]):
        super().__init__(("", 443), Handler, bind_and_activate=False)
        self.host, self.quirk, self.switch, self.log = host, quirk, switch, log
        self.is_on = {"web1": True, "web2": True}
        # The target of each power-off command.
        self.off_commands: list[str] = []
        self.is_closed = threading.Event()

        require(host.shell("".join(f"ip address add {each}/24 dev eth0\n" for each in (HYPERVISOR, *BMCS))))
        context = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
        context.load_cert_chain(LAB / "certificate", LAB / "key")
        self.socket.close()
        self.socket = context.wrap_socket(host.open_socket(), server_side=True, do_handshake_on_connect=False)
        self.socket.bind(self.server_address)
        self.socket.listen()
        threading.Thread(target=self.serve_forever, daemon=True).start()

    def disconnect(self, verdict: str) -> None:
        """Applies an nftables verdict to all requests. The host still responds to pings as the router."""
        chain = "chain input { type filter hook input priority 0; tcp dport 443 " + verdict + "; }"
        require(self.host.shell(f"nft 'table ip outage {{ {chain}; }}'"))

    def reconnect(self) -> None:
        require(self.host.shell("nft delete table ip outage"))

    def execute(self, action: str, node: str, sender: str) -> None:
        """Executes `on`, `off` or `destroy`. Only `destroy` waits until the power is off."""
        self.log(f"{sender} sends `{action} {node}`")
        if action != "on":
            self.off_commands.append(node)
            (cut := threading.Thread(target=self.cut_power, args=(node,))).start()
            if action == "destroy":
                cut.join()
            return

        if self.quirk != "on-hangs" and not self.is_on[node]:
            self.is_on[node] = True
            threading.Thread(target=self.boot, args=(node,)).start()
        if self.quirk.startswith("on-hangs"):
            self.is_closed.wait()

    def boot(self, node: str) -> None:
        # A host that rejoined while the agent was still running would make the failover unnecessary.
        if not self.is_closed.wait(None if self.quirk == "on-hangs-but-works" else BOOT_SECONDS) and self.is_on[node]:
            self.switch(node, True)

    def cut_power(self, node: str) -> None:
        if not self.is_closed.wait(SLOW_SECONDS if self.quirk == "slow" else 0):
            self.switch(node, False)
            self.is_on[node] = False

    def close(self) -> None:
        self.is_closed.set()
        self.shutdown()
        self.server_close()


class Handler(BaseHTTPRequestHandler):
    server: Device

    def handle(self) -> None:
        # An agent can be killed, or lose its power, in the middle of a request.
        with suppress(OSError):
            super().handle()

    def do_GET(self) -> None:
        self.body = self.rfile.read(int(self.headers.get("Content-Length", 0)))
        api, *path = self.path.strip("/").split("/")
        code, data = {"power": self.serve_scripts, "redfish": self.serve_redfish, "api2": self.serve_proxmox}[api](path)
        if code:
            body = (data if isinstance(data, str) else json.dumps(data)).encode()
            self.send_response(code)
            self.send_header("Content-Length", str(len(body)))
            self.end_headers()
            self.wfile.write(body)

    do_POST = do_GET

    def log_message(self, *_: object) -> None:
        pass

    def execute(self, action: str, node: str) -> None:
        self.server.execute(action, node, self.client_address[0])

    def serve_scripts(self, path: list[str]) -> tuple[int, object]:
        """Serves `ACTION` for ipmitool, and `ACTION/NODE` for ssh."""
        action, node = path[0], BMCS.get(self.connection.getsockname()[0]) or path[1]
        if action != "status":
            self.execute(action, node)
        # The ssh session breaks during `virsh start`. The agent logs an error, and reports success.
        if self.server.quirk == "noisy" and path == ["on", node]:
            return 0, ""
        return 200, "on" if self.server.is_on[node] else "off"

    def serve_redfish(self, path: list[str]) -> tuple[int, object]:
        node, system = BMCS[self.connection.getsockname()[0]], "/redfish/v1/Systems/1"
        if self.command == "POST":
            self.execute({"On": "on", "ForceOff": "off"}[json.loads(self.body)["ResetType"]], node)
            return 204, ""
        if len(path) < 3:
            return 200, {"Systems": {"@odata.id": "/redfish/v1/Systems"}, "Members": [{"@odata.id": system}]}

        data: dict[str, object] = {"PowerState": "On" if self.server.is_on[node] else "Off"}
        # A noisy BMC offers no reset just after a power cut. The agent logs an error, and reports success.
        if self.server.is_on[node] or self.server.quirk != "noisy":
            data["Actions"] = {"#ComputerSystem.Reset": {"target": f"{system}/Actions/ComputerSystem.Reset"}}
        return 200, data

    def serve_proxmox(self, path: list[str]) -> tuple[int, object]:
        states = {vm: "running" if self.server.is_on[node] else "stopped" for vm, node in VM_IDS.items()}
        match path[1:]:
            case ["access", "ticket"]:
                return 200, {"data": {"ticket": "ticket", "CSRFPreventionToken": "token"}}
            case ["nodes"]:
                return 200, {"data": [{"node": "pve1"}, {"node": "pve3"}]}
            case ["nodes", "pve3", *_]:
                # Proxmox responds with 595 for a host that is off.
                return (595, "") if self.server.quirk == "noisy" else (200, {"data": []})
            case ["nodes", _, "qemu"]:
                return 200, {"data": [{"vmid": int(vm), "name": VM_IDS[vm], "status": states[vm]} for vm in VM_IDS]}
            case ["nodes", _, "qemu", vm, "status", "current"]:
                return 200, {"data": {"status": states[vm]}}
            case ["nodes", _, "qemu", vm, "status", "start" | "stop" as action]:
                self.execute("on" if action == "start" else "off", VM_IDS[vm])
                return 200, {"data": "UPID:pve1"}
        return 501, {"data": None}
