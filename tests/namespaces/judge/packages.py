"""Unpacks the old manager's packages for the hosts, and enters them in the package database so that a host can remove them."""

import re
import shutil
from pathlib import Path

from machine import require, run

STATUS = "var/lib/dpkg/status"
AUTOMATIC = "var/lib/apt/extended_states"
# Reading the package lists would take apt-get and apt-mark several seconds of processor time on each host.
NO_SOURCES = ("etc/apt/apt.conf.d/99-no-sources", 'Dir::Etc::SourceList "-";\nDir::Etc::SourceParts "-";\n')


def unpack(packages: list[Path], manager: str, layer: Path) -> None:
    """Unpacks the packages into `layer`. All of them except `manager` count as installed automatically."""
    status, automatic = (read_machine_file(name) for name in (STATUS, AUTOMATIC))
    (info := layer / "var/lib/dpkg/info").mkdir(parents=True)
    for package in packages:
        listing = run("dpkg-deb", "--vextract", package, layer)
        require(listing)
        control = run("dpkg-deb", "--field", package).stdout
        fields = dict(re.findall(r"^(\S+): (.*)", control, re.MULTILINE))
        name, architecture = fields["Package"], fields["Architecture"]
        status = re.sub(rf"^Package: {re.escape(name)}\n(.+\n)*\n", "", status, flags=re.MULTILINE)
        status += f"{control}Status: install ok installed\n\n"
        if name != manager:
            automatic += f"Package: {name}\nArchitecture: {architecture}\nAuto-Installed: 1\n\n"

        prefix = f"{name}:{architecture}" if fields.get("Multi-Arch") == "same" else name
        paths = (line.removeprefix(".").rstrip("/") or "/." for line in listing.stdout.splitlines())
        (info / f"{prefix}.list").write_text("".join(f"{path}\n" for path in paths))
        require(run("dpkg-deb", "--control", package, scripts := layer / "control"))
        for script in scripts.glob("p*rm"):
            shutil.copy(script, info / f"{prefix}.{script.name}")
        shutil.rmtree(scripts)

    for name, text in ((STATUS, status), (AUTOMATIC, automatic), NO_SOURCES):
        (layer / name).parent.mkdir(parents=True, exist_ok=True)
        (layer / name).write_text(text)

    # On the machine, these are links into /usr, which a directory would hide.
    for name in ("bin", "sbin", "lib"):
        if (directory := layer / name).exists():
            shutil.copytree(directory, layer / "usr" / name, symlinks=True, dirs_exist_ok=True)
            shutil.rmtree(directory)


def read_machine_file(name: str) -> str:
    """Returns the paragraphs of a database file, each followed by an empty line."""
    path = Path("/", name)
    return path.read_text().strip() + "\n\n" if path.exists() else ""
