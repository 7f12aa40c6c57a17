"""The progress report. Its times are in UTC, as are those in the logs of the hosts."""

from datetime import UTC, datetime

# All lines so far, which are repeated after a failure.
HISTORY: list[str] = []


def report(text: str) -> None:
    line = f"{datetime.now(UTC):%H:%M:%S.%f}"[:-3] + f" {text}"
    HISTORY.append(line)
    print(line)
