"""Puts a distance between processes on one Linux machine, without privileges.

Each server listens on `INSIDE`, and is reached at the same port of `OUTSIDE`. A relay there delays the TCP connections
that come from another region. Gossip is forwarded without delay.
"""

import asyncio
import contextlib
import socket
from collections.abc import Callable, Iterable
from pathlib import Path

INSIDE = "127.0.0.1"
OUTSIDE = "127.0.0.2"

# Takes the source port of a connection, and returns its one-way delay in seconds.
Delay = Callable[[int], float]


def free_port() -> int:
    with socket.create_server((INSIDE, 0)) as server:
        return int(server.getsockname()[1])


def is_opened_by(source_port: int, pids: Iterable[int]) -> bool:
    """Whether one of the processes has a TCP socket with this local port."""
    rows = [line.split() for line in Path("/proc/net/tcp").read_text().splitlines()[1:]]
    sockets = {f"socket:[{row[9]}]" for row in rows if int(row[1].split(":")[1], 16) == source_port}
    for pid in pids:
        for descriptor in Path(f"/proc/{pid}/fd").glob("*"):
            with contextlib.suppress(FileNotFoundError):
                if str(descriptor.readlink()) in sockets:
                    return True
    return False


async def copy_late(source: asyncio.StreamReader, target: asyncio.StreamWriter, delay: float) -> None:
    loop = asyncio.get_running_loop()

    def write(data: bytes) -> None:
        if not target.is_closing():
            target.write(data)

    with contextlib.suppress(OSError):
        while data := await source.read(1 << 16):
            loop.call_later(delay, write, data)
    loop.call_later(delay, target.close)


async def relay_tcp(port: int, delay_of: Delay) -> asyncio.Server:
    async def connect(from_caller: asyncio.StreamReader, to_caller: asyncio.StreamWriter) -> None:
        delay = delay_of(to_caller.get_extra_info("peername")[1])
        try:
            from_server, to_server = await asyncio.open_connection(INSIDE, port)
        except OSError:
            to_caller.close()
            return
        await asyncio.gather(copy_late(from_caller, to_server, delay), copy_late(from_server, to_caller, delay))

    return await asyncio.start_server(connect, OUTSIDE, port)


class GossipRelay:
    """Forwards datagrams between nodes, so that each seems to come from its sender's outside address."""

    def __init__(self) -> None:
        self.sockets: dict[int, socket.socket] = {}

    def add(self, port: int) -> None:
        outside = socket.socket(type=socket.SOCK_DGRAM)
        outside.bind((OUTSIDE, port))
        self.sockets[port] = outside
        asyncio.get_running_loop().add_reader(outside, self.forward, port)

    def forward(self, port: int) -> None:
        data, (_, sender_port) = self.sockets[port].recvfrom(1 << 16)
        if sender_port in self.sockets:
            self.sockets[sender_port].sendto(data, (INSIDE, port))
