"""Runs containers and Compose projects as services. Each scene gets new hosts, which are those of the procedures."""

import argparse
import shutil
import sys
from collections.abc import Callable
from pathlib import Path

from machine import PROGRAMS, LabError, require

sys.path.append(str(Path(__file__).parents[1] / "procedures"))

from network import PACKAGES, VIRTUAL_IP, Host, Network, expect, prepare_lab
from pages import Wrong

BOTH = ("web1", "web2")
SETUP = f"hearth setup web1 web2 --yes --name till --address {VIRTUAL_IP}/24 --alert root"
# The hosts lack this capability, so they cannot give it to a container.
RUN_OPTIONS = "--cap-drop MKNOD --network host --restart always --stop-signal KILL -v /var/log:/log"
# Every start of the web server leaves a line on its host.
SERVER = "#!/bin/busybox sh\necho started >>/log/starts\nexec /bin/busybox httpd -f -h /www\n"
# The worker crashes until the web server has been up for a while, and relies on its restart policy.
PROJECT = """\
version: "3"
x-common: &common
  cap_drop: [MKNOD]
  stop_signal: SIGKILL
  volumes: ["/var/log:/log"]
services:
  web:
    <<: *common
    image: till
    command: /serve
    restart: always
    ports: ["80:80"]
    healthcheck: {test: [CMD, /bin/busybox, test, "!", -e, /log/sick], interval: 1s, retries: 2}
  worker:
    <<: *common
    image: tools
    command: [/bin/busybox, sh, -c, "rm /tried || { touch /tried; exit 1; }; exec sleep 9999"]
    restart: unless-stopped
  migration:
    <<: *common
    image: tools
    command: [/bin/busybox, "true"]
"""
UNIT = """\
[Unit]
Requires=docker.service
After=docker.service
[Service]
Type=oneshot
RemainAfterExit=yes
ExecStart=/usr/bin/docker-compose --file=/opt/till/docker-compose.yml up --detach
ExecStop=/usr/bin/docker-compose --file=/opt/till/docker-compose.yml stop
"""
# A complete system does this at every boot. It frees the addresses that containers had before a power failure.
PODMAN_BOOT = """\
[Unit]
Before=hearthd.service
[Service]
Type=oneshot
RemainAfterExit=yes
ExecStart=systemd-tmpfiles --boot --remove podman.conf
"""
# The hosts are containers themselves, without key rings, overlays and cgroup controllers.
ENGINE_FILES = {
    "/etc/docker/daemon.json": '{"storage-driver": "vfs", "exec-opts": ["native.cgroupdriver=cgroupfs"]}',
    "/etc/containers/containers.conf": "[containers]\nkeyring = false\npids_limit = 0\ndefault_ulimits = []\n"
    '[engine]\nevents_logger = "file"\ncgroup_manager = "cgroupfs"\n',
    "/etc/containers/storage.conf": '[storage]\ndriver = "vfs"\nrunroot = "/run/containers"\ngraphroot = "/var/lib/pods"\n',
}


