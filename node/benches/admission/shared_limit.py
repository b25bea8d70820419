"""Overloads one limit that all callers share, mostly from one region, and compares with an ideal counter."""

import asyncio
import random
import statistics

from gateways import Admission, Send

# Three quarters of the requests come from the last region. It has neither the first node nor the Redis server.
REGION_WEIGHTS = {"eu": 1, "us": 1, "ap": 6}
BUSIEST_REGION = "ap"
LOAD = 1.3
# The requests before this time are not counted, because the limit is still on its way to its home.
WARM_UP_SECONDS = 8


def draw_arrivals(limit: int, seconds: float) -> list[tuple[float, str]]:
    rng = random.Random(1)
    arrivals: list[tuple[float, str]] = []
    at = 0.0
    while (at := at + rng.expovariate(LOAD * limit)) < WARM_UP_SECONDS + seconds:
        arrivals.append((at, rng.choices(list(REGION_WEIGHTS), list(REGION_WEIGHTS.values()))[0]))
    return arrivals


def serve_ideally(limit: int, times: list[float]) -> int:
    """The requests after the warm-up that one token bucket admits."""
    level = float(limit)
    previous = 0.0
    served = 0
    for at in times:
        level = min(limit, level + (at - previous) * limit)
        previous = at
        if level >= 1:
            level -= 1
            served += at >= WARM_UP_SECONDS
    return served


def median_wait(admissions: list[Admission]) -> str:
    return f"{1000 * statistics.median([admission.wait for admission in admissions] or [0]):.0f} ms"


async def measure(send: Send, scenario: str, limit: int, seconds: float) -> str:
    """Returns the cells of one row."""

    async def request(at: float, region: str) -> Admission:
        await asyncio.sleep(at)
        return await send(region, "anyone", scenario)

    arrivals = draw_arrivals(limit, seconds)
    admissions = await asyncio.gather(*(request(at, region) for at, region in arrivals))
    results = [(region, one) for (at, region), one in zip(arrivals, admissions, strict=True) if at >= WARM_UP_SECONDS]
    busiest = [one for region, one in results if region == BUSIEST_REGION]
    others = [one for region, one in results if region != BUSIEST_REGION]
    share = sum(one.is_served for _, one in results) / serve_ideally(limit, [at for at, _ in arrivals])
    return f"{100 * share:.0f} % | {median_wait(busiest)} | {median_wait(others)}"
