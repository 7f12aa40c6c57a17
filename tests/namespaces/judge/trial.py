"""Plays one scene of one site under the old manager and under Hearth, on separate hosts at the same time.

The old manager's run does not depend on Hearth's, so its recording can be reused.
"""

import copy
import hashlib
import pickle
import shutil
import time
from collections.abc import Callable
from concurrent.futures import ThreadPoolExecutor
from dataclasses import dataclass, field
from functools import partial
from pathlib import Path

from cluster import Cluster
from compare import find_worse, named_excuses
from hosts import TARGET
from machine import LabError
from model import Difference, Event, Manager, Observation, Site
from stalls import StallCounter

# All durations are in seconds.
POLL_PERIOD = 1
# A cluster is at rest when its state has not changed for this long.
QUIET_TIME = 4
# How much longer Hearth gets to reach the old manager's state. It tells a longer outage from one that does not end.
GRACE_TIME = 40
# How long a cluster may keep changing. A slow service that moves twice needs 360 s.
REST_DEADLINE = 400
ATTEMPTS = 3
# A change of these files does not change what the old manager does.
IRRELEVANT_TO_RECORDINGS = ("README.md", "compare.py", "excuses.py", "judge.py", "mutants.py")


@dataclass(frozen=True)
class Finding:
    scene: str
    event: str
    difference: Difference
    excuse: str | None


@dataclass
class Outcome:
    findings: list[Finding] = field(default_factory=list)
    # Why the result proves nothing, or "".
    doubt: str = ""


def hash_sources(manager: Manager) -> bytes:
    here = Path(__file__).resolve().parent
    directories = (here, here / "guest", here / manager.name, here.with_name("rig"))
    files = [path for each in directories for path in sorted(each.iterdir()) if path.is_file()]
    texts = [path.read_bytes() for path in files if path.name not in IRRELEVANT_TO_RECORDINGS]
    packages = sorted(path.name.encode() for path in (TARGET / "packages" / manager.name).glob("*.deb"))
    return hashlib.sha256(b"\0".join(texts + packages)).digest()


