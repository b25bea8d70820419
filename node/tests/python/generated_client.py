"""Generates a client from the node's OpenAPI document, and runs the manual's program with it."""

import os
import re
import subprocess
import sys
import tempfile
import urllib.request
from pathlib import Path

ADMIN_URL, TOKEN = os.environ["TEST_ADMIN_URL"], os.environ["TEST_TOKEN"]
PAGE = Path(__file__).parents[3] / "deploy/docs/admin-api.md"
TOOLS = Path(sys.executable).parent

with tempfile.TemporaryDirectory() as directory:
    request = urllib.request.Request(f"{ADMIN_URL}/openapi.json", headers={"authorization": f"Bearer {TOKEN}"})
    Path(directory, "openapi.json").write_bytes(urllib.request.urlopen(request).read())
    environment = {**os.environ, "PATH": f"{TOOLS}:{os.environ['PATH']}", "TOLLGATE_ADMIN_TOKEN": TOKEN}
    page = PAGE.read_text()
    generate = re.search(r"^openapi-python-client .*", page, re.MULTILINE)[0].split()
    result = subprocess.run(generate, cwd=directory, env=environment, check=True, capture_output=True, text=True)
    report = result.stdout + result.stderr
    # The generator has no YAML, and uses the JSON body of those operations.
    skipped = re.findall("Unsupported content type application/(?:x-)?yaml", report)
    assert report.count("WARNING") == len(skipped) and "Unable" not in report, report

    program = re.search(r"```python.*?\n(.*?)```", page, re.DOTALL)[1].replace("http://127.0.0.1:1064", ADMIN_URL)
    traffic = f"""
import httpx, time
body = {{"model": "small", "max_tokens": 1, "messages": [{{"role": "user", "content": "hi"}}]}}
def status():
    url = "{os.environ["TEST_URL"]}/v1/chat/completions"
    return httpx.post(url, json=body, headers={{"authorization": f"Bearer {{created.key}}"}}).status_code
assert status() == 200
query = {{"url": "{ADMIN_URL}/v1/ledger", "headers": {{"authorization": "Bearer {TOKEN}"}}}}
while not httpx.get(**query).json()["rows"]:
    time.sleep(0.1)
"""
    before, upgrade, after = program.partition("# The customer upgrades")
    assert upgrade, program
    Path(directory, "life.py").write_text(f"{before}{traffic}{upgrade}{after}\nassert status() == 401\n")
    run = [sys.executable, "life.py"]
    output = subprocess.run(run, cwd=directory, env=environment, check=True, stdout=subprocess.PIPE, text=True).stdout
    assert output.split() == ["cus_Nffr8Fe", "1.00"], output
