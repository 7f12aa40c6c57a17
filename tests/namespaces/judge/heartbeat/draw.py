"""Draws sites and their scenes, so that every pair of values occurs."""

import itertools
import random
from collections import defaultdict

DIMENSIONS = {
    "cabling": ("switch", "direct", "direct+switch", "serial", "serial+direct", "bridge", "peer"),
    "layout": ("passive", "groups", "address", "disk", "reversed"),
    "failback": ("on", "off", "legacy"),
    "guard": ("bare", "ping", "fence", "ping+fence"),
    "timers": ("short", "long"),
    "directory": ("resource.d", "init.d"),
    "status": ("correct", "missing", "usage", "zero", "ok", "breaks"),
    "actions": ("correct", "no-shebang", "any-argument", "once", "attached", "slow", "unit"),
}
SCRIPT_DIMENSIONS = ("directory", "status", "actions")
# The number of random sites from which the one with the most new pairs is taken.
CANDIDATES = 300
MIN_SCENES = 2

Values = dict[str, str]
Pair = tuple[tuple[str, str], ...]


def normalise(values: Values) -> Values:
    """Removes the dimensions of a script from a site that has none."""
    return {
        key: value for key, value in values.items() if values["layout"] != "address" or key not in SCRIPT_DIMENSIONS
    }


def is_possible(values: Values) -> bool:
    # ipfail refuses to run with `auto_failback legacy`.
    return not (values["failback"] == "legacy" and "ping" in values["guard"])


def pairs_of(values: Values) -> set[Pair]:
    return set(itertools.combinations(values.items(), 2))


def draw_sites(generator: random.Random) -> list[Values]:
    everything = (dict(zip(DIMENSIONS, row)) for row in itertools.product(*DIMENSIONS.values()))
    possible = [normalise(values) for values in everything if is_possible(values)]
    fitting: dict[Pair, list[Values]] = defaultdict(list)
    for values in possible:
        for pair in itertools.combinations(values.items(), 2):
            fitting[pair].append(values)
    missing = set(fitting)
    sites = []
    while missing:
        # Beginning with a pair of the largest dimensions keeps the set small.
        wanted = max(sorted(missing), key=lambda pair: (count_values(pair), generator.random()))
        candidates = generator.choices(fitting[wanted], k=CANDIDATES)
        sites.append(max(candidates, key=lambda values: len(pairs_of(values) & missing)))
        missing -= pairs_of(sites[-1])
    return sites


def count_values(pair: Pair) -> int:
    return len(DIMENSIONS[pair[0][0]]) * len(DIMENSIONS[pair[1][0]])


def draw_scenes(generator: random.Random, sites: list[Values], scenes: list[str]) -> list[list[str]]:
    """Returns the scenes of each site, so that every value of every dimension meets every scene."""
    chosen: list[list[str]] = [[] for _ in sites]
    for scene in scenes:
        missing = {item for values in sites for item in values.items()}
        while missing:
            # Among equally useful sites, the one with the fewest scenes wins.
            ranks = [
                (len(missing & set(values.items())) - len(own) / MIN_SCENES, generator.random(), index)
                for index, (values, own) in enumerate(zip(sites, chosen))
                if missing & set(values.items())
            ]
            index = max(ranks)[-1]
            chosen[index].append(scene)
            missing -= set(sites[index].items())
    for own in chosen:
        own += generator.sample([scene for scene in scenes if scene not in own], max(MIN_SCENES - len(own), 0))
    return chosen
