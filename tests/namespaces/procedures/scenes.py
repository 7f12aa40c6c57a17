"""Plays the commands of the manual's guide, its tests and its procedures. Each scene gets new hosts."""

import argparse
import re
import shutil
import sys
import time
from collections.abc import Callable
from pathlib import Path

from machine import REPOSITORY, LabError
from network import PACKAGES, Network, expect, prepare_lab
from pages import Command, Manual, Wrong
from postgresql import scene_postgresql

BOTH = ("web1", "web2")
SECOND_SERVICE = "Add a second service"
PATCH = "Patch and reboot the nodes"
REPLACE = "Replace a dead node"
ADDRESS = "Change a node's address"
MAJORITY = "Recover when the majority is gone"


def install(network: Network, manual: Manual, *nodes: str) -> None:
    network.play(manual.guide, "Install the software", 1, on=nodes)


def build_pair(network: Network, manual: Manual) -> None:
    install(network, manual, *BOTH)
    network.play(manual.guide, "Set up the cluster", 1, 2)
    network.expect_served("the start", "web1")
    network.type("web1", "apt upgrade")
    network.expect_served("a package upgrade on the owner", "web1")
    network.expect_healthy(*BOTH)
    expect_no_mail(network)


def expect_mail(network: Network, *alerts: str) -> None:
    for alert in alerts:
        expect(f"a mail reports {alert}", lambda alert=alert: f"Subject: hearth: {alert} " in network.mail())


def expect_no_mail(network: Network) -> None:
    if network.mail():
        raise Wrong(f"planned work has raised an alert:\n{network.mail()}")


def expect_forecast(network: Network, owner: str, successor: str | None) -> None:
    """Waits until the owner predicts this result of its own loss."""

    def is_predicted() -> bool:
        losses = [loss for group in network[owner].status().get("groups", []) for loss in group["losses"]]
        return [loss["successor"] for loss in losses if loss["node"] == owner] == [successor]

    expect(f"{owner} predicts a failover to {successor or 'no node'}", is_predicted)


def expect_offline(network: Network, observer: str, *names: str) -> None:
    """Waits until every heartbeat path to these nodes counts as dead."""

    def are_silent() -> bool:
        nodes = [node for node in network[observer].status().get("nodes", []) if node["name"] in names]
        return bool(nodes) and all(link["state"] == "dead" for node in nodes for link in node["links"])

    expect(f"{observer} has lost {' and '.join(names)}", are_silent)


def fail_over(network: Network, owner: str, successor: str) -> None:
    """Checks that the status is healthy and predicts a failover, and that this failover really happens."""
    network.expect_healthy(owner, successor)
    expect_forecast(network, owner, successor)
    network[owner].power_off()
    network.expect_served(f"{owner} loses power", owner, successor)


def scene_pair(network: Network, manual: Manual) -> None:
    network.play(manual.guide, "Test the alerts", 1)
    if not all("Subject: hearth: test " in network[name].mail() for name in BOTH):
        raise Wrong("a node has sent no test alert")
    network.play(manual.guide, "Prove the failover", 1)
    network.forget_responses()
    fail_over(network, "web1", "web2")
    network.play(manual.guide, "Prove the failover", 2)
    expect_mail(network, "node-lost", "takeover shop")
    network["web1"].power_on()
    network.play(manual.guide, "Prove the failover", 3)
    network.expect_served("the move back", "web2", "web1")
    network.type("web1", "hearth owns shop")
    network.type("web2", "hearth owns shop || echo $?", "1")

    network.type("web1", "systemctl kill --signal=STOP nginx")
    expect_mail(network, "resource-failed")
    network.expect_served("nginx hangs", "web1")
    network.type("web1", "hearth clear")
    network.expect_healthy(*BOTH)
    network.type("web1", "ip route add blackhole 10.77.0.1")
    network.expect_served("web1 loses the router", "web1", "web2")

    network.type("web1", "ip route del blackhole 10.77.0.1; hearth clear")
    network.expect_healthy(*BOTH)
    network.type("web2", "echo nonsense >>/etc/nginx/nginx.conf; systemctl kill --signal=KILL nginx")
    network.expect_served("nginx cannot start again", "web2", "web1")
    for name in BOTH:
        expect(
            f"{name} reports the failover",
            lambda name=name: "from web2 to web1" in (network[name].status().get("last_failover") or ""),
        )