class Pair(Network):
    """Two nodes with Hearth, an engine, the images `till` and `tools`, and the project in /opt/till."""

    def add(self, name: str) -> Host:
        host = Host(name, self.bridges)
        host.devices = {"full": "/dev/full", "tty": "/dev/tty"}
        # Without these, systemd would unmount the network namespaces of containers before it stops the services.
        for unit in ("sysinit.target", "local-fs.target"):
            host.disk.write(f"/opt/rig/system/{unit}", Path("/lib/systemd/system", unit).read_text())
        host.power_on()
        self.hosts[name] = host
        return host

    def install(self, engine: str) -> None:
        self.engine = engine
        for name in BOTH:
            disk = self[name].disk
            for path, text in ENGINE_FILES.items():
                disk.write(path, text)
            disk.write("/opt/till/docker-compose.yml", PROJECT)
            disk.write("/opt/image/serve", SERVER, 0o755)
            disk.write("/opt/image/www/index.html", f"Hello from {name}\n")
            disk.write("/var/log/starts", "")
            if (PROGRAMS / "docker-compose").exists():
                disk.replace("/usr/local/lib/docker/cli-plugins/docker-compose").symlink_to(
                    "/opt/rig/programs/docker-compose"
                )
            self.type(name, "apt install ./hearth_0.deb")
            self.type(name, "mkdir /opt/image/bin; cd /opt/image/bin; cp /bin/busybox .; ln -s busybox sh")
            if engine == "docker":
                for unit in ("docker.service", "docker.socket", "containerd.service"):
                    lines = Path("/lib/systemd/system", unit).read_text().splitlines(keepends=True)
                    disk.write(f"/opt/rig/system/{unit}", "".join(line for line in lines if "modprobe" not in line))
                self.type(name, "systemctl daemon-reload; systemctl enable --now containerd docker")
            else:
                disk.replace("/usr/sbin/dockerd")
                disk.write("/etc/systemd/system/podman-boot.service", PODMAN_BOOT)
                self.type(name, "systemctl add-wants multi-user.target podman-boot; systemctl start podman-boot")
            self.import_image(name, "till")
            self.import_image(name, "tools")

    def import_image(self, name: str, image: str) -> None:
        self.type(name, f"tar -C /opt/image -c . | {self.engine} import --message {image} - {image}")

    def configure(self, file: str, text: str) -> None:
        """Starts a cluster with these resources, which are monitored every second."""
        for name in BOTH:
            disk = self[name].disk
            disk.write(
                "/etc/ha.d/ha.cf", "node web1 web2\nbcast eth0 eth1\nping 10.77.0.1\nauto_failback off\nmonitor 1s\n"
            )
            disk.write("/etc/ha.d/authkeys", "auth 1\n1 sha256 the-key-of-two-hosts-with-engines\n", 0o600)
            disk.write(f"/etc/ha.d/{file}", text)
            self.type(name, "systemctl enable --now --no-block hearthd")

    def starts(self, name: str) -> int:
        return self[name].disk.path("/var/log/starts").read_text().count("\n")

    def running(self, name: str) -> str:
        """Returns the names of the running containers, except one that does not belong to the cluster."""
        result = self[name].shell(f"{self.engine} ps --format '{{{{.Names}}}}'")
        require(result)
        return result.stdout.replace("bystander\n", "")

    def expect_status(self, name: str, text: str) -> None:
        expect(f"the status reports: {text}", lambda: text in self[name].shell("hearth status").stdout)

    def expect_idle(self, name: str, event: Callable[[], object]) -> None:
        """Checks that a backup node starts no container during an event, or until it is ready again."""
        starts = self.starts(name)
        event()
        self.expect_healthy(*BOTH)
        if self.starts(name) != starts or self.running(name):
            raise Wrong(f"a second copy has started on {name}")


def survive_faults(pair: Pair) -> None:
    """Moves the service from web1, reboots its owner, and cuts the power of one node and then of both."""
    pair.expect_served("the start", "web1")
    pair.expect_healthy(*BOTH)
    pair.type("web1", "hearth move --from web1")
    pair.expect_served("a move", "web1", "web2")
    if pair.engine == "docker":
        pair.expect_idle("web1", lambda: pair.type("web1", "systemctl restart docker"))

    pair.expect_idle("web2", lambda: pair.type("web2", "systemctl reboot"))
    pair.expect_served("a reboot", "web2", "web1")

    pair["web1"].power_off()
    pair.expect_served("a power failure", "web1", "web2")
    pair.expect_idle("web1", pair["web1"].power_on)

    starts = sum(map(pair.starts, BOTH))
    for action in (Host.power_off, Host.power_on):
        for name in BOTH:
            action(pair[name])
    pair.forget_responses()
    pair.expect_healthy(*BOTH)
    if sum(map(pair.starts, BOTH)) != starts + 1:
        raise Wrong("after a power failure of both nodes, the service has not started exactly once")


def find_roles(pair: Pair) -> tuple[str, str]:
    """Returns the owner and the backup node."""
    return BOTH if pair.client.owners() == {"web1"} else (BOTH[1], BOTH[0])


def expect_recovery(pair: Pair, pattern: str) -> None:
    """Kills the container with this pattern in its name, and then restarts the engine. The service must return each time."""
    owner, _ = find_roles(pair)
    pair.type(owner, f"{pair.engine} kill $({pair.engine} ps -q --filter name={pattern})")
    expect(f"{pattern} runs again", lambda: any(pattern in pair.running(name) for name in BOTH))
    pair.forget_responses()
    pair.type(find_roles(pair)[0], "systemctl restart docker")
    pair.forget_responses()


def play_project(pair: Pair, engine: str) -> None:
    pair.install(engine)
    # The project is already running on the node that will be the backup.
    pair.type("web2", f"cd /opt/till; {engine}-compose up -d")
    pair.type("web1", f"{SETUP} --compose /opt/till")
    survive_faults(pair)

    owner, backup = find_roles(pair)
    pair.type(backup, f"{engine} rmi --force tools")
    pair.expect_status(owner, "the image tools is missing")
    pair.import_image(backup, "tools")
    pair.expect_healthy(owner)

    pair.forget_responses()
    pair[owner].disk.write("/var/log/sick", "")
    pair.expect_status(owner, "the health check of")
    expect("the group leaves the sick node", lambda: pair.client.owners() == {backup})


