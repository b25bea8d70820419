"""Machines, each a `tollgate run` process with a data directory, and the fleet of all that were started."""

import http.client
import json
import os
import secrets
import shutil
import subprocess
import time
from contextlib import closing
from pathlib import Path
from typing import Any

from ports import HOST, Ports
from timeline import CampaignError

REMOVE_AFTER_S = 70
ADMIN_TIMEOUT_S = 30
READINESS_TIMEOUT_S = 3
ADMIN_TOKEN = secrets.token_hex(16)


class AdminError(CampaignError):
    """A node's admin API did not respond with status 200."""


class Machine:
    def __init__(self, fleet: Fleet, name: str, region: str) -> None:
        self.name = name
        self.region = region
        self.client_port = fleet.ports.reserve()
        self.admin_port = fleet.ports.reserve()
        self.killed_at: float | None = None
        self.terminated_at: float | None = None
        # These describe its role when it got the signal.
        self.was_voter = False
        self.was_leader = False
        self._data = fleet.directory / name
        self._log = fleet.directory / f"{name}.log"

        flags = {
            "--node": name,
            "--region": region,
            "--data": str(self._data),
            "--listen": f"{HOST}:{self.client_port}",
            "--admin": f"{HOST}:{self.admin_port}",
            "--cluster": f"{HOST}:{fleet.ports.reserve()}",
            "--join-store": str(fleet.join_store),
            "--partition-timeout": "1m",
            "--remove-after": f"{REMOVE_AFTER_S}s",
            "--kubernetes": "off",
            "--access-log": "off",
        }
        command = [str(fleet.binary), "run", "--leave-on-stop"]
        for flag, value in flags.items():
            command += [flag, value]
        with self._log.open("wb") as log:
            self.process = subprocess.Popen(
                command, stdin=subprocess.DEVNULL, stdout=log, stderr=log, env=fleet.environment
            )

    def was_ended(self) -> bool:
        """Whether the campaign has sent it a signal."""
        return self.killed_at is not None or self.terminated_at is not None

    def has_exited(self) -> bool:
        return self.process.poll() is not None

    def kill(self) -> None:
        self.killed_at = time.monotonic()
        self.process.kill()
        self.process.wait()

    def terminate(self) -> None:
        self.terminated_at = time.monotonic()
        self.process.terminate()

    def delete_disk(self) -> None:
        shutil.rmtree(self._data)

    def log_lines(self) -> list[str]:
        return self._log.read_text(errors="replace").splitlines()

    def is_ready(self) -> bool:
        try:
            self._request("/readyz", READINESS_TIMEOUT_S)
        except AdminError:
            return False
        return True

    def get(self, path: str) -> Any:
        """Reads JSON from the admin API."""
        return json.loads(self._request(path, ADMIN_TIMEOUT_S))

    def _request(self, path: str, timeout_s: float) -> bytes:
        try:
            with closing(http.client.HTTPConnection(HOST, self.admin_port, timeout=timeout_s)) as connection:
                connection.request("GET", path, headers={"authorization": f"Bearer {ADMIN_TOKEN}"})
                response = connection.getresponse()
                body = response.read()
        except (OSError, http.client.HTTPException) as error:
            raise AdminError(f"GET {path} on {self.name}: {error!r}") from error
        if response.status != 200:
            raise AdminError(f"GET {path} on {self.name}: {response.status} {body.decode(errors='replace')}")
        return body


class Fleet:
    """Every machine of a campaign, oldest first."""

    def __init__(self, binary: Path, directory: Path) -> None:
        self.binary = binary
        self.directory = directory
        self.join_store = directory / "join-store"
        self.join_store.mkdir()
        self.ports = Ports()
        self.machines: list[Machine] = []
        # The user's provider keys, proxies and Tollgate settings must not reach the nodes.
        self.environment = {
            "PATH": os.environ.get("PATH", os.defpath),
            "HOME": str(directory),
            "TOLLGATE_ADMIN_TOKEN": ADMIN_TOKEN,
        }

    def start(self, region: str) -> Machine:
        machine = Machine(self, f"{region}-{len(self.machines) + 1:03}", region)
        self.machines.append(machine)
        return machine

    def running(self) -> list[Machine]:
        """The machines that should be running, oldest first."""
        return [machine for machine in self.machines if not machine.was_ended()]

    def require_no_crash(self) -> None:
        for machine in self.running():
            if machine.has_exited():
                raise CampaignError(f"{machine.name} exited by itself with code {machine.process.returncode}")

    def apply(self, manifests: str) -> None:
        path = self.directory / "manifests.yaml"
        path.write_text(manifests)
        admin = f"{HOST}:{self.running()[0].admin_port}"
        command = [str(self.binary), "apply", "-f", str(path), "--admin", admin]
        try:
            result = subprocess.run(
                command,
                stdin=subprocess.DEVNULL,
                capture_output=True,
                text=True,
                env=self.environment,
                timeout=2 * ADMIN_TIMEOUT_S,
            )
        except subprocess.TimeoutExpired as error:
            raise CampaignError(str(error)) from error
        if result.returncode != 0:
            raise CampaignError(f"tollgate apply failed: {result.stdout}{result.stderr}")

    def shut_down(self) -> None:
        for machine in self.machines:
            machine.process.kill()
        for machine in self.machines:
            machine.process.wait()