def scene_tests(network: Network, manual: Manual) -> None:
    web1, web2 = network["web1"], network["web2"]

    def prepare(*served: str) -> None:
        network.play(manual.tests, "Test your cluster", 1)
        network.expect_served("before the test", *served)
        expect_forecast(network, "web1", "web2")

    prepare("web1")
    network.play(manual.tests, "Stop the daemon", 1)
    network.expect_served("test 1", "web1", "web2")

    prepare("web2", "web1")
    web1.set_link(False)
    network.expect_served("test 2", "web1", "web2")
    expect_forecast(network, "web2", None)
    web1.set_link(True)

    prepare("web2", "web1")
    web1.power_off()
    network.expect_served("test 3", "web1", "web2")
    web1.power_on()

    prepare("web2", "web1")
    web1.power_off()
    web2.power_off()
    web2.power_on()
    network.expect_served("test 3, when only web2 returns", "web1", "web2")
    web1.power_on()

    prepare("web2", "web1")
    for cable in (1, 0):
        web1.set_link(False, cable)
    network.expect_served("test 4", "web1", "web2")
    network.type("web1", "until ! systemctl --quiet is-active nginx; do sleep 0.2; done")
    for cable in (1, 0):
        web1.set_link(True, cable)

    prepare("web2", "web1")
    before = web1.type("cat /run/nginx.pid").stdout
    network.play(manual.tests, "Kill the daemon", 1)
    network.expect_healthy(*BOTH)
    network.type("web1", "cat /run/nginx.pid", before)
    network.expect_served("test 5", "web1")


def exchange_names(text: str) -> str:
    return re.sub("web[12]", lambda name: "web2" if name[0] == "web1" else "web1", text)


def scene_patch(network: Network, manual: Manual) -> None:
    network.play(manual.guide, PATCH, 1, 2, 3, 4)
    for number in (1, 2, 3):
        for command in manual.guide.block(PATCH, number):
            host, text, *shown = map(exchange_names, (command.host or "", command.text, *command.shown))
            network.execute(network[host], Command(host, text, shown))
    network.expect_served("patching both nodes", "web1", "web2")
    expect_no_mail(network)
    fail_over(network, "web2", "web1")


def scene_patch_goes_wrong(network: Network, manual: Manual) -> None:
    network.play(manual.guide, PATCH, 1, 2, 3)
    network.type("web2", "echo nonsense >>/etc/nginx/nginx.conf")
    network.type("web1", f"! {manual.guide.block(PATCH, 4)[0].text}")
    network.expect_served("the patched node cannot start nginx", "web1")

    def is_backup_ready() -> bool:
        return network["web1"].status()["groups"][0]["standbys"] == ["web2"]

    expect("web2 no longer counts as ready", lambda: not is_backup_ready())
    network.type("web2", "sed -i /nonsense/d /etc/nginx/nginx.conf; hearth clear")
    expect("web2 is ready again", is_backup_ready)

    network.play(manual.guide, PATCH, 1)
    expect_forecast(network, "web1", None)
    network["web1"].power_off()
    network.type("web2", "hearth list", "shop - stopped ...")
    network.type("web2", "hearth node online web2")
    network.expect_served("the owner dies while web2 is drained", "web1", "web2")
    network["web1"].power_on()
    fail_over(network, "web2", "web1")


def nginx_workers(network: Network, name: str) -> str:
    """Returns the process ids of the workers, which a reload replaces."""
    return network[name].type("pgrep -P $(cat /run/nginx.pid)").stdout


def scene_reload(network: Network, manual: Manual) -> None:
    master, workers = network["web1"].type("cat /run/nginx.pid").stdout, nginx_workers(network, "web1")
    network.play(manual.guide, "Reload the service", 1)
    network.type("web1", "nginx -T", "client_max_body_size 20m;")
    expect("nginx is reloaded", lambda: nginx_workers(network, "web1") != workers)
    network.type("web1", "cat /run/nginx.pid", master)
    network.expect_served("the reload", "web1")
    expect_no_mail(network)
    fail_over(network, "web1", "web2")


def scene_second_service(network: Network, manual: Manual) -> None:
    is_active = "systemctl --quiet is-active memcached"
    drop_ins = "/etc/systemd/system/memcached.service.d"
    for name in BOTH:
        # These hosts have no /dev/ptmx, without which systemd cannot give a unit its own /dev.
        network.type(name, f"mkdir {drop_ins}; printf '[Service]\\nPrivateDevices=no\\n' >{drop_ins}/rig.conf")
    network.play(manual.guide, SECOND_SERVICE, 1, on=BOTH)
    network.play(manual.guide, SECOND_SERVICE, 2)
    network.type("web1", is_active)
    network.type("web2", f"! {is_active}")
    network.expect_served("the second service", "web1")
    expect_no_mail(network)
    fail_over(network, "web1", "web2")
    network.type("web2", is_active)


