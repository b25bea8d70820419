#!/usr/bin/env python3
"""Measures how long ordinary limits delay requests on real nodes in three regions, beside one Redis counter.

Each user stays in one region, reaches any of its nodes, and sends no `max_tokens`. A request counts as first if it is
sent within a second of its user's first one.
"""

import argparse
import asyncio
import contextlib
import random
import tempfile
from dataclasses import dataclass
from pathlib import Path

import shared_limit
from gateways import Admission, Cluster, RedisCounter, Send

REGIONS = ["eu", "us", "ap"]
REGULAR_USERS = 45
NEWCOMER_SHARE = 0.2
# The time in which the regional groups form.
SETTLE_SECONDS = 20

LIMITS: dict[str, dict[str, object]] = {
    "60 requests a minute": {"unit": "requests", "limit": 60, "window": {"rolling": "1m"}},
    "5 requests a second": {"unit": "requests", "limit": 5, "window": {"rolling": "1s"}},
    "200,000 tokens a minute": {"unit": "totalTokens", "limit": 200_000, "window": {"rolling": "1m"}},
    "1 USD a day": {"limit": "1 USD", "window": {"every": "day"}},
    "20 USD a day": {"limit": "20 USD", "window": {"every": "day"}},
}
# Requests per second, for all callers together.
SHARED_LIMITS = [5, 20]


@dataclass(frozen=True)
class Arrival:
    at: float
    user: int
    is_first: bool


def draw_arrivals(rate: float, seconds: float) -> list[Arrival]:
    rng = random.Random(1)
    arrivals: list[Arrival] = []
    first_seen: dict[int, float] = {}
    at = rng.expovariate(rate)
    while at < seconds:
        is_newcomer = rng.random() < NEWCOMER_SHARE
        user = REGULAR_USERS + len(arrivals) if is_newcomer else rng.randrange(REGULAR_USERS)
        arrivals.append(Arrival(at, user, at < first_seen.setdefault(user, at) + 1))
        at += rng.expovariate(rate)
    return arrivals


def percentiles(waits: list[float], *percents: int) -> str:
    ordered = sorted(waits) or [0]
    return " / ".join(f"{1000 * ordered[len(ordered) * percent // 100]:.0f}" for percent in percents) + " ms"


async def measure(send: Send, scenario: str, arrivals: list[Arrival]) -> str:
    """Returns the cells of one row."""

    async def request(arrival: Arrival) -> Admission:
        await asyncio.sleep(arrival.at)
        return await send(REGIONS[arrival.user % len(REGIONS)], f"user-{arrival.user}", scenario)

    admissions = await asyncio.gather(*map(request, arrivals))
    results = list(zip(arrivals, admissions, strict=True))
    first = [admission.wait for arrival, admission in results if arrival.is_first]
    later = [admission.wait for arrival, admission in results if not arrival.is_first]
    refused = sum(not admission.is_served for admission in admissions)
    return f"{percentiles(first, 50, 95)} | {percentiles(later, 50, 99)} | {refused}"


def budget(scenario: str, spec: dict[str, object]) -> dict[str, object]:
    return spec | {"match": {"headers": [{"name": "x-scenario", "value": scenario}]}}


async def compare(arguments: argparse.Namespace) -> None:
    arrivals = draw_arrivals(arguments.rate, arguments.seconds)
    delay = arguments.round_trip_ms / 2000
    scenarios = {name: f"limit-{number}" for number, name in enumerate(LIMITS)}
    budgets = [budget(scenario, LIMITS[name] | {"per": ["header:x-user"]}) for name, scenario in scenarios.items()]
    for limit in SHARED_LIMITS:
        budgets.append(budget(f"shared-{limit}", {"unit": "requests", "limit": limit, "window": {"rolling": "1s"}}))
    shared_rows: list[str] = []

    print("| Limit for each user | Nodes per region | First request, p50 / p95 | Later requests, p50 / p99 | Refused |")
    print("| --- | --- | --- | --- | --- |")
    with contextlib.ExitStack() as stack:
        redis = RedisCounter(REGIONS[0])
        await redis.start(stack, arguments.redis_server, delay)
        print(f"| A Redis counter in one region | | {await measure(redis.send, 'redis', arrivals)} |", flush=True)
    for nodes in arguments.nodes:
        with contextlib.ExitStack() as stack:
            cluster = Cluster(stack, Path(stack.enter_context(tempfile.TemporaryDirectory())), delay)
            await cluster.start(arguments.binary, [region for region in REGIONS for _ in range(nodes)], budgets)
            await asyncio.sleep(SETTLE_SECONDS)
            for name, scenario in scenarios.items():
                print(f"| {name} | {nodes} | {await measure(cluster.send, scenario, arrivals)} |", flush=True)
            for limit in SHARED_LIMITS:
                cells = await shared_limit.measure(cluster.send, f"shared-{limit}", limit, arguments.seconds)
                shared_rows.append(f"| {limit} requests a second | {nodes} | {cells} |")
        await asyncio.sleep(2)  # The relays and the provider finish their connections.

    print("\n| Shared limit | Nodes per region | Served | Median wait, busiest region | Median wait, others |")
    print("| --- | --- | --- | --- | --- |", *shared_rows, sep="\n")


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("binary", help="the tollgate binary")
    parser.add_argument("--redis-server", default="redis-server", help="the Redis binary")
    parser.add_argument("--nodes", type=int, nargs="+", default=[3, 2, 1], help="the nodes per region of each run")
    parser.add_argument("--round-trip-ms", type=float, default=150)
    parser.add_argument("--rate", type=float, default=12, help="requests per second")
    parser.add_argument("--seconds", type=float, default=30, help="the length of each measurement")
    asyncio.run(compare(parser.parse_args()))


if __name__ == "__main__":
    main()
