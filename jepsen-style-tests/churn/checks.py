"""What must hold at the end of a campaign. Each check returns its measurements and its violations."""

from collections import Counter, defaultdict
from collections.abc import Callable
from dataclasses import dataclass
from typing import Any

from balancer import Outcome, Result
from machines import Fleet, Machine
from membership import membership_problems
from provider import Charge
from request_log import last_holders, read_request_log
from timeline import Timeline
from workload import MACHINE_TAG, MONTHLY_BUDGET, TIGHT_USERS, USERS, Limits, format_usd

MAX_LOST_SHARE = 0.001
# These are the checks of `tollgate doctor` that replacing machines could fail.
DOCTOR_CHECKS = ("nodes", "voters")


@dataclass(frozen=True)
class History:
    """A campaign whose load has stopped, and whose nodes still run."""

    fleet: Fleet
    timeline: Timeline
    limits: Limits
    outcomes: list[Outcome]
    charges: list[Charge]

    def observer(self) -> Machine:
        """The node that is asked about the whole cluster."""
        return self.fleet.running()[0]

    def billed_to(self, users: list[str]) -> int:
        return sum(charge.cost() for charge in self.charges if charge.request.user in users)


@dataclass(frozen=True)
class Report:
    summary: str
    violations: list[str]


@dataclass
class Totals:
    requests: int = 0
    cost: int = 0

    def add(self, requests: int, cost: int) -> None:
        self.requests += requests
        self.cost += cost

    def __str__(self) -> str:
        return f"{self.requests} requests for {format_usd(self.cost)}"


def check_machines(history: History) -> Report:
    """Every node that got SIGTERM exits with code 0, and no node panics."""
    machines = history.fleet.machines
    killed = [machine for machine in machines if machine.killed_at is not None]
    terminated = [machine for machine in machines if machine.terminated_at is not None]
    violations = []
    for machine in terminated:
        if machine.process.poll() != 0:
            violations.append(f"{machine.name} has the exit code {machine.process.returncode} after SIGTERM")
    for machine in machines:
        violations += [f"{machine.name}: {line}" for line in machine.log_lines() if "panicked" in line]
    return Report(f"SIGKILL for {describe_roles(killed)}, SIGTERM for {describe_roles(terminated)}", violations)


def describe_roles(machines: list[Machine]) -> str:
    voters = sum(machine.was_voter for machine in machines)
    leaders = sum(machine.was_leader for machine in machines)
    return f"{len(machines)} ({voters} voters, {leaders} leaders)"


def check_requests(history: History) -> Report:
    """Only requests that were in flight on a killed node fail."""
    results = Counter(outcome.final.result for outcome in history.outcomes if outcome.final is not None)
    retries = Counter(attempt.result for outcome in history.outcomes for attempt in outcome.retried)
    failed = [outcome for outcome in history.outcomes if outcome.final is None or outcome.final.result is Result.FAILED]
    violations = [describe_failure(outcome, history.timeline) for outcome in failed if not was_cut_by_kill(outcome)]
    summary = (
        f"{len(history.outcomes)} sent, {results[Result.SERVED]} served, "
        f"{results[Result.EXHAUSTED]} refused by the tight budget, "
        f"{len(failed) - len(violations)} failed on killed nodes, {len(violations)} failed otherwise; "
        f"retries: {retries[Result.CONNECTION_REFUSED]} after a refused connection, "
        f"{retries[Result.DRAINING]} after 503 draining"
    )
    return Report(summary, violations)


def was_cut_by_kill(outcome: Outcome) -> bool:
    attempt = outcome.final
    if attempt is None or attempt.machine.killed_at is None:
        return False
    return attempt.ended_at >= attempt.machine.killed_at


def describe_failure(outcome: Outcome, timeline: Timeline) -> str:
    request = outcome.request
    sent = f"request {request.number} of {request.user}, sent at {timeline.format_time(outcome.sent_at)}"
    attempt = outcome.final
    if attempt is None:
        return f"{sent}, found no healthy node; previous event: {timeline.describe_event_before(outcome.sent_at)}"
    return (
        f"{sent}, failed on {attempt.machine.name} at {timeline.format_time(attempt.ended_at)} "
        f"with status {attempt.status} and ID {attempt.request_id}: {attempt.error!r}; "
        f"previous event: {timeline.describe_event_before(attempt.ended_at)}"
    )


def check_members(history: History) -> Report:
    """The members are the running nodes, every group has its voters, and `doctor` agrees."""
    violations = membership_problems(history.fleet)
    for finding in history.observer().get("/v1/doctor")["findings"]:
        if finding["check"] in DOCTOR_CHECKS:
            violations.append(f"doctor: {finding['problem']}")
    return Report(" ".join(machine.name for machine in history.fleet.running()), violations)


def check_limits(history: History) -> Report:
    """The provider has billed no more than any budget allows, although one of them ran out."""
    limits = history.limits
    tight = history.billed_to(TIGHT_USERS)
    violations = []

    def compare(name: str, billed: int, limit: int) -> None:
        if billed > limit:
            violations.append(f"{name} was billed {format_usd(billed)}, {billed - limit} nano-USD over its limit")

    compare("the monthly budget", history.billed_to(USERS), limits.monthly)
    compare("the tight budget", tight, limits.tight)
    for user in USERS:
        compare(user, history.billed_to([user]), limits.per_user)
    if not any(outcome.final and outcome.final.result is Result.EXHAUSTED for outcome in history.outcomes):
        violations.append("the tight budget refused no request, so its limit was not tested")
    return Report(f"the tight budget paid for {format_usd(tight)} of {format_usd(limits.tight)}", violations)


