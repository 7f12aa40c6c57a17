"""Notices when the machine is too slow for a difference to prove anything."""

import re
import threading
import time

from cluster import Cluster

# When a timer is late by this many seconds, the daemons may have missed heartbeats too.
STALL_TIME = 2
PERIOD = 0.2
# keepalived logs these when a script that only records its call has timed out, or when it was not scheduled itself.
STALL_MESSAGE = re.compile(rb"timed_out|is already running|timer expired")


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

    def count(self, keepalived: Cluster) -> int:
        """Returns a number that grows with every stall that the judge or keepalived has noticed."""
        logs = [host.disk.path("/var/log/keepalived.out") for host in keepalived.hosts]
        return self.late_timers + sum(len(STALL_MESSAGE.findall(log.read_bytes())) for log in logs if log.exists())
