"""Notices when the machine is too slow for a difference to prove anything."""

import os
import threading
import time
from contextlib import suppress
from pathlib import Path

# When a timer is late by this many seconds, the daemons may have missed heartbeats too.
STALL_TIME = 2
PERIOD = 0.2


def raise_priority() -> None:
    """Keeps busy hosts from delaying the clients. Linux divides the processors among sessions, if it has autogroups."""
    with suppress(OSError):
        os.setsid()
        Path("/proc/self/autogroup").write_text("-10")


class StallCounter(threading.Thread):
    def __init__(self) -> None:
        super().__init__(daemon=True)
        self.late_timers = 0
        self.start()

    def run(self) -> None:
        woke_at = time.monotonic()
        while True:
            time.sleep(PERIOD)
            previous, woke_at = woke_at, time.monotonic()
            self.late_timers += woke_at - previous > PERIOD + STALL_TIME
