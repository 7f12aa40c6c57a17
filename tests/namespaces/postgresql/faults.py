"""The faults. Each function injects one, and registers its repair with the round."""

import signal
import subprocess
import time
from collections.abc import Callable
from concurrent.futures import Future, ThreadPoolExecutor
from contextlib import suppress
from random import Random

import psycopg2
from clients import query
from cluster import Cluster
from hosts import Failure, Host, Process
from machine import wait_until
from manager import DEADLINE
from output import report


class Round:
    """One fault or two overlapping ones, from a healthy cluster to their repair."""

    def __init__(self, cluster: Cluster, primary: Host, random: Random) -> None:
        self.cluster = cluster
        self.site = cluster.site
        self.manager = cluster.manager
        self.random = random
        self.primary = primary
        self.replicas = [node for node in self.site.data_nodes if node is not primary]
        self.repairs: list[Callable[[], object]] = []
        # The repairs that need a host which is not paused.
        self.final_repairs: list[Callable[[], object]] = []
        self.commands: list[Future[subprocess.CompletedProcess[str]]] = []
        self.drained: list[Host] = []
        # The nodes for which this round justifies the state needs_rebuild.
        self.may_need_rebuild: set[Host] = set()

    def pick_data_node(self) -> Host:
        return self.random.choice([self.primary, self.random.choice(self.replicas)])

    def pick_node(self) -> Host:
        """Returns any node, including a witness. The draw is by role, so that a seed means the same on every run."""
        witnesses = [node for node in self.site.nodes if node not in self.site.data_nodes]
        return self.random.choice([self.primary, self.primary, *self.replicas, *witnesses])

    def pick_link(self) -> list[Host]:
        first = self.pick_node()
        return self.random.sample([first, self.random.choice(self.list_peers(first))], 2)

    def list_peers(self, node: Host) -> list[Host]:
        ordered = dict.fromkeys([self.primary, *self.replicas, *self.site.nodes])
        return [peer for peer in ordered if peer is not node]

    def announce(self, text: str, *nodes: Host) -> None:
        report("  " + text.format(*(node.name + " (primary)" * (node is self.primary) for node in nodes)))

    def start_command(self, command: Callable[[], subprocess.CompletedProcess[str]]) -> None:
        """Runs an operator's command in the background, so that a second fault can interrupt it."""
        thread = ThreadPoolExecutor(1)
        self.commands.append(thread.submit(command))
        thread.shutdown(wait=False)

    def repair(self, must_commands_succeed: bool) -> None:
        self.random.shuffle(self.repairs)
        for repair in self.repairs + self.final_repairs:
            repair()
        for command in self.commands:
            result = command.result()
            if result.returncode:
                text = f"the command exited with {result.returncode}: {(result.stdout + result.stderr).strip()}"
                if must_commands_succeed:
                    raise Failure(text)
                report(f"  {text}")
        for node in self.drained:
            self.end_drain(node)

    def end_drain(self, node: Host) -> None:
        if not wait_until(lambda: node.attempt("hearth node online").returncode == 0, DEADLINE, 1):
            node.execute("hearth node online")


def kill(node: Host, is_victim: Callable[[Process], bool]) -> None:
    if not node.kill(is_victim):
        report("  there was no such process")


def cut_power(round: Round, node: Host | None = None) -> None:
    victim = node or round.pick_node()
    round.announce("{} loses power", victim)
    victim.set_supply(False)
    round.repairs.append(lambda: victim.set_supply(True))


def pause(round: Round) -> None:
    node = round.pick_node()
    # The kernel of a paused guest is silent too, whereas that of a stalled host still responds.
    is_silent = round.random.random() < 0.5
    round.announce("{} is paused" + (", with its network" if is_silent else ""), node)
    round.repairs.append(node.freeze())
    if is_silent:
        round.repairs.append(round.site.cut(node, [*round.list_peers(node), round.site.client]))


def isolate(round: Round) -> None:
    node = round.pick_node()
    round.announce("{} is cut off from the other nodes, but not from the clients", node)
    round.repairs.append(round.site.cut(node, round.list_peers(node)))


def unplug(round: Round) -> None:
    node = round.pick_node()
    round.announce("the cable of {} is pulled", node)
    node.set_cable(False)
    round.repairs.append(lambda: node.set_cable(True))


def cut_link(round: Round) -> None:
    first, second = round.pick_link()
    round.announce("the link between {} and {} is cut", first, second)
    round.repairs.append(round.site.cut(first, [second]))


def cut_one_way(round: Round) -> None:
    source, destination = round.pick_link()
    choices = [
        [(source, destination)],
        [(source, peer) for peer in round.list_peers(source)],
        [(peer, destination) for peer in round.list_peers(destination)],
    ]
    directions = round.random.choice(choices)
    for direction in directions:
        round.announce("packets from {} to {} are lost", *direction)
    # Without ARP, the other direction would soon fail too.
    round.repairs.append(round.site.drop(directions, "ether type ip"))


def stall_replication(round: Round) -> None:
    replica = round.random.choice(round.replicas)
    round.announce("port 5432 between {} and {} stalls", round.primary, replica)
    round.repairs.append(round.site.stall_replication(round.primary, [replica]))


def kill_server(round: Round) -> None:
    node = round.pick_data_node()
    servers = [process for process in node.list_processes() if process.name == "postgres"]
    pids = {process.pid for process in servers}
    if round.random.random() < 0.5:
        round.announce("the postmaster of {} is killed", node)
        pids = {process.pid for process in servers if process.parent not in pids}
    else:
        round.announce("all server processes of {} are killed", node)
    kill(node, lambda process: process.pid in pids)


