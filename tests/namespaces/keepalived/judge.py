"""Runs each cluster of a directory under keepalived and under Hearth, and prints a table of verdicts."""

import argparse
import configparser
import re
import shutil
import sys
import time
from collections import Counter
from concurrent.futures import ThreadPoolExecutor
from dataclasses import dataclass, field
from fnmatch import fnmatch
from pathlib import Path

from cluster import ImportRefused, StartFailed
from compare import find_explanation, named_changes
from deployment import Deployment
from hosts import create_lab
from machine import LabError
from stalls import StallCounter
from trial import Trial

SAME, ANNOUNCED, DIFFERS, REFUSED, NOT_JUDGED = "same", "differs, announced", "DIFFERS", "refused", "NOT JUDGED"
OWN_CLUSTERS = Path(__file__).resolve().with_name("clusters")
SCENES = ("restart", "service", "checks", "link", "power", "blackout")


@dataclass
class Result:
    verdict: str
    remarks: list[str]
    details: list[str] = field(default_factory=list)


def summarise(trial: Trial) -> Result:
    changes = named_changes(trial.report)
    result = Result(SAME, [])
    for difference, events in trial.differences.items():
        # A change that explains a difference in one scene does not excuse it in another.
        explanations = {scene: find_explanation(changes, scene, difference) for scene in events}
        scene = min(events, key=lambda scene: explanations[scene] is not None)
        change, event = explanations[scene], events[scene]
        result.verdict = ANNOUNCED if change and result.verdict != DIFFERS else DIFFERS
        result.remarks.append(f"[{change}]" if change else f"{scene}: {difference.kind}")
        result.details.append(f"{f'[{change}] ' if change else ''}{event}: {difference.text}")
    if trial.stalled_scenes:
        result.verdict = DIFFERS if result.verdict == DIFFERS else NOT_JUDGED
        result.remarks.append(f"the machine kept stalling in: {' '.join(trial.stalled_scenes)}")
    result.remarks += [f"[{change}] not seen" for change in changes if f"[{change}]" not in result.remarks]
    if trial.deployment.has("virtual_server"):
        result.remarks.append("without its virtual servers")
    if trial.deployment.has("vrrp_track_process"):
        result.remarks.append("keepalived's process tracking was emulated")
    return result


def judge(directory: Path, stand_ins: dict[str, str], options: argparse.Namespace, stalls: StallCounter) -> Result:
    logs = options.logs / directory.name
    shutil.rmtree(logs, ignore_errors=True)
    logs.mkdir(parents=True)
    try:
        trial = Trial(Deployment(directory, stand_ins), logs, stalls)
        trial.run(options.scene)
        result = summarise(trial)
    except ImportRefused as refusal:
        (logs / "import").write_text(str(refusal))
        reasons = re.search(r"^Refused.*\n((?:  .*\n)+)", str(refusal), re.MULTILINE)
        result = Result(REFUSED, [], [line.strip() for line in (reasons[1] if reasons else str(refusal)).splitlines()])
    except StartFailed as error:
        result = Result(DIFFERS, ["Hearth does not start"], [str(error)])
    except (LabError, OSError, ValueError) as error:
        result = Result(NOT_JUDGED, [str(error).partition("\n")[0]], [str(error)])
    print(f"{directory.name}: {result.verdict}" + "".join(f"\n    {line}" for line in result.details))
    return result


def parse_options() -> argparse.Namespace:
    parser = argparse.ArgumentParser(prog="tests/namespaces/keepalived/run", description=__doc__)
    parser.add_argument("programs", type=Path, help="the directory with hearth and hearthd")
    parser.add_argument("directory", type=Path, nargs="?", default=OWN_CLUSTERS, help="a directory of clusters")
    parser.add_argument("--stand-ins", type=Path, metavar="FILE", help="replaces DIRECTORY/stand-ins.ini")
    parser.add_argument("--only", action="append", default=[], metavar="PATTERN", help="selects clusters by name")
    parser.add_argument("--scene", action="append", default=[], choices=SCENES, help="selects scenes")
    parser.add_argument("--jobs", type=int, default=16, help="how many clusters run at once (16)")
    parser.add_argument("--logs", type=Path, default=Path("target/keepalived"), help="default: target/keepalived")
    return parser.parse_intermixed_args()


def main() -> int:
    options = parse_options()
    began = time.monotonic()
    directories = sorted(path.parent for path in options.directory.glob("*/h1.conf"))
    directories = [path for path in directories if any(fnmatch(path.name, each) for each in options.only or ["*"])]
    stand_ins = configparser.ConfigParser(interpolation=None, delimiters=["="])
    try:
        if not directories:
            raise ValueError(f"no selected directory in {options.directory} has a file h1.conf")
        path = options.stand_ins or options.directory / "stand-ins.ini"
        if options.stand_ins or path.exists():
            stand_ins.optionxform = str  # type: ignore[assignment]
            stand_ins.read_string(path.read_text(), str(path))
        create_lab(options.programs)
    except (LabError, OSError, ValueError, configparser.Error) as error:
        print(f"keepalived: {error}", file=sys.stderr)
        return 2

    stalls = StallCounter()

    def judge_directory(directory: Path) -> Result:
        section = dict(stand_ins[directory.name]) if directory.name in stand_ins else {}
        return judge(directory, section, options, stalls)

    with ThreadPoolExecutor(options.jobs) as pool:
        results = list(pool.map(judge_directory, directories))

    width = max(len(directory.name) for directory in directories)
    print(f"\n| {'cluster':{width}} | {'verdict':18} | remarks |\n| --- | --- | --- |")
    for directory, result in zip(directories, results):
        print(f"| {directory.name:{width}} | {result.verdict:18} | {', '.join(dict.fromkeys(result.remarks))} |")
    counts = Counter(result.verdict for result in results)
    totals = "; ".join(f"{verdict}: {counts[verdict]}" for verdict in (SAME, ANNOUNCED, DIFFERS, REFUSED, NOT_JUDGED))
    print(f"\n{totals}. It took {time.monotonic() - began:.0f} s, and the logs are in {options.logs}.")

    # The suite's own clusters are all meant to be imported.
    if counts[DIFFERS] or counts[REFUSED] and options.directory == OWN_CLUSTERS:
        return 1
    return 2 if counts[NOT_JUDGED] else 0


if __name__ == "__main__":
    sys.exit(main())