def scene_container(pair: Pair) -> None:
    pair.install("docker")
    for name in BOTH:
        pair.type(name, f"docker create --name till.1 {RUN_OPTIONS} till /serve")
    # The order at shutdown must not depend on the generator, which does not run when a container is added later.
    pair.type("web2", "rm /lib/systemd/system-generators/hearth-generator")
    address = f"primitive address IPaddr2 params ip={VIRTUAL_IP} cidr_netmask=24"
    pair.configure(
        "resources.crm", f"{address}\nprimitive web heartbeat:container params 1=till.1\ngroup till address web\n"
    )
    survive_faults(pair)
    expect_recovery(pair, "till.1")

    owner, backup = find_roles(pair)
    pair.type(backup, "docker start till.1")
    expect("a copy that was started by hand is stopped", lambda: not (pair.running(owner) and pair.running(backup)))
    pair.forget_responses()
    owner, backup = find_roles(pair)
    pair.type(backup, "docker rm till.1")
    pair.expect_status(owner, "there is no container till.1")


def scene_unit(pair: Pair) -> None:
    pair.install("docker")
    for name in BOTH:
        pair[name].disk.write("/etc/systemd/system/till.service", UNIT)
        pair.type(name, f"docker run -d --name bystander {RUN_OPTIONS} tools /bin/busybox sleep 9999")
    pair.configure("haresources", f"web1 {VIRTUAL_IP}/24 systemd:till\n")
    survive_faults(pair)
    expect_recovery(pair, "worker")

    _, backup = find_roles(pair)
    pair.type(backup, "cd /opt/till; docker-compose up -d")
    expect("a copy that was started by hand is stopped", lambda: not pair.running(backup))
    for name in BOTH:
        pair.type(name, "docker ps --filter name=bystander --format '{{.Names}}'", "bystander")


def scene_agent(pair: Pair) -> None:
    pair.install("docker")
    pair.configure(
        "resources.crm",
        f"primitive address IPaddr2 params ip={VIRTUAL_IP} cidr_netmask=24\ngroup till address web\n"
        f'primitive web docker params image=till:latest reuse=1 run_opts="{RUN_OPTIONS}" run_cmd=/serve\n',
    )
    survive_faults(pair)
    owner, backup = find_roles(pair)
    pair.type(backup, "docker rmi --force till")
    pair.expect_status(owner, "No such image")


SCENES: dict[str, Callable[[Pair], None]] = {
    "docker": lambda pair: play_project(pair, "docker"),
    "podman": lambda pair: play_project(pair, "podman"),
    "container": scene_container,
    "unit": scene_unit,
    "agent": scene_agent,
}


def play(name: str, logs: Path) -> bool:
    """Returns true if the scene has passed."""
    print(f"{name}:")
    shutil.rmtree(logs, ignore_errors=True)
    logs.mkdir(parents=True)
    with (logs / "commands").open("w") as transcript:
        pair = Pair(lambda text: print(text, file=transcript, flush=True))
        try:
            SCENES[name](pair)
        except (Wrong, LabError) as error:
            print(f"WRONG: {error}\nThe commands and the logs are in {logs}.")
            return False
        finally:
            pair.remove(logs)
    return True


def main() -> int:
    parser = argparse.ArgumentParser(prog="tests/namespaces/engines/run", description=__doc__)
    parser.add_argument("programs", type=Path, help="the directory with hearth and hearthd")
    parser.add_argument("scenes", nargs="*", metavar="scene", help=f"{', '.join(SCENES)}; by default all")
    parser.add_argument(
        "--compose-plugin", type=Path, help="the program behind `docker compose`, which Debian 12 lacks"
    )
    options = parser.parse_intermixed_args()
    if unknown := set(options.scenes) - SCENES.keys():
        parser.error(f"there is no scene {', '.join(sorted(unknown))}")

    prepare_lab(options.programs)
    if options.compose_plugin:
        shutil.copy(options.compose_plugin, PROGRAMS / "docker-compose")
    failed = [name for name in options.scenes or SCENES if not play(name, PACKAGES.with_name(name))]
    print(f"FAILED: {', '.join(failed)}." if failed else "All scenes passed.")
    return 1 if failed else 0


if __name__ == "__main__":
    sys.exit(main())
