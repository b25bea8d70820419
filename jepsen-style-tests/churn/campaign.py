"""One campaign, from the first machine to the reports of the checks."""

import time
from dataclasses import dataclass

from autoscaler import REPLACEMENT_INTERVAL_S, STEP_TIMEOUT_S, Autoscaler
from balancer import Balancer
from checks import CLUSTER_CHECKS, OFFLINE_CHECKS, Check, History, Report
from load import Load
from machines import REMOVE_AFTER_S, Fleet, Machine
from membership import membership_problems
from provider import Provider
from timeline import CampaignError, Timeline, require, wait_until
from workload import BUDGETS, manifests, size_limits

# These are the regions of the first machines. Four nodes give a region a regional group and a spare.
LAYOUTS = {1: ["eu"] * 5, 3: ["eu", "us", "ap"] * 4}
REMOVAL_TIMEOUT_S = REMOVE_AFTER_S + STEP_TIMEOUT_S
# A check is repeated for this long, until the last usage reports and records have arrived.
CATCH_UP_TIMEOUT_S = 20
CATCH_UP_INTERVAL_S = 2


@dataclass(frozen=True)
class Options:
    machines: int
    regions: int
    seed: int
    rate: float


def run_campaign(fleet: Fleet, options: Options) -> dict[str, Report]:
    """Returns the report of each check by its name. The caller shuts the fleet down."""
    timeline = Timeline()
    provider = Provider(options.seed)
    balancer = Balancer(options.seed)
    autoscaler = Autoscaler(fleet, balancer, timeline, options.seed)
    limits = size_limits(options.rate, options.machines * REPLACEMENT_INTERVAL_S)

    autoscaler.start_cluster(LAYOUTS[options.regions])
    fleet.apply(manifests(provider.address, limits))
    require("every node to have the configuration", lambda: is_configured(fleet), STEP_TIMEOUT_S)

    timeline.record("the load starts")
    load = Load(balancer, options.seed, options.rate)
    reports = {}
    try:
        autoscaler.replace_machines(options.machines)
        timeline.record("waiting for the cluster to remove the dead nodes")
        # If they are not removed, the check of the members reports it.
        wait_until(lambda: not membership_problems(fleet), REMOVAL_TIMEOUT_S)
    except CampaignError as error:
        reports["campaign"] = Report("ended early", [str(error)])
    finally:
        load.stop()
    timeline.record("the load has stopped")

    outcomes = load.outcomes()
    history = History(fleet=fleet, timeline=timeline, limits=limits, outcomes=outcomes, charges=provider.charges)
    if not reports:
        for name, check in CLUSTER_CHECKS.items():
            reports[name] = check_until_caught_up(check, history)
    for name, check in OFFLINE_CHECKS.items():
        reports[name] = check(history)
    return reports


def is_configured(fleet: Fleet) -> bool:
    return all(has_configuration(machine) for machine in fleet.running())


def has_configuration(machine: Machine) -> bool:
    # A node's first revision is the empty configuration with which it has started.
    is_loaded: bool = machine.get("/v1/status")["config"]["revision"] > 1
    return is_loaded and len(machine.get("/v1/budgets")["budgets"]) == len(BUDGETS)


def check_until_caught_up(check: Check, history: History) -> Report:
    deadline = time.monotonic() + CATCH_UP_TIMEOUT_S
    while True:
        try:
            report = check(history)
        except CampaignError as error:
            report = Report("could not be checked", [str(error)])
        if not report.violations or time.monotonic() >= deadline:
            return report
        time.sleep(CATCH_UP_INTERVAL_S)
