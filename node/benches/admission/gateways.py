"""What the benchmark compares: a Tollgate cluster with its provider, and one Redis counter."""

import asyncio
import contextlib
import json
import random
import subprocess
import time
from collections.abc import Awaitable, Callable
from dataclasses import dataclass, field
from pathlib import Path

from distance import INSIDE, OUTSIDE, GossipRelay, free_port, is_opened_by, relay_tcp

MODEL = "gpt-5"
RESPONSE_SECONDS = 1


@dataclass(frozen=True)
class Admission:
    """The decision on one request, and the seconds until the provider or the client learned of it."""

    is_served: bool
    wait: float


# Takes a region, a user and a scenario.
Send = Callable[[str, str, str], Awaitable[Admission]]


def start(stack: contextlib.ExitStack, command: list[str]) -> int:
    """Runs a process until `stack` is closed. Returns its pid."""
    process = subprocess.Popen(command, stdout=subprocess.DEVNULL, stderr=subprocess.DEVNULL)
    stack.callback(process.wait)
    stack.callback(process.kill)
    return process.pid


async def read_message(reader: asyncio.StreamReader) -> tuple[str, bytes]:
    """Reads the first line and the body of an HTTP message."""
    first, *headers = (await reader.readuntil(b"\r\n\r\n")).decode().lower().splitlines()
    lengths = [int(line.split(":")[1]) for line in headers if line.startswith("content-length:")]
    return first, await reader.readexactly(sum(lengths))


def message(head: str, body: object) -> bytes:
    text = json.dumps(body)
    return f"{head}\r\ncontent-type: application/json\r\ncontent-length: {len(text)}\r\n\r\n{text}".encode()


@dataclass
class Provider:
    """Answers chat requests, and records when each prompt arrived."""

    arrivals: dict[str, float] = field(default_factory=dict)

    async def serve(self, reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
        choice = {"index": 0, "message": {"role": "assistant", "content": "ok"}, "finish_reason": "stop"}
        usage = {"prompt_tokens": 100, "completion_tokens": 200, "total_tokens": 300}
        answer = {"id": "c", "object": "chat.completion", "model": MODEL, "choices": [choice], "usage": usage}
        with contextlib.suppress(OSError, asyncio.IncompleteReadError), contextlib.closing(writer):
            while True:
                _, body = await read_message(reader)
                if body:
                    self.arrivals[json.loads(body)["messages"][0]["content"]] = time.monotonic()
                await asyncio.sleep(RESPONSE_SECONDS)
                writer.write(message("HTTP/1.1 200 OK", answer))


@dataclass
class Node:
    region: str
    port: int
    pid: int


class Cluster:
    def __init__(self, stack: contextlib.ExitStack, folder: Path, delay: float) -> None:
        self.stack = stack
        self.folder = folder
        self.delay = delay
        self.nodes: list[Node] = []
        self.provider = Provider()
        self.gossip = GossipRelay()

    async def start(self, binary: str, regions: list[str], budgets: list[dict[str, object]]) -> None:
        provider_port = free_port()
        self.stack.callback((await asyncio.start_server(self.provider.serve, INSIDE, provider_port)).close)
        specs = [
            ("AIServiceBackend", "provider", {"url": f"http://{INSIDE}:{provider_port}/v1"}),
            ("AIGatewayRoute", "chat", {"rules": [{"models": [MODEL], "backendRefs": [{"name": "provider"}]}]}),
            *(("Budget", f"budget-{number}", spec) for number, spec in enumerate(budgets)),
        ]
        documents = [json.dumps({"kind": kind, "metadata": {"name": name}, "spec": spec}) for kind, name, spec in specs]
        (self.folder / "gateway.yaml").write_text("\n---\n".join(documents))

        ports = [free_port() for _ in regions]
        join = ["--join", f"{OUTSIDE}:{ports[0]}", "--join-token-file", f"{self.folder}/{ports[0]}/join-token"]
        for region, port in zip(regions, ports, strict=True):
            await self.add_node(binary, region, port, join if self.nodes else [])

    async def add_node(self, binary: str, region: str, cluster_port: int, flags: list[str]) -> None:
        def delay_of(source_port: int) -> float:
            neighbours = (node.pid for node in self.nodes if node.region == region)
            return 0 if is_opened_by(source_port, neighbours) else self.delay

        self.stack.callback((await relay_tcp(cluster_port, delay_of)).close)
        self.gossip.add(cluster_port)
        port = free_port()
        command = [binary, "run", "-f", f"{self.folder}/gateway.yaml", "--data", f"{self.folder}/{cluster_port}"]
        command += ["--node", f"node-{len(self.nodes)}", "--region", region, "--kubernetes", "off"]
        command += ["--listen", f"{INSIDE}:{port}", "--admin", f"{INSIDE}:{free_port()}"]
        command += ["--cluster", f"{INSIDE}:{cluster_port}", "--advertise", f"{OUTSIDE}:{cluster_port}", *flags]
        node = Node(region, port, start(self.stack, command))
        self.nodes.append(node)
        await asyncio.wait_for(self.wait_until_serving(node), 120)

    async def wait_until_serving(self, node: Node) -> None:
        while True:
            with contextlib.suppress(OSError):
                if (await self.send_to(node, f"start-{node.port}", "none")).is_served:
                    return
            await asyncio.sleep(0.2)

    async def send(self, region: str, user: str, scenario: str) -> Admission:
        node = random.choice([node for node in self.nodes if node.region == region])
        return await self.send_to(node, user, scenario)

    async def send_to(self, node: Node, user: str, scenario: str) -> Admission:
        prompt = random.randbytes(8).hex()
        head = f"POST /v1/chat/completions HTTP/1.1\r\nhost: localhost\r\nx-user: {user}\r\nx-scenario: {scenario}"
        reader, writer = await asyncio.open_connection(INSIDE, node.port)
        with contextlib.closing(writer):
            sent = time.monotonic()
            writer.write(message(head, {"model": MODEL, "messages": [{"role": "user", "content": prompt}]}))
            status_line, _ = await read_message(reader)
        decided = self.provider.arrivals.pop(prompt, time.monotonic())
        return Admission(status_line.split()[1] == "200", decided - sent)


class RedisCounter:
    """One `INCR` for each request, over an open connection to a server in one region."""

    def __init__(self, home: str) -> None:
        self.home = home
        self.port = free_port()

    async def start(self, stack: contextlib.ExitStack, binary: str, delay: float) -> None:
        start(stack, [binary, "--bind", INSIDE, "--port", str(self.port), "--save", ""])
        stack.callback((await relay_tcp(self.port, lambda _: delay)).close)
        await asyncio.sleep(1)

    async def send(self, region: str, user: str, scenario: str) -> Admission:
        reader, writer = await asyncio.open_connection(INSIDE if region == self.home else OUTSIDE, self.port)
        with contextlib.closing(writer):
            sent = time.monotonic()
            writer.write(f"INCR {scenario}/{user}\r\n".encode())
            reply = await reader.readline()
        return Admission(reply.startswith(b":"), time.monotonic() - sent)
