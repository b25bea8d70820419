"""Measures a node on a data folder that the example `fill` made: `long_ledger.py FOLDER`. TOLLGATE names the program."""

import shutil
import statistics
import sys
import time
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path

from processes import TOLLGATE, WORK, Node, address, get, start, until

QUERIES = [
    "group_by=team,model,month",
    "group_by=day&consumer=user-4711",
    "group_by=day&user=user-4711",
    "group_by=user&top=10&since=yesterday",
    "group_by=user&top=10",
    "group_by=user,model,month&team=team-7&top=1000",
    "group_by=user,day&top=15&since=30d",
]


def memory(node: Node) -> str:
    lines = Path(f"/proc/{node.process.pid}/status").read_text().splitlines()
    return ", ".join(" ".join(line.split()) for line in lines if line.startswith(("VmRSS", "VmHWM")))


def cpu_s(node: Node) -> float:
    return sum(map(int, Path(f"/proc/{node.process.pid}/stat").read_text().split()[13:15])) / 100


def rest(node: Node) -> None:
    """Returns once the node has been idle for longer than the pause between two looks for rollups."""
    before = -99.0
    while cpu_s(node) - before > 2:
        before = cpu_s(node)
        time.sleep(15)


def call_ms(node: Node) -> float:
    time.sleep(0.003)
    begun = time.monotonic()
    node.chat("gpt-5")
    return 1000 * (time.monotonic() - begun)


def latency(node: Node) -> None:
    """In turns, so that all meet the same noise. The loop shows what any busy core costs on this machine."""
    beside: list[float] = []
    alone: list[float] = []
    control: list[float] = []
    with ThreadPoolExecutor() as pool:
        while len(beside) < 6000:
            query = pool.submit(get, f"{node.admin}/v1/ledger?{QUERIES[4]}")
            while not query.done():
                beside.append(call_ms(node))
            query.result()
            alone += [call_ms(node) for _ in range(len(beside) - len(alone))]
            spinner = start("spinner", ["chrt", "--idle", "0", "sh", "-c", "while :; do :; done"])
            control += [call_ms(node) for _ in range(len(beside) - len(control))]
            spinner.kill()
    for name, times in [("alone", alone), ("beside a query", beside), ("beside a loop at idle priority", control)]:
        cuts = statistics.quantiles(times, n=100)
        print(f"requests {name}: p50 {cuts[49]:.1f} ms, p99 {cuts[98]:.1f} ms")


def fetch(first: Node, name: str) -> None:
    begun = time.monotonic()
    node = Node(WORK / "second", *first.join)
    wanted = get(f"{first.admin}/v1/volumes")["volumes"]
    until("all volumes", lambda: get(f"{node.admin}/v1/volumes")["volumes"] == wanted, 1800)
    print(f"{name}: {len(wanted)} volumes after {time.monotonic() - begun:.0f} s; {memory(node)}")
    assert get(f"{node.admin}/v1/ledger?{QUERIES[0]}") == get(f"{first.admin}/v1/ledger?{QUERIES[0]}")
    node.process.kill()
    node.process.wait()
    shutil.rmtree(WORK / "second/ledger")


def main() -> None:
    data, provider = Path(sys.argv[1]).resolve(), address()
    start("provider", [TOLLGATE, "simulate-provider", "--listen", provider])
    node = Node(data, OPENAI_API_KEY="any", OPENAI_BASE_URL=f"http://{provider}/v1")
    print(f"at the start: {memory(node)}")
    rest(node)
    print(f"after making rollups: CPU {cpu_s(node):.0f} s; {memory(node)}")
    for part in ["ledger/volumes", "ledger/summaries", "ledger/rollups", "snapshots"]:
        print(f"{part}: {sum(file.stat().st_size for file in (data / part).glob('*')):,} bytes")
    for query in QUERIES:
        begun, before = time.monotonic(), cpu_s(node)
        lines = len(get(f"{node.admin}/v1/ledger?{query}")["rows"])
        print(
            f"{query}: {lines} lines, {time.monotonic() - begun:.1f} s, CPU {cpu_s(node) - before:.1f} s; {memory(node)}"
        )
    latency(node)
    fetch(node, "a node that joins")
    fetch(node, "a node that lost its volumes")


main()
