"""The events of a campaign, and waiting for a condition. All times are values of `time.monotonic`."""

import time
from collections.abc import Callable
from dataclasses import dataclass

POLL_INTERVAL_S = 0.25


class CampaignError(Exception):
    """The campaign cannot go on."""


@dataclass(frozen=True)
class Event:
    at: float
    text: str


class Timeline:
    """Prints events as they happen, and keeps them to explain failed requests."""

    def __init__(self) -> None:
        self._started_at = time.monotonic()
        self._events: list[Event] = []

    def record(self, text: str) -> None:
        event = Event(at=time.monotonic(), text=text)
        self._events.append(event)
        print(f"{self.format_time(event.at):>9}  {text}", flush=True)

    def format_time(self, at: float) -> str:
        return f"{at - self._started_at:.1f} s"

    def describe_event_before(self, at: float) -> str:
        for event in reversed(self._events):
            if event.at <= at:
                return f"{event.text} at {self.format_time(event.at)}"
        return "none"


def wait_until(condition: Callable[[], bool], timeout_s: float) -> bool:
    """Returns whether the condition became true in time."""
    deadline = time.monotonic() + timeout_s
    while not condition():
        if time.monotonic() >= deadline:
            return False
        time.sleep(POLL_INTERVAL_S)
    return True


def require(what: str, condition: Callable[[], bool], timeout_s: float) -> None:
    """Ends the campaign unless the condition becomes true in time."""
    if not wait_until(condition, timeout_s):
        raise CampaignError(f"timed out after {timeout_s:.0f} s waiting for {what}")


def require_none(summary: str, problems: Callable[[], list[str]], timeout_s: float) -> None:
    """Ends the campaign unless the problems go away in time."""
    if not wait_until(lambda: not problems(), timeout_s):
        raise CampaignError(f"{summary} within {timeout_s:.0f} s: {'; '.join(problems())}")


def sleep_until(at: float) -> None:
    time.sleep(max(0.0, at - time.monotonic()))
