"""Checks the file EXPORT with the FinOps Foundation's validator."""

import os
import re
import subprocess
import sys
from pathlib import Path

import focus_validator

command = [sys.executable, "-m", "focus_validator.main", "--data-file", os.environ["EXPORT"]]
# The validator opens its list of currencies by a relative path.
packages = Path(focus_validator.__path__[0]).parent
run = subprocess.run([*command, "--validate-version", "1.2"], cwd=packages, capture_output=True, text=True, check=True)
results = dict(re.findall(r"(\S+): (PASS|FAIL) ", run.stdout))
assert len(results) > 100, run.stdout + run.stderr
# InvoiceId must be either null (C-004) or not null (C-005). The validator lists the alternative that does not apply as
# failed, and their disjunction (C-003) as passed.
assert [rule for rule, result in results.items() if result == "FAIL"] == ["InvoiceId-C-005-C"], run.stdout
assert results["InvoiceId-C-003-C"] == "PASS"
