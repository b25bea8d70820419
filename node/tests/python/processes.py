"""Nodes and other programs on loopback, for the trials that run by themselves. All end with the script."""

import atexit
import contextlib
import functools
import json
import os
import socket
import subprocess
import tempfile
import time
import urllib.request
from collections.abc import Callable
from pathlib import Path
from typing import Any

TOLLGATE = os.environ.get("TOLLGATE", "tollgate")
WORK = Path(tempfile.mkdtemp(prefix="tollgate-trial-"))
HTTP = urllib.request.build_opener(urllib.request.ProxyHandler({}))


def address() -> str:
    """A port below the ephemeral range, locked as `ports::reserve` in the harness does, so nothing else takes it."""
    for port in range(20_000, 25_000):
        with contextlib.suppress(OSError), socket.socket(type=socket.SOCK_DGRAM) as lock:
            lock.bind(("127.0.0.1", port + 5_000))
            socket.create_server(("127.0.0.1", port)).close()
            lock.detach()
            return f"127.0.0.1:{port}"
    raise OSError("no free port")


def start(name: str, command: list[Any], **variables: str) -> subprocess.Popen[bytes]:
    environment = {"PATH": os.environ["PATH"], "HOME": str(WORK), **variables}
    with (WORK / f"{name}.log").open("a") as log:
        process = subprocess.Popen(command, env=environment, stdout=log, stderr=log, cwd=WORK)
    atexit.register(process.kill)
    return process


def get(url: str) -> Any:
    return json.load(HTTP.open(f"http://{url}", timeout=400))


def until(what: str, look: Callable[[], Any], within_s: int = 120) -> Any:
    deadline = time.monotonic() + within_s
    while time.monotonic() < deadline:
        with contextlib.suppress(OSError):
            if found := look():
                return found
        time.sleep(0.3)
    raise TimeoutError(f"{what}; logs are in {WORK}")


class Node:
    """A node that is ready. `join` holds the options with which others join it."""

    def __init__(self, data: Path, *options: Any, admin: str = "", **variables: str) -> None:
        self.listen, self.admin, door = address(), admin or address(), address()
        self.join = ["--join", door, "--join-token-file", data / "join-token"]
        command = [TOLLGATE, "run", "--data", data, "--node", data.name, "--access-log", "off", *options]
        ports = ["--listen", self.listen, "--admin", self.admin, "--cluster", door]
        self.launch = functools.partial(start, data.name, command + ports, **variables)
        self.restart()

    def restart(self) -> None:
        """Starts the process, which must not be running."""
        self.process = self.launch()
        until("a ready node", lambda: HTTP.open(f"http://{self.admin}/readyz"))

    def chat(self, model: str, key: str = "none") -> None:
        body = {"model": model, "max_tokens": 20, "messages": [{"role": "user", "content": "Hello!"}]}
        headers = {"authorization": f"Bearer {key}", "content-type": "application/json"}
        url = f"http://{self.listen}/v1/chat/completions"
        HTTP.open(urllib.request.Request(url, json.dumps(body).encode(), headers)).read()

    def type(self, *words: str) -> str:
        return subprocess.check_output([TOLLGATE, *words, "--admin", self.admin], text=True)
