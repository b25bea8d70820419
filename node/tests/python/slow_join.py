"""Times a node's join over a slow link that is interrupted once: `slow_join.py BUCKETS`. TOLLGATE names the binary."""

import asyncio
import contextlib
import http.client
import json
import secrets
import sys
import threading
import time
from concurrent.futures import ThreadPoolExecutor

from processes import WORK, Node, address

BYTES_PER_S = 10_000_000
ONE_WAY_S = 0.1
BUDGETS = 20
CLIENTS = 25
BUDGET = "{per: ['header:x-key'], unit: requests, limit: 100, window: {lifetime: true}}"


class Link:
    """A TCP relay with latency and limited bandwidth. It closes one connection after `cut_at` bytes in total."""

    def __init__(self, target: str, cut_at: int) -> None:
        self.target, self.cut_at = target, cut_at
        self.sent, self.busy_until = 0, 0.0

    async def serve(self, listen: str) -> None:
        server = await asyncio.start_server(self.relay, *listen.split(":"))
        await server.serve_forever()

    async def relay(self, reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
        target_reader, target_writer = await asyncio.open_connection(*self.target.split(":"))
        await asyncio.gather(self.copy(reader, target_writer), self.copy(target_reader, writer))

    async def copy(self, reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
        loop = asyncio.get_running_loop()
        with contextlib.suppress(OSError):
            while data := await reader.read(65_536):
                self.sent += len(data)
                if self.sent - len(data) < self.cut_at <= self.sent:
                    print(f"interrupted after {self.sent / 1e6:.0f} MB")
                    break
                self.busy_until = max(self.busy_until, loop.time()) + len(data) / BYTES_PER_S
                loop.call_at(self.busy_until + ONE_WAY_S, writer.write, data)
                await asyncio.sleep(self.busy_until - loop.time() - 0.02)
        await asyncio.sleep(2 * ONE_WAY_S)
        writer.close()


def open_buckets(node: Node, requests: int) -> None:
    connection = http.client.HTTPConnection(node.listen)
    body = json.dumps({"model": "tollgate-demo", "max_tokens": 1, "messages": [{"role": "user", "content": "Hi"}]})
    for _ in range(requests):
        headers = {"content-type": "application/json", "x-key": secrets.token_hex(120)}
        connection.request("POST", "/v1/chat/completions", body.encode(), headers)
        response = connection.getresponse()
        text = response.read()
        assert response.status == 200, text


def main() -> None:
    manifest, data, relay = WORK / "budgets.yaml", WORK / "first", address()
    manifest.write_text(
        "".join(f"---\nkind: Budget\nmetadata: {{name: b{n}}}\nspec: {BUDGET}\n" for n in range(BUDGETS))
    )
    first = Node(data, "-f", manifest, "--advertise", relay, "--admission-wait", "10000")
    with ThreadPoolExecutor(CLIENTS) as pool:
        list(pool.map(open_buckets, [first] * CLIENTS, [int(sys.argv[1]) // BUDGETS // CLIENTS] * CLIENTS))
    first.type("snapshot")
    size = max(file.stat().st_size for file in (data / "snapshots").iterdir())
    link = Link(first.join[1], size // 2)
    threading.Thread(target=asyncio.run, args=[link.serve(relay)], daemon=True).start()
    started = time.monotonic()
    Node(WORK / "second", "--learner", "--join", relay, "--join-token-file", data / "join-token")
    elapsed = time.monotonic() - started
    assert link.sent >= size, "too few buckets: the node caught up from the log"
    print(f"snapshot of {size / 1e6:.0f} MB: ready after {elapsed:.0f} s, {link.sent / 1e6:.0f} MB transferred")


main()
