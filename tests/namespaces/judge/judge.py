"""Plays the same faults under a cluster manager and under Hearth, and prints a table of verdicts."""

import argparse
import configparser
import re
import sys
import time
from collections import Counter
from concurrent.futures import ThreadPoolExecutor
from dataclasses import dataclass, field
from fnmatch import fnmatch
from pathlib import Path

from heartbeat.manager import Heartbeat
from hosts import TARGET, create_lab
from keepalived.manager import Keepalived
from machine import PROGRAMS, LabError, run
from model import ImportRefused, Manager, Site, StartFailed
from mutants import MUTANTS
from pacemaker.manager import Pacemaker
from stalls import StallCounter, raise_priority
from trial import Trial, hash_sources

MANAGERS: dict[str, Manager] = {manager.name: manager for manager in (Heartbeat(), Keepalived(), Pacemaker())}
# From the best to the worst.
VERDICTS = ("no worse", "named", "refused", "NOT JUDGED", "WORSE")
NO_WORSE, NAMED, REFUSED, NOT_JUDGED, WORSE = VERDICTS


@dataclass
class Result:
    verdict: str = NO_WORSE
    remarks: list[str] = field(default_factory=list)
    details: list[str] = field(default_factory=list)
    # The kinds of the differences that nothing excuses.
    kinds: set[str] = field(default_factory=set)

    def add(self, verdict: str, remark: str, *details: str) -> None:
        self.verdict = max(self.verdict, verdict, key=VERDICTS.index)
        self.remarks.append(remark)
        self.details += details


def judge(trial: Trial, may_reuse: bool) -> Result:
    result, scene = Result(), trial.scene
    try:
        outcome = trial.run(may_reuse)
        for finding in outcome.findings:
            detail = f"{finding.event}: {finding.difference.text}"
            if finding.excuse:
                result.add(NAMED, f"{scene}: [{finding.excuse}]", f"[{finding.excuse}] {detail}")
            else:
                result.add(WORSE, f"{scene}: {finding.difference.kind}", detail)
                result.kinds.add(finding.difference.kind)
        if outcome.doubt:
            result.add(NOT_JUDGED, f"{scene}: {outcome.doubt}", outcome.doubt)
    except ImportRefused as refusal:
        reasons = re.search(r"^Refused.*\n((?:  .*\n)+)", str(refusal), re.MULTILINE)
        result.add(REFUSED, "", *(line.strip() for line in (reasons[1] if reasons else str(refusal)).splitlines()))
    except StartFailed as error:
        result.add(WORSE, "Hearth does not start", str(error))
    except (LabError, OSError, ValueError) as error:
        result.add(NOT_JUDGED, f"{scene}: {str(error).splitlines()[0]}", str(error))
    print(
        f"{trial.logs.parent.name} {trial.logs.name}: {result.verdict}"
        + "".join(f"\n    {line}" for line in result.details)
    )
    return result


def judge_all(trials: list[Trial], options: argparse.Namespace) -> list[Result]:
    with ThreadPoolExecutor(options.jobs) as pool:
        futures = {}
        for index, trial in sorted(enumerate(trials), key=lambda each: -each[1].site.cost):
            futures[index] = pool.submit(judge, trial, options.reuse)
            # Scenes that begin together would also need the processors together at every later step.
            time.sleep(1.5 if len(futures) < options.jobs else 0)
        return [futures[index].result() for index in range(len(trials))]


def print_table(rows: list[tuple[str, ...]]) -> None:
    widths = [max(len(row[column]) for row in rows) for column in range(len(rows[0]) - 1)] + [0]
    rows.insert(1, ("---",) * len(widths))
    print("\n" + "\n".join(f"| {' | '.join(map(str.ljust, row, widths))} |" for row in rows))


