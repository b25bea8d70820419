"""Imports generated keys, teams, users and organizations, and compares each access decision with LiteLLM's own."""

import asyncio
import hashlib
import http.client
import http.server
import json
import logging
import os
import random
import subprocess
import sys
import tempfile
import threading
import time
from contextlib import suppress
from pathlib import Path

os.environ["LITELLM_LOCAL_MODEL_COST_MAP"] = "True"

import litellm
from litellm.proxy import _types as types
from litellm.proxy.auth import auth_checks as checks

BINARY, PORT = os.environ["TEST_BINARY"], int(os.environ["TEST_PORT"])
KEYS = 300
DEPLOYMENTS = {"gpt-4o": ["paid"], "gpt-4o-mini": ["paid", "cheap"], "house": ["cheap"], "openai/*": []}
MODELS = ["gpt-4o", "gpt-4o-mini", "house", "openai/o3", "gpt-4.1"]
ALIASES = ["fast", "smart", "house"]
ENTRIES = [*MODELS, "default", "paid", "cheap", "gpt-4o*", "openai/*", "*", "all-proxy-models"]


class Provider(http.server.BaseHTTPRequestHandler):
    """Responds with the model that it was asked for."""

    def log_message(self, *_):
        pass

    def do_POST(self):
        model = json.loads(self.rfile.read(int(self.headers["content-length"])))["model"]
        body = json.dumps({"model": model, "choices": [{"message": {"content": "ok"}}]}).encode()
        self.send_response(200)
        self.send_header("content-type", "application/json")
        self.send_header("content-length", str(len(body)))
        self.end_headers()
        self.wfile.write(body)


def configuration(url):
    def deployment(name, groups):
        params = {"model": "openai/" + name.removeprefix("openai/"), "api_base": url, "api_key": "k"}
        return {"model_name": name, "litellm_params": params, "model_info": {"access_groups": groups}}

    deployments = [deployment(*item) for item in DEPLOYMENTS.items()]
    return {"model_list": deployments, "router_settings": {"model_group_alias": {"default": "gpt-4o"}}}


def generate(rng, number):
    """The rows of one key, by table."""
    name = str(number)

    def models():
        return rng.sample(ENTRIES, rng.choice([0, 0, 0, 2, 3, 5]))

    def aliases():
        return {alias: rng.choice(MODELS) for alias in rng.sample(ALIASES, rng.choice([0, 0, 1, 2]))}

    token = hashlib.sha256(f"sk-{name}".encode()).hexdigest()
    rows = {"keys": {"token": token, "user_id": name, "models": models(), "aliases": aliases()}}
    rows["users"] = {"user_id": name, "models": models() + ["no-default-models"] * (rng.random() < 0.1)}
    if rng.random() < 0.7:
        rows["keys"]["team_id"] = name
        rows["teams"] = {"team_id": name, "models": models(), "model_id": number}
        rows["model_tables"] = {"id": number, "aliases": aliases()}
        if rng.random() < 0.2:
            rows["keys"]["models"] = ["all-team-models"]
        if rng.random() < 0.3:
            rows["teams"]["organization_id"] = name
            rows["organizations"] = {"organization_id": name, "models": models()}
        if rng.random() < 0.3:
            rows["memberships"] = {"team_id": name, "user_id": name, "budget_id": name}
            rows["budgets"] = {"budget_id": name, "allowed_models": models()}
    return rows


