"""Reads the simulated provider's reports with the official SDKs, which validate every field."""

import datetime
import os
from decimal import Decimal

import anthropic
import openai

URL = os.environ["PROVIDER"]
NOW = datetime.datetime.now(datetime.UTC)
START = NOW - datetime.timedelta(days=9)
# Two requests of 1,000,000 input, 10 cached, 20 written and 30 output tokens, and a fee.
TOTAL = Decimal("5.000292")


def results(call, **parameters):
    cursor = {}
    while True:
        page = call(start_time=int(START.timestamp()), end_time=int(NOW.timestamp()), **parameters, **cursor)
        yield from (result for bucket in page.data for result in bucket.results)
        if not page.has_more:
            return
        cursor = {"page": page.next_page}


def check_openai():
    client = openai.OpenAI(admin_api_key="sk-admin", base_url=f"{URL}/v1", _strict_response_validation=True)
    organization = client.admin.organization
    costs = list(results(organization.usage.costs, group_by=["project_id", "api_key_id", "line_item"]))
    assert sum(Decimal(str(cost.amount.value)) for cost in costs) == TOTAL, costs
    for report in (organization.usage.completions, organization.usage.embeddings):
        (usage,) = results(report, group_by=["api_key_id", "model"])
        assert (usage.input_tokens, usage.num_model_requests) == (1_000_030, 2), usage
    keys = {key.id for key in organization.projects.api_keys.list(costs[0].project_id)}
    assert keys == {cost.api_key_id for cost in costs} - {None}, keys


def check_anthropic():
    client = anthropic.Anthropic(api_key="sk-admin", base_url=URL, _strict_response_validation=True)
    analytics = client.beta.organization.analytics
    period = {"starting_at": START, "ending_at": NOW, "time_bucket_width": "1d"}
    costs = list(analytics.cost.list(group_by=["model", "api_key_id", "cost_type", "token_type"], **period))
    assert sum(Decimal(row.cost.amount) for row in costs) == 100 * TOTAL, costs
    usage = list(analytics.usage.list(group_by=["model", "api_key_id"], **period))
    assert [row.usage.uncached_input_tokens for row in usage] == [1_000_000] * 2, usage
    keys = {key.id for key in client.organization.api_keys.list()}
    assert keys == {row.group.api_key_id for row in usage}, keys


check_openai()
check_anthropic()
