#!/usr/bin/env python3
"""Measures the latency of the response cache on three nodes, beside the same request without a cache.

The provider is the simulated one, and answers at once. One client sends to each case in turn, on open connections.
"""

import argparse
import contextlib
import json
import re
import statistics
import tempfile
import time
import urllib.request
from collections.abc import Iterator
from http.client import HTTPConnection
from pathlib import Path

from replicas import MODEL, NODES, free_address, running, wait_until_serving

CACHED = "cached"
PROMPT = "Hello! " * 140


class Node:
    def __init__(self) -> None:
        self.listen = free_address()
        self.admin = free_address()
        self.connection = HTTPConnection(self.listen)

    def ask(self, model: str, prompt: str) -> tuple[float, str]:
        """Returns the milliseconds that a request took, and its Cache-Status."""
        body = json.dumps({"model": model, "messages": [{"role": "user", "content": prompt}]}).encode()
        started = time.perf_counter()
        self.connection.request("POST", "/v1/chat/completions", body, {"content-type": "application/json"})
        response = self.connection.getresponse()
        text = response.read()
        elapsed_ms = 1000 * (time.perf_counter() - started)
        assert response.status == 200, text
        return elapsed_ms, response.headers.get("cache-status", "none")

    def has_entries(self) -> bool:
        with urllib.request.urlopen(f"http://{self.admin}/metrics") as response:
            return re.search(r"(?m)^tollgate_cache_bytes [1-9]", response.read().decode()) is not None


@contextlib.contextmanager
def cluster(binary: str) -> Iterator[list[Node]]:
    provider = free_address()
    specs = {
        "AIServiceBackend": {"url": f"http://{provider}/v1", "apiKey": "any"},
        "AIGatewayRoute": {"rules": [{"models": [MODEL, CACHED], "backendRefs": [{"name": "bench"}]}]},
        "ResponseCache": {"match": {"models": [CACHED]}},
    }
    documents = [json.dumps({"kind": kind, "metadata": {"name": "bench"}, "spec": specs[kind]}) for kind in specs]
    with contextlib.ExitStack() as stack:
        folder = Path(stack.enter_context(tempfile.TemporaryDirectory()))
        (folder / "bench.yaml").write_text("\n---\n".join(documents))
        stack.enter_context(running([binary, "simulate-provider", "--listen", provider]))
        first = free_address()
        nodes = [Node() for _ in range(NODES)]
        for number, node in enumerate(nodes):
            command = [binary, "run", "--data", f"{folder}/{number}", "--node", f"n{number}", "--kubernetes", "off"]
            command += ["--listen", node.listen, "--admin", node.admin]
            if number == 0:
                command += ["--cluster", first, "-f", f"{folder}/bench.yaml"]
            else:
                command += ["--cluster", free_address(), "--join", first, "--join-token-file", f"{folder}/0/join-token"]
            stack.enter_context(running(command))
            wait_until_serving(f"http://{node.listen}")
        yield nodes


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("binary")
    parser.add_argument("--requests", type=int, default=5000)
    arguments = parser.parse_args()
    with cluster(arguments.binary) as nodes:
        for node in nodes:
            node.ask(CACHED, PROMPT)
        home = next(node for node in nodes if node.has_entries())
        other = next(node for node in nodes if node is not home)
        times: dict[str, list[float]] = {}
        for number in range(arguments.requests):
            for name, node, model, prompt, want in [
                ("without a cache", other, MODEL, PROMPT, "none"),
                ("hit on the owning node", home, CACHED, PROMPT, "; hit"),
                ("hit on another node", other, CACHED, PROMPT, "; hit"),
                ("miss", other, CACHED, f"{number} {PROMPT}", "; fwd=miss"),
            ]:
                elapsed_ms, status = node.ask(model, prompt)
                assert want in status, (name, status)
                times.setdefault(name, []).append(elapsed_ms)
    for name, values in times.items():
        percentiles = statistics.quantiles(values, n=100)
        print(f"{name:24} p50 {percentiles[49]:.2f} ms   p99 {percentiles[98]:.2f} ms")


if __name__ == "__main__":
    main()
