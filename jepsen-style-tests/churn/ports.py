"""Loopback ports for the nodes, with the locking scheme of `node/harness/src/ports.rs`.

A port stays locked until the campaign ends, so no other node or test receives what is sent to a dead node.
"""

import resource
import socket

from timeline import CampaignError

HOST = "127.0.0.1"
# These are below the ephemeral range. The harness counts upwards, so counting downwards avoids its ports.
PORTS = range(24_999, 19_999, -1)
# A port is locked by binding the UDP port at this offset from it.
LOCK_OFFSET = 5_000
# This allows a lock for each port, and as many connections.
OPEN_FILES = 2 * len(PORTS)


class Ports:
    def __init__(self) -> None:
        self._candidates = iter(PORTS)
        self._locks: list[socket.socket] = []
        raise_open_file_limit()

    def reserve(self) -> int:
        """Returns a port that is free for TCP and UDP, and that was not returned before."""
        for port in self._candidates:
            try:
                self._locks.append(bind(socket.SOCK_DGRAM, port + LOCK_OFFSET))
                bind(socket.SOCK_STREAM, port).close()
                bind(socket.SOCK_DGRAM, port).close()
            except OSError:
                continue
            return port
        raise CampaignError(f"no port from {min(PORTS)} to {max(PORTS)} is free")


def bind(kind: socket.SocketKind, port: int) -> socket.socket:
    bound = socket.socket(socket.AF_INET, kind)
    try:
        bound.bind((HOST, port))
    except OSError:
        bound.close()
        raise
    return bound


def raise_open_file_limit() -> None:
    soft, hard = resource.getrlimit(resource.RLIMIT_NOFILE)
    wanted = OPEN_FILES if hard == resource.RLIM_INFINITY else min(OPEN_FILES, hard)
    if soft != resource.RLIM_INFINITY and soft < wanted:
        resource.setrlimit(resource.RLIMIT_NOFILE, (wanted, hard))
