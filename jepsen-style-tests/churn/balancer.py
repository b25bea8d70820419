"""A model of a load balancer with health checks.

It retries only what a node has certainly not started: a refused connection, and a 503 from a draining node.
"""

import http.client
import json
import random
import threading
import time
from contextlib import closing
from dataclasses import dataclass, field
from enum import Enum

from machines import Machine
from ports import HOST
from workload import MACHINE_HEADER, TIGHT_BUDGET, TIGHT_USERS, Request, api_key

HEALTH_CHECK_INTERVAL_S = 1.0
UNHEALTHY_THRESHOLD = 2
# Requests that were already assigned to a node get this long to reach it.
DEREGISTRATION_DELAY_S = 0.5
REQUEST_TIMEOUT_S = 30
MAX_ERROR_LENGTH = 400


class Result(Enum):
    SERVED = "served"
    EXHAUSTED = "refused by the tight budget"
    CONNECTION_REFUSED = "connection refused"
    DRAINING = "503 draining"
    FAILED = "failed"


RETRIED = (Result.CONNECTION_REFUSED, Result.DRAINING)


@dataclass(frozen=True)
class Attempt:
    machine: Machine
    result: Result
    status: int | None = None
    request_id: str | None = None
    error: str = ""
    ended_at: float = field(default_factory=time.monotonic)


@dataclass(frozen=True)
class Outcome:
    request: Request
    sent_at: float
    retried: list[Attempt]
    # This is None if no healthy node was left to try.
    final: Attempt | None


class Balancer:
    def __init__(self, seed: int) -> None:
        self._seed = seed
        self._lock = threading.Lock()
        # The keys are the registered machines, and the values count their consecutive failed health checks.
        self._failed_checks: dict[Machine, int] = {}

    def register(self, machine: Machine) -> None:
        """Adds a machine that is ready."""
        with self._lock:
            self._failed_checks[machine] = 0
        threading.Thread(target=self._check_health, args=(machine,), daemon=True).start()

    def deregister(self, machine: Machine) -> None:
        """Stops sending requests to a machine. Responses may still be in flight when this returns."""
        with self._lock:
            del self._failed_checks[machine]
        time.sleep(DEREGISTRATION_DELAY_S)

    def send(self, request: Request) -> Outcome:
        rng = random.Random(f"balancer {self._seed} {request.number}")
        sent_at = time.monotonic()
        retried: list[Attempt] = []
        while True:
            tried = [attempt.machine for attempt in retried]
            candidates = [machine for machine in self._healthy() if machine not in tried]
            if not candidates:
                return Outcome(request=request, sent_at=sent_at, retried=retried, final=None)
            attempt = forward(request, rng.choice(candidates))
            if attempt.result not in RETRIED:
                return Outcome(request=request, sent_at=sent_at, retried=retried, final=attempt)
            retried.append(attempt)

    def _healthy(self) -> list[Machine]:
        with self._lock:
            return [machine for machine, failed in self._failed_checks.items() if failed < UNHEALTHY_THRESHOLD]

    def _check_health(self, machine: Machine) -> None:
        """Runs until the machine is deregistered, or is both unhealthy and dead."""
        while True:
            time.sleep(HEALTH_CHECK_INTERVAL_S)
            is_ready = machine.is_ready()
            with self._lock:
                if machine not in self._failed_checks:
                    return
                failed = 0 if is_ready else self._failed_checks[machine] + 1
                self._failed_checks[machine] = failed
            if failed >= UNHEALTHY_THRESHOLD and machine.has_exited():
                return


def forward(request: Request, machine: Machine) -> Attempt:
    headers = {
        "authorization": f"Bearer {api_key(request.user)}",
        "content-type": "application/json",
        MACHINE_HEADER: machine.name,
    }
    try:
        with closing(http.client.HTTPConnection(HOST, machine.client_port, timeout=REQUEST_TIMEOUT_S)) as connection:
            connection.request("POST", "/v1/chat/completions", json.dumps(request.body()).encode(), headers)
            response = connection.getresponse()
            body = response.read().decode(errors="replace")
    except ConnectionRefusedError:
        return Attempt(machine=machine, result=Result.CONNECTION_REFUSED)
    except (OSError, http.client.HTTPException) as error:
        return Attempt(machine=machine, result=Result.FAILED, error=repr(error))

    result = classify(request, response, body)
    return Attempt(
        machine=machine,
        result=result,
        status=response.status,
        request_id=response.getheader("x-tollgate-request-id"),
        # A stream has its error at the end.
        error="" if result is Result.SERVED else body[-MAX_ERROR_LENGTH:].strip(),
    )


def classify(request: Request, response: http.client.HTTPResponse, body: str) -> Result:
    if response.status == 200 and is_complete(request, body):
        return Result.SERVED
    if response.status == 503 and "draining" in body:
        return Result.DRAINING
    if request.user in TIGHT_USERS and is_ended_by_tight_budget(response, body):
        return Result.EXHAUSTED
    return Result.FAILED


def is_ended_by_tight_budget(response: http.client.HTTPResponse, body: str) -> bool:
    """A budget that runs out refuses new requests, and truncates the streams that are running."""
    if response.status == 429:
        return response.getheader("x-tollgate-budget", "").endswith(TIGHT_BUDGET)
    return response.status == 200 and f": response truncated: Budget default/{TIGHT_BUDGET} " in body


def is_complete(request: Request, body: str) -> bool:
    if '"error"' in body:
        return False
    if request.is_streamed:
        return body.rstrip().endswith("data: [DONE]")
    return '"finish_reason"' in body
