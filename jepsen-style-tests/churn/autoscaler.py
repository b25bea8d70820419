"""Starts the first machines, and replaces machines as an autoscaling group would.

A replacement starts a machine, waits until it is ready, and then ends an older one of the same region. One machine
ends at a time, but the next one starts while it is leaving.
"""

import random
import time

from balancer import Balancer
from machines import Fleet, Machine
from membership import Membership, membership_problems, read_current_membership
from timeline import Timeline, require, require_none, sleep_until

# A replacement starts this long after the previous one, or later if the cluster is slow.
REPLACEMENT_INTERVAL_S = 4.5
# This applies to each step. It is generous, because the campaign does not judge the machine's speed.
STEP_TIMEOUT_S = 120
# The oldest machine is replaced next, except with these probabilities.
LEADER_PROBABILITY = 0.15
ANY_MACHINE_PROBABILITY = 0.15


class Autoscaler:
    def __init__(self, fleet: Fleet, balancer: Balancer, timeline: Timeline, seed: int) -> None:
        self._fleet = fleet
        self._balancer = balancer
        self._timeline = timeline
        self._rng = random.Random(f"autoscaler {seed}")
        self._leaving: Machine | None = None
        self._ended = 0

    def start_cluster(self, regions: list[str]) -> None:
        """Starts a machine for each entry, all at once, and waits until all groups have their voters."""
        machines = [self._start(region) for region in regions]
        for machine in machines:
            self._register_when_ready(machine)
        require_none("the cluster did not form", lambda: membership_problems(self._fleet), STEP_TIMEOUT_S)

    def replace_machines(self, count: int) -> None:
        """Kills a third of the machines that it replaces. A kill that is not allowed yet is postponed."""
        kills_left = round(count / 3)
        planned_kills = set(self._rng.sample(range(count), kills_left))
        kills_due = 0
        started_at = time.monotonic()
        for index in range(count):
            sleep_until(started_at + index * REPLACEMENT_INTERVAL_S)
            old = self._choose_machine()
            new = self._start(old.region)
            self._register_when_ready(new)
            self._wait_for_leaving_machine()

            if index in planned_kills:
                kills_due += 1
            # If no later replacement is free to take over this kill, it cannot be postponed.
            if kills_left >= count - index:
                self._wait_until_voters_are_replaced()
            membership = read_current_membership(self._fleet)
            victim = self._choose_victim(old, new, membership) if kills_due > 0 else None
            if victim is None:
                self._terminate(old, membership)
            else:
                self._kill(victim, membership)
                kills_due -= 1
                kills_left -= 1
        self._wait_for_leaving_machine()

    def _choose_machine(self) -> Machine:
        self._fleet.require_no_crash()
        running = self._fleet.running()
        draw = self._rng.random()
        if draw < LEADER_PROBABILITY:
            leader = read_current_membership(self._fleet).leader
            return next((machine for machine in running if machine.name == leader), running[0])
        if draw < LEADER_PROBABILITY + ANY_MACHINE_PROBABILITY:
            return self._rng.choice(running)
        return running[0]

    def _choose_victim(self, old: Machine, new: Machine, membership: Membership) -> Machine | None:
        """Returns `old` if all earlier voters were replaced, or else the oldest learner of its region, if any."""
        if not membership.voter_problems(self._fleet):
            return old
        for machine in self._fleet.running():
            if machine.region == old.region and machine is not new and not membership.votes_of(machine):
                return machine
        return None

    def _wait_until_voters_are_replaced(self) -> None:
        def problems() -> list[str]:
            return read_current_membership(self._fleet).voter_problems(self._fleet)

        require_none("a voter was not replaced", problems, STEP_TIMEOUT_S)

    def _start(self, region: str) -> Machine:
        machine = self._fleet.start(region)
        self._timeline.record(f"start {machine.name}")
        return machine

    def _register_when_ready(self, machine: Machine) -> None:
        def is_ready() -> bool:
            self._fleet.require_no_crash()
            return machine.is_ready()

        require(f"{machine.name} to be ready", is_ready, STEP_TIMEOUT_S)
        self._balancer.register(machine)
        self._timeline.record(f"{machine.name} is ready")

    def _kill(self, machine: Machine, membership: Membership) -> None:
        self._record_signal("SIGKILL", machine, membership)
        machine.kill()
        machine.delete_disk()

    def _terminate(self, machine: Machine, membership: Membership) -> None:
        self._balancer.deregister(machine)
        self._record_signal("SIGTERM", machine, membership)
        machine.terminate()
        self._leaving = machine

    def _record_signal(self, signal: str, machine: Machine, membership: Membership) -> None:
        self._fleet.require_no_crash()
        self._ended += 1
        machine.was_voter = bool(membership.votes_of(machine))
        machine.was_leader = machine.name == membership.leader
        role = membership.describe_role(machine)
        self._timeline.record(f"{signal} {machine.name} ({role}), replacement {self._ended}")

    def _wait_for_leaving_machine(self) -> None:
        machine = self._leaving
        if machine is None:
            return
        require(f"{machine.name} to exit after SIGTERM", machine.has_exited, STEP_TIMEOUT_S)
        self._timeline.record(f"{machine.name} has exited with code {machine.process.returncode}")
        machine.delete_disk()
        self._leaving = None
