"""Replaces the machines of a real cluster under load, and checks that it needs no operator.

The exit code is 0 if every check passes, 1 if one fails, and 2 if the campaign could not run or was interrupted.
"""

import argparse
import os
import shutil
import signal
import sys
import tempfile
from pathlib import Path

from campaign import LAYOUTS, Options, run_campaign
from checks import Report
from machines import Fleet
from timeline import CampaignError

MAX_PRINTED_VIOLATIONS = 30
PRINTED_LOG_LINES = 8


def main() -> int:
    arguments = parse_arguments()
    options = Options(machines=arguments.machines, regions=arguments.regions, seed=arguments.seed, rate=arguments.rate)
    directory = (arguments.keep or Path(tempfile.mkdtemp(prefix="tollgate-churn-"))).resolve()
    directory.mkdir(parents=True, exist_ok=True)
    print(f"{options}, with logs in {directory}", flush=True)

    signal.signal(signal.SIGTERM, signal.default_int_handler)
    fleet = Fleet(arguments.binary.resolve(), directory)
    try:
        reports = run_campaign(fleet, options)
    except CampaignError as error:
        print_log_tails(fleet)
        print(f"NOT RUN: {error}")
        return 2
    except KeyboardInterrupt:
        print("NOT RUN: interrupted")
        return 2
    finally:
        # A second signal must not leave nodes running.
        signal.signal(signal.SIGINT, signal.SIG_IGN)
        signal.signal(signal.SIGTERM, signal.SIG_IGN)
        fleet.shut_down()

    failed = [name for name, report in reports.items() if report.violations]
    if failed:
        print_log_tails(fleet)
    print_reports(reports)
    if failed:
        print(f"FAILED: {', '.join(failed)}; the logs are in {directory}")
        return 1
    if arguments.keep is None:
        shutil.rmtree(directory)
    print(f"PASSED: {options.machines} machines were replaced without an operator")
    return 0


def parse_arguments() -> argparse.Namespace:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("binary", type=Path, help="the tollgate binary")
    parser.add_argument("--machines", type=int, default=100, help="how many machines to replace (default: 100)")
    parser.add_argument("--regions", type=int, choices=sorted(LAYOUTS), default=1, help="(default: 1)")
    parser.add_argument("--seed", type=int, default=0, help="decides the requests and the replacements (default: 0)")
    parser.add_argument("--rate", type=float, default=10, help="requests per second (default: 10)")
    parser.add_argument("--keep", type=Path, metavar="DIR", help="keep logs and data in this new or empty directory")
    arguments = parser.parse_args()

    if not arguments.binary.is_file() or not os.access(arguments.binary, os.X_OK):
        parser.error(f"{arguments.binary} is not an executable file")
    if arguments.machines < 1 or arguments.rate <= 0:
        parser.error("--machines and --rate must be positive")
    keep = arguments.keep
    if keep is not None and keep.exists() and (not keep.is_dir() or any(keep.iterdir())):
        parser.error(f"{keep} is not an empty directory")
    return arguments


def print_reports(reports: dict[str, Report]) -> None:
    print()
    for name, report in reports.items():
        print(f"{'FAIL' if report.violations else 'ok':<4}  {name}: {report.summary}")
        for violation in report.violations[:MAX_PRINTED_VIOLATIONS]:
            print(f"      - {violation}")
        if len(report.violations) > MAX_PRINTED_VIOLATIONS:
            print(f"      - and {len(report.violations) - MAX_PRINTED_VIOLATIONS} more")


def print_log_tails(fleet: Fleet) -> None:
    """Prints the last lines of the nodes that should be running, and of those that did not leave cleanly."""
    for machine in fleet.machines:
        if machine.killed_at is None and machine.process.poll() != 0:
            print(f"\nThe log of {machine.name} ends with:")
            for line in machine.log_lines()[-PRINTED_LOG_LINES:]:
                print(f"  {line}")


if __name__ == "__main__":
    sys.exit(main())