def judge_sites(manager: Manager, sites: list[Site], options: argparse.Namespace) -> int:
    stalls, sources = StallCounter(), hash_sources(manager)
    trials = [
        Trial(manager, site, scene, options.logs / site.name / scene, stalls, sources)
        for site in sites
        for scene in (site.scenes() if options.scene else site.default_scenes())
        if matches(scene, options.scene)
    ]
    if not trials:
        raise ValueError("no site and scene match the selection; --list shows them")

    if options.record:
        with ThreadPoolExecutor(options.jobs) as pool:
            list(pool.map(Trial.record, trials))
        print(f"{sum(trial.recording().exists() for trial in trials)} of {len(trials)} scenes are recorded.")
        return 0

    results: dict[Site, Result] = {}
    for trial, result in zip(trials, judge_all(trials, options)):
        total = results.setdefault(trial.site, Result(remarks=list(trial.site.remarks)))
        total.add(result.verdict, "")
        total.remarks += result.remarks
    rows = [
        (site.name, result.verdict, ", ".join(filter(None, dict.fromkeys(result.remarks))))
        for site, result in results.items()
    ]
    print_table([("site", "verdict", "remarks"), *rows])
    counts = Counter(result.verdict for result in results.values())
    print(f"\n{len(trials)} scenes. " + "; ".join(f"{verdict}: {counts[verdict]}" for verdict in VERDICTS))

    # The suite's own clusters are all meant to be imported.
    if counts[WORSE] or counts[REFUSED] and not options.directory:
        return 1
    return 2 if counts[NOT_JUDGED] else 0


def judge_mutants(manager: Manager, options: argparse.Namespace) -> int:
    stalls, sources = StallCounter(), hash_sources(manager)
    mutants = [mutant for mutant in MUTANTS[manager.name]() if matches(mutant.name, options.only)]
    if not mutants:
        raise ValueError("no mutant matches the selection")
    trials = [
        Trial(
            manager, mutant.site, mutant.scene, options.logs / "mutants" / mutant.name, stalls, sources, mutant.mutate
        )
        for mutant in mutants
    ]
    rows, misses = [("mutant", "expected", "found", "result")], 0
    for mutant, result in zip(mutants, judge_all(trials, options)):
        is_right = mutant.expected in (*result.kinds, result.verdict)
        misses += not is_right
        found = " ".join(sorted(result.kinds)) or result.verdict
        rows.append((mutant.name, mutant.expected, found, "right" if is_right else "WRONG"))
    print_table(rows)
    print(f"\nThe judge was right about {len(mutants) - misses} of {len(mutants)}.")
    return 1 if misses else 0


def matches(name: str, patterns: list[str]) -> bool:
    return any(fnmatch(name, pattern) for pattern in patterns or ["*"])


def parse_options() -> argparse.Namespace:
    parser = argparse.ArgumentParser(prog="tests/namespaces/judge/run", description=__doc__)
    add = parser.add_argument
    add("manager", choices=MANAGERS, help="the manager to compare with")
    add("programs", type=Path, help="the directory with hearth and hearthd")
    add("directory", type=Path, nargs="?", help="keepalived, pacemaker: a directory of clusters")
    add("--stand-ins", type=Path, metavar="FILE", help="keepalived: replaces DIRECTORY/stand-ins.ini")
    add("--seed", type=int, default=1, help="heartbeat: selects the set of sites (1)")
    add("--only", action="append", default=[], metavar="PATTERN", help="selects sites by name")
    add("--scene", action="append", default=[], metavar="PATTERN", help="plays these scenes on each selected site")
    add("--list", action="store_true", help="only prints the sites and their scenes")
    add("--mutants", action="store_true", help="sabotages Hearth's hosts, and checks that the judge notices")
    add("--reuse", action="store_true", help="uses the recordings of the old manager from earlier runs")
    add("--record", action="store_true", help="plays only the old manager, for a later --reuse")
    add("--jobs", type=int, help="how many scenes run at once (24, or 6 for pacemaker)")
    add("--logs", type=Path, help="default: target/judge/MANAGER")
    options = parser.parse_intermixed_args()
    options.jobs = options.jobs or MANAGERS[options.manager].default_jobs
    options.logs = options.logs or TARGET / options.manager
    return options


def main() -> int:
    options = parse_options()
    began, manager = time.monotonic(), MANAGERS[options.manager]
    try:
        sites = [site for site in manager.sites(options) if matches(site.name, options.only)]
        if options.list:
            print_table([("site", "scenes"), *((site.name, " ".join(site.default_scenes())) for site in sites)])
            return 0
        create_lab(manager, options.programs)
        raise_priority()
        version = run(PROGRAMS / "hearth", "--version").stdout.strip()
        code = judge_mutants(manager, options) if options.mutants else judge_sites(manager, sites, options)
    except (LabError, OSError, ValueError, configparser.Error) as error:
        print(f"judge: {error}", file=sys.stderr)
        return 2
    print(f"This was {version}. It took {time.monotonic() - began:.0f} s, and the logs are in {options.logs}.")
    return code


if __name__ == "__main__":
    sys.exit(main())
