"""The seeded requests, and the configuration whose budgets are sized for them. Costs are in nano-USD."""

import random
import statistics
from dataclasses import dataclass
from datetime import UTC, datetime, timedelta

MODEL = "gpt-5"
MAX_TOKENS = 1024
INPUT_TOKEN_COST = 1_250
OUTPUT_TOKEN_COST = 10_000
INPUT_TOKENS = range(200, 801)
OUTPUT_TOKENS = range(100, 501)
MIN_DURATION_S = 0.1
MAX_DURATION_S = 2.0
MONTH_S = 30 * 24 * 3600

MONTHLY_BUDGET = "monthly"
USER_BUDGET = "per-user"
TIGHT_BUDGET = "tight"
BUDGETS = [MONTHLY_BUDGET, USER_BUDGET, TIGHT_BUDGET]
# The tight budget pays for this part of what its team requests while machines are replaced.
TIGHT_BUDGET_SHARE = 0.5

MAIN_USERS = [f"user-{number}" for number in range(18)]
TIGHT_USERS = [f"intern-{number}" for number in range(2)]
USERS = MAIN_USERS + TIGHT_USERS

# The load balancer names the node in this header, and the ledger records it under this tag.
MACHINE_HEADER = "x-machine"
MACHINE_TAG = "machine"


@dataclass(frozen=True)
class Request:
    number: int
    user: str
    is_streamed: bool
    input_tokens: int
    output_tokens: int
    duration_s: float

    def body(self) -> dict[str, object]:
        # Each word is one token. The first word tells the provider which request this is.
        prompt = str(self.number) + " word" * (self.input_tokens - 1)
        return {
            "model": MODEL,
            "max_tokens": MAX_TOKENS,
            "stream": self.is_streamed,
            "messages": [{"role": "user", "content": prompt}],
        }


@dataclass(frozen=True)
class Limits:
    monthly: int
    per_user: int
    tight: int


def plan_request(seed: int, number: int) -> Request:
    """Depends only on its arguments, so the clients and the provider agree on it."""
    rng = random.Random(f"request {seed} {number}")
    return Request(
        number=number,
        user=rng.choice(USERS),
        is_streamed=rng.random() < 0.5,
        input_tokens=rng.choice(INPUT_TOKENS),
        output_tokens=rng.choice(OUTPUT_TOKENS),
        duration_s=rng.uniform(MIN_DURATION_S, MAX_DURATION_S),
    )


def cost_of(input_tokens: int, output_tokens: int) -> int:
    return input_tokens * INPUT_TOKEN_COST + output_tokens * OUTPUT_TOKEN_COST


def format_usd(cost: int) -> str:
    return f"{cost / 1e9:.4f} USD"


def api_key(user: str) -> str:
    return f"key-{user}"


def size_limits(rate: float, duration_s: float) -> Limits:
    """Sizes the budgets for `rate` requests per second, in a campaign that replaces machines for `duration_s`."""
    mean_cost = cost_of(statistics.median_low(INPUT_TOKENS), statistics.median_low(OUTPUT_TOKENS))
    user_cost_per_s = mean_cost * rate / len(USERS)
    per_user = round_to_cents(user_cost_per_s * MONTH_S)
    tight = round_to_cents(user_cost_per_s * len(TIGHT_USERS) * duration_s * TIGHT_BUDGET_SHARE)
    return Limits(monthly=per_user * len(MAIN_USERS) + tight, per_user=per_user, tight=tight)


def round_to_cents(cost: float) -> int:
    cent = 10_000_000
    return max(1, round(cost / cent)) * cent


def manifests(provider_address: str, limits: Limits) -> str:
    # The month began yesterday, so it cannot end during the campaign.
    yesterday = datetime.now(UTC) - timedelta(days=1)
    window = f"{{every: month, day: {yesterday.day}}}"
    text = f"""\
kind: AIServiceBackend
metadata: {{name: provider}}
spec:
  schema: {{name: OpenAI}}
  backendRef: {{group: tollgate.dev, kind: Host, name: '{provider_address}'}}
---
kind: AIGatewayRoute
metadata:
  name: chat
  annotations:
    tollgate.dev/tags: {MACHINE_TAG}=unknown
    tollgate.dev/tag-headers: {MACHINE_TAG}={MACHINE_HEADER}
spec:
  rules:
  - models: [{MODEL}]
    backendRefs: [{{name: provider}}]
---
kind: PriceList
metadata: {{name: provider}}
spec:
  prices:
  - models: [{MODEL}]
    inherit: true
    perMillionTokens: {{input: "{INPUT_TOKEN_COST / 1000}", output: "{OUTPUT_TOKEN_COST / 1000}"}}
---
kind: Budget
metadata: {{name: {MONTHLY_BUDGET}}}
spec: {{unit: cost, limit: {format_usd(limits.monthly)}, window: {window}}}
---
kind: Budget
metadata: {{name: {USER_BUDGET}}}
spec: {{per: [user], unit: cost, limit: {format_usd(limits.per_user)}, window: {window}}}
---
kind: Budget
metadata: {{name: {TIGHT_BUDGET}}}
spec: {{match: {{team: interns}}, unit: cost, limit: {format_usd(limits.tight)}, window: {window}}}
"""
    for user in USERS:
        team = "interns" if user in TIGHT_USERS else "product"
        text += f"""\
---
kind: Consumer
metadata: {{name: {user}}}
spec: {{team: {team}, user: {user}, apiKeys: [{{name: main, key: {api_key(user)}}}]}}
"""
    return text
