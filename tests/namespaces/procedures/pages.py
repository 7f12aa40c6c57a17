"""Reads the commands of the manual, and the output that it shows for them."""

import re
from dataclasses import dataclass, field
from pathlib import Path

HEADING_OR_BLOCK = re.compile(r"^#+ ([^\n]*)|^( *)```(\w*)\n(.*?)^\2```", re.MULTILINE | re.DOTALL)
PROMPT = re.compile(r"(\w+)# (.*)")
# Times of day and measured durations differ from run to run.
VARIABLE = re.compile(r"\d\d:\d\d(:\d\d)?|\b\d+(\.\d+)? m?s\b")


class Wrong(Exception):
    """A difference between the manual and what happened."""


def normalise(line: str) -> str:
    return " ".join(VARIABLE.sub("*", line).split())


@dataclass
class Command:
    # None for a `sh` block, whose hosts are named in the prose.
    host: str | None
    text: str
    shown: list[str] = field(default_factory=list)

    def matches(self, output: str) -> bool:
        """Returns true if the output has all lines that the page shows, in that order. `...` marks omitted text."""
        lines = iter(map(normalise, output.splitlines()))
        patterns = (re.escape(normalise(line)).replace(r"\.\.\.", ".*") for line in self.shown if line != "...")
        return all(any(re.fullmatch(pattern, line) for line in lines) for pattern in patterns)


def parse_block(language: str, text: str) -> list[Command]:
    if language == "sh":
        return [Command(None, text)]
    commands: list[Command] = []
    for line in text.splitlines():
        if prompt := PROMPT.fullmatch(line):
            commands.append(Command(prompt[1], prompt[2]))
        elif line:
            commands[-1].shown.append(line)
    return commands


class Page:
    """The fenced `sh` and `console` blocks of one page, by the heading above them."""

    def __init__(self, path: Path) -> None:
        self.name = path.name
        self.sections: dict[str, list[list[Command]]] = {}
        self.played: set[tuple[str, int]] = set()
        heading = ""
        for found in HEADING_OR_BLOCK.finditer(path.read_text()):
            if found[1]:
                heading = re.sub(r"^\d+\. ", "", found[1])
            elif found[3] in ("sh", "console"):
                text = re.sub(f"^{found[2]}", "", found[4], flags=re.MULTILINE)
                self.sections.setdefault(heading, []).append(parse_block(found[3], text))

    def block(self, heading: str, number: int) -> list[Command]:
        """Returns the commands of one block of a section, counted from 1."""
        if number > len(self.sections.get(heading, [])):
            raise Wrong(f'{self.name} has no block {number} under "{heading}"')
        self.played.add((heading, number))
        return self.sections[heading][number - 1]

    def unplayed(self) -> list[str]:
        blocks = [(heading, index + 1) for heading, blocks in self.sections.items() for index in range(len(blocks))]
        return [f'{self.name}: block {n} under "{heading}"' for heading, n in blocks if (heading, n) not in self.played]


class Manual:
    def __init__(self, directory: Path) -> None:
        self.guide = Page(directory / "guide.md")
        self.tests = Page(directory / "how-to/test-your-cluster.md")
        self.services = Page(directory / "how-to/services.md")
        self.procedures = Page(directory / "how-to/procedures.md")