async def litellm_serves(router, rows, model):
    """The model that LiteLLM would call, after the checks of `user_api_key_auth` and `common_checks`."""
    key, team_aliases = rows["keys"], rows.get("model_tables", {}).get("aliases", {})
    team = types.LiteLLM_TeamTable(**rows["teams"]) if "teams" in rows else None
    token = types.UserAPIKeyAuth(**key, team_model_aliases=team_aliases, team_models=team.models if team else [])
    own = {"key_model_aliases": key["aliases"]}
    try:
        await checks.can_key_call_model(model, None, token, router)
        if team:
            await checks.can_team_access_model(model, team, router, team_aliases, **own)
        else:
            await checks.can_user_call_model(model, router, types.LiteLLM_UserTable(**rows["users"]), **own)
        if "organizations" in rows:
            organization = types.LiteLLM_OrganizationTable.model_construct(**rows["organizations"])
            checks.can_org_access_model(model, organization, router, team_aliases)
        if "memberships" in rows:
            budget = types.LiteLLM_BudgetTable(**rows["budgets"])
            member = types.LiteLLM_TeamMembership(**rows["memberships"], litellm_budget_table=budget)
            await checks.check_team_member_model_access(
                model, team, token, router, None, None, None, member, True, **own
            )
    except types.ProxyException:
        return None
    for aliases in (team_aliases, key["aliases"], key["aliases"]):
        model = aliases.get(model, model)
    return {"default": "gpt-4o"}.get(model, model).removeprefix("openai/") if model in [*MODELS, "default"] else None


def tollgate_serves(number, model):
    connection = http.client.HTTPConnection("127.0.0.1", PORT, timeout=30)
    body = json.dumps({"model": model, "messages": [{"role": "user", "content": "a"}]})
    headers = {"authorization": f"Bearer sk-{number}", "content-type": "application/json"}
    connection.request("POST", "/v1/chat/completions", body, headers)
    response = connection.getresponse()
    assert response.status in (200, 401, 403, 404), response.read()
    return json.load(response).get("model")


async def compare(config, generated):
    router = litellm.Router(model_list=config["model_list"], **config["router_settings"])
    problems, served = [], 0
    for number, rows in enumerate(generated):
        names = sorted({*MODELS, *ALIASES, "default"})
        theirs = {name: await litellm_serves(router, rows, name) for name in names}
        for name in names:
            ours = tollgate_serves(number, name)
            served += ours is not None
            if ours != theirs[name]:
                problems.append(f"{name}: LiteLLM calls {theirs[name]}, Tollgate {ours}: {rows}")
    print("\n".join(problems[:20]), f"\n{len(problems)} differences, {served} requests served")
    return bool(problems) or not KEYS < served < 6 * KEYS


def main(folder):
    logging.disable(logging.CRITICAL)
    provider = http.server.ThreadingHTTPServer(("127.0.0.1", 0), Provider)
    threading.Thread(target=provider.serve_forever, daemon=True).start()
    config, rng = configuration(f"http://127.0.0.1:{provider.server_port}/v1"), random.Random(1)
    generated = [generate(rng, number) for number in range(KEYS)]
    tables = ["keys", "teams", "users", "organizations", "budgets", "memberships", "end_users", "model_tables"]
    export = {table: [rows[table] for rows in generated if table in rows] for table in tables}
    (folder / "config.yaml").write_text(json.dumps(config))
    (folder / "export.json").write_text(json.dumps(export))
    quiet = {"cwd": folder, "stdout": subprocess.DEVNULL, "stderr": subprocess.DEVNULL}
    subprocess.check_call(
        [BINARY, "import", "litellm", "config.yaml", "--database=export.json", "-o", "out.yaml"], **quiet
    )
    addresses = [f"--listen=127.0.0.1:{PORT}", "--admin=127.0.0.1:0", "--cluster=127.0.0.1:0"]
    gateway = subprocess.Popen([BINARY, "run", "-f", "out.yaml", "--data=data", *addresses], **quiet)
    try:
        while gateway.poll() is None:
            with suppress(OSError, AssertionError):
                tollgate_serves(0, "house")
                break
            time.sleep(0.2)
        return asyncio.run(compare(config, generated))
    finally:
        gateway.terminate()
        gateway.wait()


if __name__ == "__main__":
    with tempfile.TemporaryDirectory() as name:
        sys.exit(main(Path(name)))
