"""The effects that the named differences from Heartbeat explain."""

from model import Excuse

EXCUSES: dict[str, Excuse] = {}
