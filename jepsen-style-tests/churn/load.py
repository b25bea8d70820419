"""Sends requests at a steady rate, however long the responses take."""

import itertools
import threading
import time
from concurrent.futures import Future, ThreadPoolExecutor

from balancer import REQUEST_TIMEOUT_S, Balancer, Outcome
from workload import plan_request


class Load:
    def __init__(self, balancer: Balancer, seed: int, rate: float) -> None:
        self._balancer = balancer
        self._seed = seed
        self._rate = rate
        self._is_stopped = threading.Event()
        # The pool starts threads on demand, and has enough even if every request times out.
        self._pool = ThreadPoolExecutor(max_workers=int(rate * REQUEST_TIMEOUT_S) + 1)
        self._requests: list[Future[Outcome]] = []
        self._thread = threading.Thread(target=self._send_requests, daemon=True)
        self._thread.start()

    def stop(self) -> None:
        """Sends no more requests."""
        self._is_stopped.set()
        self._thread.join()
        self._pool.shutdown(wait=False)

    def outcomes(self) -> list[Outcome]:
        """Waits for the requests in flight."""
        return [request.result() for request in self._requests]

    def _send_requests(self) -> None:
        started_at = time.monotonic()
        for number in itertools.count():
            due_at = started_at + number / self._rate
            if self._is_stopped.wait(max(0.0, due_at - time.monotonic())):
                return
            self._requests.append(self._pool.submit(self._balancer.send, plan_request(self._seed, number)))