def scene_certificate(network: Network, manual: Manual) -> None:
    network.play(manual.guide, "Renew a certificate", 1, on=("web2",))
    network.type("web2", "mkdir live; echo new >1.pem; ln -s ../1.pem live/fullchain.pem; ln -s ../1.pem live/privkey.pem")
    workers = nginx_workers(network, "web1")
    hook = "RENEWED_LINEAGE=live /etc/letsencrypt/renewal-hooks/deploy/hearth"
    network.type("web2", hook)
    for name in BOTH:
        network.type(name, "cat /etc/nginx/tls/*.pem", "new", "new")
    expect("nginx is reloaded", lambda: nginx_workers(network, "web1") != workers)
    network.type("web2", "! systemctl --quiet is-active nginx")
    network.expect_served("the renewal", "web1")
    network.expect_healthy(*BOTH)
    expect_no_mail(network)
    network["web1"].power_off()
    network.type("web2", f"! {hook}")


def scene_unattended(network: Network, manual: Manual) -> None:
    network.play(manual.procedures, "Upgrade and reboot unattended", 1, on=BOTH)
    script = "/usr/local/sbin/reboot-if-required"
    network.type("web1", script)
    network.expect_served("no reboot is required", "web1")
    for name in BOTH:
        network.type(name, "touch /run/reboot-required")
    network["web1"].type(script)
    expect_offline(network, "web2", "web1")
    network.type("web2", f"! {script}")
    network["web1"].finish_reboot()
    network.expect_served("web1 reboots, and web2 waits", "web1", "web2")
    network.expect_healthy(*BOTH)
    network["web2"].type(script)
    network["web2"].finish_reboot()
    network.expect_served("web2 reboots", "web2", "web1")
    fail_over(network, "web1", "web2")


def scene_replace(network: Network, manual: Manual) -> None:
    fail_over(network, "web1", "web2")
    network.add("web1")
    install(network, manual, "web1")
    network.play(manual.procedures, REPLACE, 1)
    network.expect_served("the new node joins", "web2")
    network.play(manual.procedures, REPLACE, 2)
    network.forget_responses()
    fail_over(network, "web2", "web1")


def change_addresses(network: Network, manual: Manual, last_byte: int) -> None:
    paths = "".join(f"ucast eth{index} 10.{77 + index}.0.{host}\n" for index in (0, 1) for host in (10, 11))
    network.type("web1", f"printf '{paths}' >>/etc/ha.d/ha.cf; hearth apply")
    network.expect_healthy(*BOTH)
    network.type("web1", "sed -i /^bcast/d /etc/ha.d/ha.cf; hearth apply")
    network.expect_healthy(*BOTH)
    network.play(manual.procedures, ADDRESS, 1)
    network["web2"].addresses = {"eth0": f"10.77.0.{last_byte}/24", "eth1": f"10.78.0.{last_byte}/24"}
    network.type("web2", "systemctl reboot")
    # These hosts reboot within deadtime, which no real one does.
    expect_offline(network, "web1", "web2")
    network.play(manual.procedures, ADDRESS, 2)


def scene_address(network: Network, manual: Manual) -> None:
    change_addresses(network, manual, 21)
    network.play(manual.procedures, ADDRESS, 3)
    network.type("web2", "echo '# A later change.' >>/etc/ha.d/ha.cf; hearth apply; grep 10.78.0.21 /etc/ha.d/ha.cf")
    network.expect_served("the change of address", "web1")
    expect_no_mail(network)
    fail_over(network, "web1", "web2")


def scene_address_mistyped(network: Network, manual: Manual) -> None:
    change_addresses(network, manual, 31)
    network.type("web2", "systemctl enable --now hearthd")
    network.type("web2", "hearth status", "...no heartbeats arrive from web1...")
    network.type("web2", "systemctl stop hearthd; sed -i 's/0.21$/0.31/' /etc/ha.d/ha.cf")
    network.play(manual.procedures, ADDRESS, 2, 3)
    network.expect_served("the corrected change", "web1")
    fail_over(network, "web1", "web2")


def scene_majority(network: Network, manual: Manual) -> None:
    network.add("web3")
    install(network, manual, "web3")
    network.type("web3", "systemctl disable --now nginx")
    network.type("web1", "echo 'stateless nginx' >>/etc/ha.d/ha.cf; hearth apply")
    network.type("web1", "hearth node add web3 --ssh web3")
    network.expect_healthy("web1", "web2", "web3")
    network.type("web1", "hearth move shop web2")
    network.expect_served("three nodes", "web1", "web2")

    for name in ("web2", "web3"):
        network[name].power_off()
    expect_offline(network, "web1", "web2", "web3")
    network.type("web1", "hearth status", "...hearth node confirm-off...")
    if network.client.fetch():
        raise Wrong("a node is serving without a majority")
    network.play(manual.procedures, MAJORITY, 1)
    network.expect_served("the survivor continues", "web2", "web1")

    network["web2"].power_on()
    network.type("web2", "hearth list", "shop web1 running ...")
    expect_forecast(network, "web1", None)
    network["web3"].power_on()
    network.play(manual.procedures, MAJORITY, 2)
    network.expect_served("the lost nodes return", "web1")
    fail_over(network, "web1", "web2")