@dataclass
class Trial:
    manager: Manager
    site: Site
    scene: str
    logs: Path
    stalls: StallCounter
    # The result of `hash_sources`.
    sources: bytes
    mutate: Callable[[Cluster], None] = lambda _: None
    # The old manager's observations so far, one for each event.
    reference: list[Observation] = field(default_factory=list)
    has_reference_ended: bool = False
    has_recorded: bool = False
    is_reference_doubtful: bool = False
    is_abandoned: bool = False

    def recording(self) -> Path:
        key = hashlib.sha256(self.sources + f"{self.site.description} {self.scene}".encode()).hexdigest()
        return TARGET / "recordings" / key

    def record(self) -> None:
        """Plays the scene only under the old manager, unless it has been recorded."""
        if not self.recording().exists():
            self.play_reference(1, self.recording())

    def run(self, may_reuse: bool) -> Outcome:
        """Plays the scene, and repeats it on new hosts if the result is doubtful."""
        recording = self.recording()
        for old in self.logs.glob("*-hearth" if may_reuse and recording.exists() else "*"):
            shutil.rmtree(old)
        for attempt in range(1, ATTEMPTS + 1):
            is_reused = (may_reuse or self.has_recorded) and not self.is_reference_doubtful and recording.exists()
            self.reference = pickle.loads(recording.read_bytes()) if is_reused else []
            self.has_reference_ended, self.is_reference_doubtful = is_reused, False
            with ThreadPoolExecutor(1) as pool:
                reference = None if is_reused else pool.submit(self.play_reference, attempt, recording)
                try:
                    outcome = self.play_hearth(attempt)
                except BaseException:
                    self.is_abandoned = True
                    if reference and reference.done():
                        reference.result()
                    raise
                if reference:
                    reference.result()
            if not outcome.doubt:
                break
        return outcome

    def play_reference(self, attempt: int, recording: Path) -> None:
        cluster, logs = None, self.logs / f"{attempt}-{self.manager.name}"
        shutil.rmtree(logs, ignore_errors=True)
        try:
            cluster = Cluster(self.manager, self.site, logs, is_hearth=False)
            for event in self.site.scenes()[self.scene]:
                if self.is_abandoned:
                    return
                self.reference.append(self.play(cluster, event, self.is_reference_done))
            if self.has_started(self.reference[0]) and not any(each.is_disturbed for each in self.reference):
                recording.parent.mkdir(exist_ok=True)
                recording.write_bytes(pickle.dumps(self.reference))
                self.has_recorded = True
        finally:
            self.has_reference_ended = True
            if cluster:
                cluster.remove()

    def is_reference_done(self, event: Event, observation: Observation, quiet_time: float) -> bool:
        is_served = all(observation.servers.values())
        return is_served or event.kind == "blackout" or quiet_time >= self.manager.patience or self.is_abandoned

    def play_hearth(self, attempt: int) -> Outcome:
        cluster = Cluster(self.manager, self.site, self.logs / f"{attempt}-hearth", is_hearth=True)
        cluster.mutate = self.mutate
        try:
            return self.judge_events(cluster)
        finally:
            cluster.remove()

    def judge_events(self, cluster: Cluster) -> Outcome:
        outcome, events = Outcome(), self.site.scenes()[self.scene]
        ahead: set[str] = set()
        is_disturbed = False
        for index, event in enumerate(events):
            ours = self.play(cluster, event, partial(self.is_hearth_done, cluster, events[: index + 1]))
            theirs = self.reference[index]
            if index == 0 and not (self.has_started(theirs) and (event.kind != "prepare" or self.has_started(ours))):
                # Heartbeat's nodes can miss each other's first requests, and then start nothing.
                self.is_reference_doubtful = True
                return Outcome(doubt=f"{self.manager.title} does not serve after its start")
            differences = self.compare_details(cluster, events[: index + 1], ours)
            if event.kind != "prepare":
                differences += find_worse(self.manager.title, event, theirs, ours, ahead)
            ahead |= {address for address, server in ours.servers.items() if server and not theirs.servers[address]}

            excuses = named_excuses(self.manager, cluster.report)
            is_disturbed |= theirs.is_disturbed or ours.is_disturbed
            for difference in differences:
                case = (self.site, self.scene, event, difference)
                excuse = next((name for name, each in excuses.items() if each.covers(*case)), None)
                cluster.log(f"DIFFERENCE: {difference.text}")
                # The old manager may have been quiet only because it had no processor for its next step.
                is_doubtful = difference.is_doubtful or (difference.kind == "owner" and theirs.is_starved)
                if not excuse and (is_disturbed or is_doubtful):
                    outcome.doubt = f"the machine was too slow to confirm that {difference.text}"
                    self.is_reference_doubtful |= is_doubtful
                else:
                    outcome.findings.append(Finding(self.scene, event.name, difference, excuse))
            if differences:
                cluster.save_status()
            # With another owner, the following events would not hit the same roles.
            has_diverged = any(difference.kind == "owner" for difference in differences)
            if has_diverged or outcome.doubt or any(not finding.excuse for finding in outcome.findings):
                break
        if not all(finding.excuse for finding in outcome.findings):
            # A certain difference needs no repetition.
            outcome.doubt = ""
        return outcome

    def has_started(self, observation: Observation) -> bool:
        return all(observation.servers.values()) if self.site.must_serve else bool(observation.copies)

    def compare_details(self, cluster: Cluster, events: list[Event], ours: Observation) -> list[Difference]:
        expected = [observation.details for observation in self.reference[: len(events)]]
        return self.site.compare(cluster, events, expected, ours.details)

    def is_hearth_done(
        self, cluster: Cluster, events: list[Event], event: Event, ours: Observation, quiet_time: float
    ) -> bool:
        """Returns true when Hearth has been observed for as long as the old manager, and has caught up or cannot."""
        has_ended = self.has_reference_ended
        if len(self.reference) < len(events):
            if has_ended:
                raise LabError(f"the run under {self.manager.title} has failed")
            return False
        theirs = self.reference[len(events) - 1]
        is_behind = any(server and not ours.servers[address] for address, server in theirs.servers.items())
        # Waiting cannot change a call that has already happened.
        differences = self.compare_details(cluster, events, ours)
        is_behind |= any(difference.kind in ("owner", "hook", "check") for difference in differences)
        return ours.duration >= theirs.duration + GRACE_TIME * is_behind

    def count_stalls(self, cluster: Cluster) -> int:
        return self.stalls.late_timers + self.manager.count_stalls(cluster)

    def play(self, cluster: Cluster, event: Event, is_done: Callable[[Event, Observation, float], bool]) -> Observation:
        """Plays an event, and waits until the cluster is at rest and `is_done` accepts its state."""
        stalls = first_stalls = self.count_stalls(cluster)
        cluster.log(event.name)
        # A slow service takes its time only where that is the test, and not at the first start or in the repair.
        cluster.set_slow(event.kind not in ("start", "prepare", "return", "reconnect"))
        cluster.begin_event()
        event.play(cluster)

        began = changed = time.monotonic()
        waited = cluster.processor_wait()
        previous, is_at_rest = None, False
        while True:
            time.sleep(POLL_PERIOD)
            observation, now = cluster.observe(), time.monotonic()
            state = (observation.servers, cluster.active, observation.details)
            if state != previous or cluster.is_busy():
                previous, changed = state, now
            overtime = now - began - event.duration
            is_at_rest = overtime >= 0 and now - changed >= QUIET_TIME
            if is_at_rest and (count := self.count_stalls(cluster)) > stalls and stalls < first_stalls + ATTEMPTS:
                # After a stall, the cluster may be quiet only because it has not reacted yet.
                stalls, began = count, now
            elif (is_at_rest or overtime >= REST_DEADLINE) and is_done(event, observation, now - changed):
                break

        if not is_at_rest:
            observation.harms.add("the cluster did not come to rest")
        observation.is_starved = cluster.processor_wait() - waited > QUIET_TIME
        observation.is_disturbed |= self.count_stalls(cluster) > first_stalls
        for address, server in observation.servers.items():
            outage, delay = observation.outages[address], observation.delays[address]
            times = f"{outage:.1f} s, of which {delay:.1f} s without a processor"
            cluster.log(f"  at rest: {address} is served by {server or 'no node'}; it was down for {times}")
        return copy.deepcopy(observation)
