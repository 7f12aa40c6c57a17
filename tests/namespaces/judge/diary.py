"""Reads the diary of one host's services, which guest/functions writes.

Each line is `TIME PID SERVICE WHAT...`, where WHAT is `begin ACTION`, `end ACTION`, `harm TEXT` or `called ARGUMENT`.
"""

import threading
from collections.abc import Callable
from pathlib import Path


class Diary:
    def __init__(self, path: Path) -> None:
        path.touch()
        self.path = path
        self.bytes_read = 0
        self.lock = threading.Lock()
        # The starts and stops in progress: the service and the action of each process.
        self.operations: dict[str, tuple[str, str]] = {}
        self.killed: set[str] = set()
        self.harms: set[str] = set()

    def update(self, is_alive: Callable[[str], bool]) -> None:
        with self.lock:
            # In this order, an operation that ends between the two steps does not look killed.
            exited = [pid for pid in self.operations if not is_alive(pid)]
            self.read(is_alive)
            for pid in exited:
                if operation := self.operations.pop(pid, None):
                    self.killed.add(f"the {operation[1]} of {operation[0]}")

    def read(self, is_alive: Callable[[str], bool]) -> None:
        if self.path.stat().st_size == self.bytes_read:
            return
        with self.path.open("rb") as file:
            file.seek(self.bytes_read)
            lines = file.read().split(b"\n")[:-1]
        for line in lines:
            self.bytes_read += len(line) + 1
            _, pid, service, kind, text = [*line.decode().split(" ", 4), ""][:5]
            if kind == "begin":
                others = [other for other, each in self.operations.items() if each[0] == service and each[1] != text]
                if any(map(is_alive, others)):
                    self.harms.add(f"{service} was started and stopped at the same time")
                self.operations[pid] = (service, text)
            elif kind == "end":
                self.operations.pop(pid, None)
            elif kind == "harm":
                self.harms.add(f"{service} {text}")

    def interrupt(self, cut_power: Callable[[], None]) -> None:
        """Cuts the power, and drops the operations that this interrupts, because the manager has not killed them."""
        with self.lock:
            cut_power()
            self.read(lambda _: False)
            self.operations.clear()

    def take(self) -> tuple[set[str], set[str]]:
        """Returns the killed operations and the harms since the last call."""
        with self.lock:
            found, self.killed, self.harms = (self.killed, self.harms), set(), set()
            return found