def play_recipe(network: Network, manual: Manual, heading: str, group: str, request: str, unit: str) -> None:
    """Adds the group of a recipe. `request` must succeed on the client after the service is lost, and after a power loss."""

    def expect_owner(owner: str) -> None:
        network.type(owner, "hearth list", f"{group} {owner} running ...")
        expect(f"`{request}` succeeds", lambda: network["client"].type(request).returncode == 0)

    network.play(manual.services, heading, 1, on=BOTH)
    network.play(manual.services, heading, 2)
    expect_owner("web1")
    network.type("web1", f"systemctl mask --runtime --now {unit}")
    expect_owner("web2")
    network["web1"].power_off()
    network["web1"].power_on()
    network.type("web1", "hearth list", f"{group} web2 running ...")
    network.type("web2", "hearth clear")
    network.type("web2", "hearth list", f"{group} web2 running * yes (web1)")
    network["web2"].power_off()
    expect_owner("web1")


def scene_dns(network: Network, manual: Manual) -> None:
    network.type("client", "apt install bind9-dnsutils")
    request = "dig +short +time=1 @10.77.0.53 localhost | grep -x 127.0.0.1"
    play_recipe(network, manual, "DNS server", "dns", request, "named")


def scene_samba(network: Network, manual: Manual) -> None:
    network.type("client", "apt install smbclient")
    play_recipe(network, manual, "Samba", "files", "timeout 5 smbclient -N -L 10.77.0.45", "smbd")


def scene_slow_recovery(network: Network, manual: Manual) -> None:
    network.play(manual.services, "Slow crash recovery", 1, on=BOTH)
    drop_in = "/etc/systemd/system/nginx.service.d/slow.conf"
    settings = "[Service]\\nExecStartPre=sleep 100\\nRestart=always\\n"
    network.type("web2", f"printf '{settings}' >{drop_in}; systemctl daemon-reload")
    # Hearth's drop-in overrides that of the site.
    network.type("web2", "systemctl show --property=Restart nginx", "Restart=no")
    network["web1"].power_off()
    network.type("web2", "hearth status", "...Hearth is waiting for it...")
    network.expect_served("a start of 100 s", "web1", "web2")


SCENES: dict[str, Callable[[Network, Manual], None]] = {
    "pair": scene_pair,
    "tests": scene_tests,
    "patch": scene_patch,
    "patch-goes-wrong": scene_patch_goes_wrong,
    "reload": scene_reload,
    "certificate": scene_certificate,
    "second-service": scene_second_service,
    "unattended": scene_unattended,
    "replace": scene_replace,
    "address": scene_address,
    "address-mistyped": scene_address_mistyped,
    "majority": scene_majority,
    "dns": scene_dns,
    "samba": scene_samba,
    "slow-recovery": scene_slow_recovery,
    "postgresql": lambda network, _: scene_postgresql(network),
}


def play(name: str, manual: Manual, logs: Path) -> bool:
    """Returns true if the scene has passed."""
    print(f"{name}:")
    shutil.rmtree(logs, ignore_errors=True)
    logs.mkdir(parents=True)
    with (logs / "commands").open("w") as transcript:
        network = Network(lambda text: print(text, file=transcript, flush=True))
        try:
            # The database scene sets up a cluster of its own.
            if name != "postgresql":
                build_pair(network, manual)
            SCENES[name](network, manual)
        except (Wrong, LabError) as error:
            print(f"WRONG: {error}\nThe commands and the logs are in {logs}.")
            return False
        finally:
            network.remove(logs)
    return True


def main() -> int:
    parser = argparse.ArgumentParser(prog="tests/namespaces/procedures/run", description=__doc__)
    parser.add_argument("programs", type=Path, help="the directory with hearth and hearthd")
    parser.add_argument("scenes", nargs="*", metavar="scene", help=f"{', '.join(SCENES)}; by default all")
    parser.add_argument("--manual", type=Path, default=REPOSITORY / "docs", help="the directory of the manual")
    options = parser.parse_intermixed_args()
    if unknown := set(options.scenes) - SCENES.keys():
        parser.error(f"there is no scene {', '.join(sorted(unknown))}")

    began = time.monotonic()
    manual = Manual(options.manual)
    prepare_lab(options.programs)
    failed = [name for name in options.scenes or SCENES if not play(name, manual, PACKAGES.with_name(name))]
    if not failed and not options.scenes:
        unplayed = [block for page in vars(manual).values() for block in page.unplayed()]
        failed += [f"no scene plays {block}" for block in unplayed]
    verdict = f"FAILED: {'; '.join(failed)}" if failed else "All scenes passed"
    print(f"{verdict}. It took {time.monotonic() - began:.0f} s.")
    return 1 if failed else 0


if __name__ == "__main__":
    sys.exit(main())
