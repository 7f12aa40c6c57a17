"""Tests replicated PostgreSQL under faults, or measures it beside Patroni."""

import argparse
import random
import sys
from pathlib import Path

import outside_the_set
import psycopg2
from cluster import run_cluster
from compare import compare
from faults import FAULTS, SIMPLE_FAULTS
from hearth_manager import Hearth, copy_programs
from hosts import LAYOUTS, Failure, Installation, Site
from judge import Judge
from machine import LabError, mount_lab
from output import report
from patroni_manager import SHORTEST_TIMERS, Patroni


def parse_round(text: str) -> str:
    if text not in FAULTS and not set(text.split("+")) <= SIMPLE_FAULTS.keys():
        raise argparse.ArgumentTypeError(f"{text} is neither a fault nor a combination of faults that can overlap")
    return text


def parse_options() -> argparse.Namespace:
    parser = argparse.ArgumentParser(prog="tests/namespaces/postgresql/run", description=__doc__)
    parser.add_argument("programs", type=Path, help="the directory with hearth and hearthd")
    commands = parser.add_subparsers(dest="command", required=True)
    judge = commands.add_parser("judge", help="play random faults, and check that no acknowledged write is lost")
    scene = commands.add_parser("outside-the-set", help="show that the judge catches a promotion outside the set")
    benchmark = commands.add_parser("compare", help="measure Hearth and Patroni")
    for command in (judge, scene, benchmark):
        command.set_defaults(layout="witness")
        command.add_argument("--bindir", type=Path, help="use these programs of PostgreSQL, and RHEL's directories")
    judge.add_argument("--layout", choices=LAYOUTS, default="witness")
    judge.add_argument("--minutes", type=float, default=10, help="begin no round after this time (default: 10)")
    judge.add_argument("--seed", type=int, default=random.randrange(1_000_000))
    judge.add_argument(
        "--fault",
        type=parse_round,
        action="append",
        default=[],
        metavar="NAME",
        help=f"play only this fault; repeatable, and A+B overlaps two: {', '.join(FAULTS)}",
    )
    judge.add_argument("--patroni", action="store_true", help="judge Patroni with its shortest lease instead")
    benchmark.add_argument("--runs", type=int, default=5)
    options = parser.parse_args()
    if options.command == "judge" and options.patroni and options.layout == "fenced":
        parser.error("Patroni needs three nodes")
    if options.command == "compare" and options.runs < 1:
        parser.error("--runs must be at least 1")
    return options


def run_command(options: argparse.Namespace) -> None:
    mount_lab()
    installation = Installation.rhel(options.bindir) if options.bindir else Installation.debian()
    layers = [copy_programs(options.programs)]

    def create_site() -> Site:
        return Site(options.layout, installation, layers)

    if options.command == "compare":
        compare(create_site, options.runs)
    elif options.command == "outside-the-set":
        hearth = Hearth(create_site())
        with run_cluster(hearth, options.command, has_direct_clients=True) as cluster:
            outside_the_set.play(cluster, hearth)
    else:
        report(f"layout {options.layout}, seed {options.seed}, {installation.programs}")
        manager = Patroni(create_site(), SHORTEST_TIMERS) if options.patroni else Hearth(create_site())
        with run_cluster(manager, f"{options.layout}-{options.seed}", has_direct_clients=True) as cluster:
            judge = Judge(cluster, options.seed)
            try:
                judge.run(options.minutes, options.fault)
            finally:
                judge.print_counts()


def main() -> int:
    options = parse_options()
    try:
        run_command(options)
    except (Failure, psycopg2.Error) as error:
        print(f"FAILED: {error}")
        return 1
    except (LabError, FileNotFoundError) as error:
        print(f"error: {error}", file=sys.stderr)
        return 2
    print("PASSED")
    return 0


if __name__ == "__main__":
    sys.exit(main())
