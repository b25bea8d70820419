"""Installs LiteLLM's proxy into the user's cache directory, unless it is there, and prints the path of its program.

The enterprise and database packages are left out, because not every index has the versions that LiteLLM pins.
"""

import os
import re
import subprocess
import sys
from pathlib import Path

VERSION = "1.114.1"


def requirements(venv: Path) -> list[str]:
    """The dependencies of `litellm[proxy]`, without LiteLLM's own packages."""
    metadata = next(venv.glob(f"lib/*/site-packages/litellm-{VERSION}.dist-info/METADATA")).read_text()
    unconditional = re.sub(r"( and|\s*;) extra == 'proxy'", "", metadata)
    declared: list[str] = re.findall(r"(?m)^Requires-Dist: (.*)", unconditional)
    return [one for one in declared if not one.startswith("litellm-") and "extra ==" not in one]


def main() -> None:
    cache = Path(os.environ.get("XDG_CACHE_HOME") or Path.home() / ".cache")
    venv = cache / "tollgate/bench" / f"litellm-{VERSION}"
    marker = venv / "installed"
    if not marker.exists():
        install = [str(venv / "bin/pip"), "install", "--quiet", "--disable-pip-version-check", "--no-compile"]
        subprocess.run([sys.executable, "-m", "venv", venv], check=True)
        subprocess.run([*install, "--no-deps", f"litellm=={VERSION}", f"litellm-proxy=={VERSION}"], check=True)
        subprocess.run([*install, *requirements(venv)], check=True)
        marker.touch()
    print(venv / "bin/litellm")


if __name__ == "__main__":
    main()