def hang_server(round: Round) -> None:
    node = round.pick_data_node()
    servers = [process for process in node.list_processes() if process.name == "postgres"]
    pids = {process.pid for process in servers}
    postmasters = {process.pid for process in servers if process.parent not in pids}
    round.announce("the postmaster of {} is stopped", node)
    node.kill(lambda process: process.pid in postmasters, signal.SIGSTOP)
    round.repairs.append(lambda: node.kill(lambda process: process.pid in postmasters, signal.SIGCONT))


def kill_daemon(round: Round, node: Host | None = None) -> None:
    victim, unit = node or round.pick_node(), round.manager.unit
    # systemd does not respond on a paused host.
    systemctl = "timeout 3 systemctl"
    if round.random.random() < 0.5:
        round.announce("the daemon of {} is killed, and systemd restarts it", victim)
    else:
        round.announce("the daemon of {} is killed, and stays down", victim)
        directory = f"/run/systemd/system/{unit}.service.d"
        victim.attempt(f"mkdir -p {directory}; printf '[Service]\\nRestart=no\\n' >{directory}/no-restart.conf")
        victim.attempt(f"{systemctl} daemon-reload")
        restart = f"rm -f {directory}/no-restart.conf; systemctl daemon-reload; systemctl start --no-block {unit}"
        round.final_repairs.append(lambda: victim.attempt(restart))
    victim.attempt(f"{systemctl} kill --kill-who=main --signal=KILL {unit}")


def kill_driver(round: Round) -> None:
    node = round.pick_data_node()
    round.announce("the replica driver of {} is killed", node)
    kill(node, lambda process: "--replica-driver" in process.command)


def fill_disk(round: Round) -> None:
    node = round.pick_data_node()
    round.announce("the data disk of {} is full", node)
    round.repairs.append(node.fill_data_disk())
    round.may_need_rebuild.update(round.site.data_nodes)
    # The light load alone would need minutes to use up the WAL segments that already exist.
    with suppress(psycopg2.Error):
        for _ in range(round.random.choice([0, 6, 6])):
            query(round.site, round.primary, "SELECT pg_switch_wal()")
            time.sleep(0.2)


def move(round: Round) -> None:
    target = round.random.choice(round.replicas)
    round.announce("the operator moves the database from {} to {}", round.primary, target)
    round.start_command(lambda: round.manager.move(round.primary, target))


def drain(round: Round) -> None:
    node = round.pick_data_node()
    round.announce("the operator drains {}", node)
    round.start_command(lambda: node.attempt("hearth node drain --timeout 90"))
    round.drained.append(node)


def interrupt_rewind(round: Round) -> None:
    """Makes the primary diverge and fail, and injects a second fault while it is being rewound."""
    old = round.primary
    end_stall = round.site.stall_replication(old, round.replicas)
    time.sleep(0.3)
    round.announce("{} loses power with WAL that no replica has", old)
    old.set_supply(False)
    end_stall()
    new = round.primary = round.cluster.wait_for_writes()
    round.announce("{} boots", old)
    old.set_supply(True)
    # At the speed of the bridge, the rewind would be over within 100 ms.
    round.repairs.append(old.throttle())
    if not wait_until(lambda: round.manager.is_rewinding(old), 40, 0.01):
        report("  no rewind was seen")
        return
    # pg_rewind only reads at first, so early and late faults have different effects.
    time.sleep(round.random.uniform(0, round.random.choice([1, 4])))
    if round.manager.is_rewinding(old):
        round.announce("{} is being rewound", old)
        round.may_need_rebuild.add(old)
    else:
        round.announce("{} has just been rewound", old)
    match round.random.randrange(5):
        case 0:
            cut_power(round, old)
        case 1:
            cut_power(round, new)
        case 2:
            kill_daemon(round, old)
        case 3:
            round.announce("pg_rewind is killed")
            kill(old, lambda process: process.name == "pg_rewind")
        case _:
            round.announce("the link between {} and {} is cut", old, new)
            round.repairs.append(round.site.cut(old, [new]))


def black_out(round: Round) -> None:
    """Cuts the power of all data nodes, at once or so slowly that the first one falls behind, and boots them."""
    random = round.random
    nodes = [round.primary, *(round.replicas if random.random() < 0.5 else round.list_peers(round.primary))]
    gap = random.choice([0, random.uniform(0, 10)])
    for node in random.sample(nodes, len(nodes)):
        round.announce("{} loses power", node)
        node.set_supply(False)
        time.sleep(gap if any(node.is_up for node in nodes) else 1)
    for node in random.sample(nodes, len(nodes)):
        round.announce("{} boots", node)
        node.set_supply(True)
        time.sleep(random.choice([0, random.uniform(0, 15)]))


Fault = Callable[[Round], None]
# These return at once, so that another one can overlap them.
SIMPLE_FAULTS: dict[str, Fault] = {
    "power": cut_power,
    "pause": pause,
    "isolate": isolate,
    "unplug": unplug,
    "link": cut_link,
    "one-way": cut_one_way,
    "stall": stall_replication,
    "kill-server": kill_server,
    "hang-server": hang_server,
    "kill-daemon": kill_daemon,
    "kill-driver": kill_driver,
    "full-disk": fill_disk,
    "move": move,
    "drain": drain,
}
FAULTS: dict[str, Fault] = {**SIMPLE_FAULTS, "rewind": interrupt_rewind, "blackout": black_out}
HEARTH_ONLY = ("kill-driver", "drain")
