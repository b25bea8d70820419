"""The gateway's ledger, as its admin API shows it."""

import os

import httpx
from expect import eventually

ADMIN = os.environ["TEST_ADMIN"]
GATEWAY = os.environ["TEST_GATEWAY"]

# Each new client loads the CA certificates, which takes far longer than a request.
_http = httpx.Client(trust_env=False)


def ledger():
    """The ledger as it is now: rows summed by model, each a flat dictionary of counts."""
    sums = {}
    for row in _http.get(f"{ADMIN}/v1/ledger").json()["rows"]:
        of_model = sums.setdefault(row["model"], {"requests": 0, "estimated_requests": 0})
        flat = {**row["usage"], "requests": row["requests"], "estimated_requests": row["estimated_requests"]}
        flat |= {f"estimated_{name}": count for name, count in row["estimated_usage"].items()}
        for name, count in flat.items():
            of_model[name] = of_model.get(name, 0) + count
    return sums


def _markers() -> int:
    rows = _http.get(f"{ADMIN}/v1/ledger", params={"group_by": "route"}).json()["rows"]
    return sum(row["requests"] for row in rows if row["route"] == "default/marker")


def ledger_at_rest():
    """The ledger with all requests that have ended. A node reports in order, so they are there when a later one is."""
    before = _markers()
    _http.get(f"{GATEWAY}/simulate/stats")
    eventually(lambda: _markers() > before, "the marker is not in the ledger")
    return ledger()


def ledger_since(before, model):
    """What was booked for a model since `before`, an older ledger()."""
    now, old = ledger().get(model, {}), before.get(model, {})
    return {name: count - old.get(name, 0) for name, count in now.items()}
