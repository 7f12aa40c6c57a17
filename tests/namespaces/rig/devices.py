"""Devices for `Machine.devices`: a null-modem cable, and a disk."""

import os
import select
import termios
import threading
import time
import tty
from pathlib import Path

from machine import require, run

# A serial line needs ten bits for each byte.
BYTES_PER_SECOND = 19200 / 10
DISK_SIZE = 8 << 20


class SerialCable:
    """Two pseudo-terminals, between which bytes travel at 19200 baud while the cable is connected."""

    def __init__(self) -> None:
        self.is_connected = True
        self.is_closed = False
        self.ends = [os.openpty(), os.openpty()]
        for master, slave in self.ends:
            tty.setraw(slave)
            os.set_blocking(master, False)
        self.paths = [os.ttyname(slave) for _, slave in self.ends]
        self.relays = [threading.Thread(target=self.relay, args=(end,), daemon=True) for end in (0, 1)]
        for relay in self.relays:
            relay.start()

    def relay(self, end: int) -> None:
        source, destination = self.ends[end][0], self.ends[1 - end][0]
        poller = select.poll()
        poller.register(source, select.POLLIN)
        free_at = 0.0
        while not self.is_closed:
            try:
                # Bytes that are already waiting follow the previous ones, so a late wake-up does not slow the line.
                if not poller.poll(0):
                    poller.poll(1000)
                    free_at = time.monotonic()
                data = os.read(source, 512)
                free_at += len(data) / BYTES_PER_SECOND
                time.sleep(max(free_at - time.monotonic(), 0))
                if self.is_connected:
                    os.write(destination, data)
            except BlockingIOError:
                # There was nothing to read, or the other end is not reading and its buffer overflows.
                pass

    def reset(self, end: int) -> None:
        """Discards the unsent and unread bytes of one end, as a loss of power does."""
        master, slave = self.ends[end]
        termios.tcflush(master, termios.TCIFLUSH)
        termios.tcflush(slave, termios.TCIFLUSH)

    def close(self) -> None:
        self.is_closed = True
        for relay in self.relays:
            relay.join()
        for master, slave in self.ends:
            os.close(master)
            os.close(slave)


class LoopDisk:
    """An ext4 file system with the files of a directory. The kernel frees the device when its last user has ended."""

    def __init__(self, image: Path, contents: Path) -> None:
        with image.open("wb") as file:
            file.truncate(DISK_SIZE)
        require(run("mkfs.ext4", "-q", "-d", contents, image))
        result = run("losetup", "--find", "--show", image)
        require(result)
        self.path = result.stdout.strip()
        self.descriptor = os.open(self.path, os.O_RDONLY)
        require(run("losetup", "--detach", self.path))

    def close(self) -> None:
        os.close(self.descriptor)