def check_loss(history: History) -> Report:
    """Nearly all that the provider has not billed is still available in the monthly budget."""
    budget = read_monthly_budget(history.observer())
    limit = history.limits.monthly
    billed = history.billed_to(USERS)
    # `left` excludes what is leased, so a lease that nobody returns counts as lost.
    lost = limit - budget["left"] - billed
    forfeited = sum(bucket["forfeited"] for bucket in budget["buckets"])
    unreported = billed - (budget["spent"] - forfeited)

    violations = []
    if lost >= MAX_LOST_SHARE * limit:
        violations.append(f"{100 * MAX_LOST_SHARE} % or more of the monthly budget is lost")
    if lost < 0:
        violations.append("the monthly budget has more left than the provider's bill allows")
    summary = (
        f"{format_usd(lost)} of {format_usd(limit)} ({100 * lost / limit:.5f} %): "
        f"{format_usd(forfeited)} forfeited and {format_usd(budget['held'])} still leased, "
        f"less {format_usd(unreported)} of unreported usage"
    )
    return Report(summary, violations)


def read_monthly_budget(machine: Machine) -> Any:
    budgets = machine.get("/v1/budgets")["budgets"]
    return next(budget for budget in budgets if budget["name"].endswith(MONTHLY_BUDGET))


def check_ledger(history: History) -> Report:
    """The ledger equals the provider's bill for each node, except that it may have less for a killed node."""
    billed = billed_by_machine(history)
    booked = booked_by_machine(history.observer())
    killed = {machine.name for machine in history.fleet.machines if machine.killed_at is not None}

    violations = []
    unreported = Totals()
    worst = Totals()
    for name in sorted(billed.keys() | booked.keys()):
        missing = Totals(billed[name].requests - booked[name].requests, billed[name].cost - booked[name].cost)
        if name in killed and missing.requests >= 0 and missing.cost >= 0:
            unreported.add(missing.requests, missing.cost)
            worst = max(worst, missing, key=lambda totals: totals.cost)
        elif missing != Totals():
            violations.append(f"{name}: the ledger has {booked[name]}, but the provider billed {billed[name]}")

    total = Totals(requests=len(history.charges), cost=history.billed_to(USERS))
    summary = f"the provider billed {total}; killed nodes had not reported {unreported}, and the worst one {worst}"
    return Report(summary, violations)


def billed_by_machine(history: History) -> defaultdict[str, Totals]:
    # Only the final attempt of a request can have reached the provider.
    names = {outcome.request.number: outcome.final.machine.name for outcome in history.outcomes if outcome.final}
    billed: defaultdict[str, Totals] = defaultdict(Totals)
    for charge in history.charges:
        billed[names.get(charge.request.number, "no node")].add(1, charge.cost())
    return billed


def booked_by_machine(observer: Machine) -> defaultdict[str, Totals]:
    booked: defaultdict[str, Totals] = defaultdict(Totals)
    for row in observer.get(f"/v1/ledger?group_by=tag:{MACHINE_TAG}")["rows"]:
        booked[row[f"tag:{MACHINE_TAG}"]].add(row["requests"], row["cost_nano_usd"])
    return booked


def check_request_log(history: History) -> Report:
    """A served request is in the request log, unless its record was on a machine that was killed."""
    log = read_request_log(history.observer())
    holders = last_holders(history.fleet)
    places: Counter[str] = Counter()
    missing: Counter[Machine] = Counter()
    for outcome in history.outcomes:
        attempt = outcome.final
        if attempt is None or attempt.result is not Result.SERVED:
            continue
        holder = holders[attempt.machine]
        if attempt.request_id in log.request_ids:
            places["inherited" if attempt.machine.was_ended() else "own"] += 1
        elif holder.killed_at is not None:
            places["killed"] += 1
        elif holder.terminated_at is not None:
            places["untraced"] += 1
        else:
            missing[attempt.machine] += 1

    violations = [f"no response from {node}" for node in sorted(log.unanswered)]
    for machine, count in missing.items():
        violations.append(f"{count} requests of {machine.name} are missing from {holders[machine].name}")
    summary = (
        f"found {places['own']} records of running nodes and {places['inherited']} of nodes that left; "
        f"{places['killed']} were on killed machines, and {places['untraced']} on nodes that named no peer"
    )
    return Report(summary, violations)


Check = Callable[[History], Report]

# These need no running node, so they also apply to a campaign that ended early.
OFFLINE_CHECKS: dict[str, Check] = {
    "machines": check_machines,
    "requests": check_requests,
    "limits": check_limits,
}
# These query the cluster, which may need a moment to catch up with the last requests.
CLUSTER_CHECKS: dict[str, Check] = {
    "members": check_members,
    "ledger": check_ledger,
    "lost budget": check_loss,
    "request log": check_request_log,
}
