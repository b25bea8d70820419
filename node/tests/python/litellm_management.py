"""Manages keys, users and teams with LiteLLM's own client, and reads the responses with its own types."""

import os
import time

os.environ["LITELLM_LOCAL_MODEL_COST_MAP"] = "True"

import requests
from litellm.proxy import _types as types
from litellm.proxy.client import Client, UsersManagementClient

URL, TOKEN = os.environ["TEST_URL"], os.environ["TEST_TOKEN"]
admin = Client(base_url=URL, api_key=TOKEN)
people = UsersManagementClient(URL, TOKEN)


def send(method, path, token, **arguments):
    return requests.request(method, URL + path, headers={"authorization": f"Bearer {token}"}, timeout=60, **arguments)


def post(path, **body):
    response = send("POST", path, TOKEN, json=body)
    assert response.ok, response.text
    return response.json()


def chat(key, model="small"):
    body = {"model": model, "max_tokens": 1, "messages": [{"role": "user", "content": "hi"}]}
    return send("POST", "/v1/chat/completions", key, json=body)


def statuses(key, count, model="small"):
    return [chat(key, model).status_code for _ in range(count)]


def until(read, expected):
    for _ in range(300):
        if (found := read()) == expected:
            return
        time.sleep(0.1)
    raise AssertionError(f"{found} is not {expected}")


def keys():
    created = admin.keys.generate(models=["small"], duration="30d", key_alias="cus_Nffr8Fe")
    assert types.GenerateKeyResponse(**created).key_alias == "cus_Nffr8Fe"
    key = created["key"]
    assert statuses(key, 1, "large") == [403]
    admin.keys.update(key, models=["large"])
    assert float(chat(key, "large").headers["x-litellm-response-cost"]) == 1
    assert admin.keys.info(key)["info"]["key_alias"] == "cus_Nffr8Fe"
    listed = admin.keys.list(key_alias="cus_Nffr8Fe", return_full_object=True)
    assert [one["models"] for one in listed["keys"]] == [["large"]], listed
    assert admin.keys.info(listed["keys"][0]["token"])["info"]["expires"] == created["expires"]
    post("/key/block", key=key)
    assert statuses(key, 1, "large") == [401]
    post("/key/unblock", key=key)
    assert statuses(key, 1, "large") == [200]
    admin.keys.delete(key_aliases=["cus_Nffr8Fe"])
    assert statuses(key, 1, "large") == [401]


def budgets():
    key = post("/key/generate", max_budget=2, budget_duration="30d", metadata={"plan": "pro"})["key"]
    assert statuses(key, 3) == [200, 200, 429]
    for client in [admin, Client(base_url=URL, api_key=key)]:
        until(lambda client=client: client.keys.info(key)["info"]["spend"], 2)
        info = client.keys.info(key)["info"]
        assert (info["max_budget"], info["budget_duration"]) == (2, "30d"), info
    post("/key/update", key=key, max_budget=3)
    until(lambda: statuses(key, 1), [200])
    assert statuses(post("/key/generate", rpm_limit=1)["key"], 2) == [200, 429]


def users():
    created = people.create_user({"user_id": "U1", "user_email": "ann@example.com", "max_budget": 2})
    assert types.NewUserResponse(**created).max_budget == 2
    first = created["key"]
    second = admin.keys.generate(user_id="U1")["key"]
    assert statuses(first, 1) + statuses(second, 2) == [200, 200, 429]
    until(lambda: people.get_user("U1")["user_info"]["spend"], 2)
    assert len(types.UserInfoResponse(**people.get_user("U1")).keys) == 2
    assert people.get_user_v2("U1")["user_email"] == "ann@example.com"
    assert UsersManagementClient(URL, first).get_user()["user_info"]["max_budget"] == 2
    assert [one["user_id"] for one in people.list_users()] == ["U1"]
    people.delete_user(["U1"])
    assert statuses(first, 1) + statuses(second, 1) == [401, 401]
    assert people.list_users() == []


def teams():
    team = types.LiteLLM_TeamTable(**post("/team/new", team_alias="Search", models=["small"], max_budget=3)).team_id
    post("/team/member_add", team_id=team, member={"user_id": "bob", "role": "user"}, max_budget_in_team=1)
    bobs = admin.keys.generate(team_id=team, user_id="bob")["key"]
    shared = admin.keys.generate(team_id=team, models=["small", "large"])["key"]
    outsider = admin.keys.generate()["key"]
    assert statuses(bobs, 2) + statuses(shared, 1, "large") + statuses(shared, 3) == [200, 429, 403, 200, 200, 429]
    for token in [TOKEN, shared]:
        until(lambda token=token: send("GET", f"/team/info?team_id={team}", token).json()["team_info"]["spend"], 3)
    assert [one["team_alias"] for one in admin.teams.list(user_id="bob")] == ["Search"]
    assert admin.teams.list_v2(team_alias="Search")["total"] == 1
    post("/team/member_delete", team_id=team, user_id="bob")
    assert statuses(bobs, 1) + statuses(shared, 1) == [401, 429]
    post("/team/delete", team_ids=[team])
    assert statuses(shared, 1) + statuses(outsider, 1) == [401, 200]


def refusals():
    key, other = admin.keys.generate()["key"], admin.keys.generate()["key"]
    count = admin.keys.list()["total_count"]
    for restriction in [
        {"model_max_budget": {"small": {"budget_limit": 1}}},
        {"guardrails": ["pii"]},
        {"allowed_routes": ["/embeddings"]},
        {"budget_id": "b"},
        {"max_budget": 1, "budget_duration": "45d"},
        {"metadata": {"model_rpm_limit": {"small": 1}}},
        {"team_id": "mistyped"},
    ]:
        assert send("POST", "/key/generate", TOKEN, json=restriction).status_code == 400, restriction
    assert send("POST", "/key/update", TOKEN, json={"key": key, "spend": 0}).status_code == 400
    for token in [key, "wrong", ""]:
        assert send("POST", "/key/generate", token, json={}).status_code == 401, token
        assert send("GET", "/key/list", token).status_code == 401, token
    assert send("GET", f"/key/info?key={other}", key).status_code == 403
    assert admin.keys.list()["total_count"] == count


for check in [keys, budgets, users, teams, refusals]:
    check()
