"""What answers cost by the package genai-prices: an independent opinion on the gateway's bills.

Prints a JSON line for each answer of a provider: which backend gives it, how it is asked for, its body, and what it costs in
nano-dollars, rounded once. Every name of every model in the table is asked for, one of them with a long input too, and every shape
in which providers report usage is in it. Of OpenRouter's many models, only a sample is asked for.

With PRICE_CASES=names, prints only the backend and the name, for every model that has token prices.
"""

import json
import os
import re
from datetime import UTC, datetime, timedelta
from decimal import ROUND_HALF_EVEN, Decimal

from genai_prices.data import providers
from genai_prices.types import ClauseContains, ClauseEndsWith, ClauseEquals, ClauseOr, ClauseStartsWith

NOW = datetime.now(UTC)
# The parts of these that are sound and images, where a model has prices for them: input, of that read from a cache, output.
AUDIO, IMAGES = (900, 300, 70), (800, 200, 90)
# What a request has: input, read from a cache, written to one, of that for an hour, output, reasoning.
SHORT = (9_001, 4_000, 2_000, 500, 801, 333)
LONG = (300_007, 100_000, 50_000, 7, 1_003, 0)
# The gateway sends chat requests for these models to the Responses API.
RESPONSES_ONLY = re.compile(r"^(codex-|computer-use|gpt-daybreak)|^(gpt|o\d).*-(pro|codex|cyber|rosalind|deep|law|healthcare)\b")
# Models that are left out of the catalog: live sessions, and open weights that others serve behind OpenAI's API.
SESSIONS, OPEN_WEIGHTS = re.compile(r"(^|-)live($|-)"), re.compile(r"^gpt-oss")
# The package omits the search that these models run for each response. In nano-dollars: 10 USD per thousand.
# https://developers.openai.com/api/docs/pricing
ALWAYS_SEARCH = {"gpt-5-search-api": 10_000_000}
# One in this many of a provider's models is asked for.
SAMPLING = {"openrouter": 5}


def chat(model, counts):
    """OpenAI's chat: what came from a cache is a part of the prompt."""
    whole, read, written, _, output, reasoning = counts
    usage = {
        "prompt_tokens": whole,
        "completion_tokens": output,
        "total_tokens": whole + output,
        "prompt_tokens_details": {"cached_tokens": read, "cache_write_tokens": written, "audio_tokens": AUDIO[0]},
        "completion_tokens_details": {"reasoning_tokens": reasoning, "audio_tokens": AUDIO[2]},
    }
    message = {"role": "assistant", "content": "Hello."}
    choice = {"index": 0, "finish_reason": "stop", "message": message}
    return {"id": "c", "object": "chat.completion", "created": 1, "model": model, "choices": [choice], "usage": usage}


def responses(model, counts):
    """OpenAI's Responses: the same in other words."""
    whole, read, written, _, output, reasoning = counts
    usage = {
        "input_tokens": whole,
        "output_tokens": output,
        "total_tokens": whole + output,
        "input_tokens_details": {"cached_tokens": read, "cache_write_tokens": written},
        "output_tokens_details": {"reasoning_tokens": reasoning},
    }
    return {"id": "r", "object": "response", "status": "completed", "model": model, "output": [], "usage": usage}


def pictures(model, counts):
    """OpenAI's images: which of its tokens are some."""
    whole, _, _, _, output, _ = counts
    usage = {
        "input_tokens": whole,
        "output_tokens": output,
        "total_tokens": whole + output,
        "input_tokens_details": {"text_tokens": whole - IMAGES[0], "image_tokens": IMAGES[0]},
        "output_tokens_details": {"text_tokens": output - IMAGES[2], "image_tokens": IMAGES[2]},
    }
    return {"created": 1, "data": [{"b64_json": ""}], "usage": usage}


def messages(model, counts):
    """Anthropic's Messages: what came from or went to a cache is counted beside the input."""
    whole, read, written, hour, output, _ = counts
    usage = {
        "input_tokens": whole - read - written,
        "cache_read_input_tokens": read,
        "cache_creation_input_tokens": written,
        "cache_creation": {"ephemeral_5m_input_tokens": written - hour, "ephemeral_1h_input_tokens": hour},
        "output_tokens": output,
    }
    content = [{"type": "text", "text": "Hello."}]
    whole = {"id": "m", "type": "message", "role": "assistant", "model": model, "content": content}
    return {**whole, "stop_reason": "end_turn", "stop_sequence": None, "usage": usage}


def searched(model, counts):
    """The same with searches, which Anthropic bills beside the tokens."""
    answer = messages(model, counts)
    return {**answer, "usage": {**answer["usage"], "server_tool_use": {"web_search_requests": 3}}}


def generate(model, counts):
    """Gemini: thoughts are counted beside the answer; caches are written elsewhere."""
    whole, read, _, _, output, reasoning = counts
    usage = {
        "promptTokenCount": whole,
        "cachedContentTokenCount": read,
        "candidatesTokenCount": output - reasoning,
        "thoughtsTokenCount": reasoning,
        "totalTokenCount": whole + output,
        "promptTokensDetails": by_modality(whole, 0),
        "cacheTokensDetails": by_modality(read, 1),
        "candidatesTokensDetails": by_modality(output - reasoning, 2),
    }
    content = {"role": "model", "parts": [{"text": "Hello."}]}
    candidate = {"index": 0, "content": content, "finishReason": "STOP"}
    return {"candidates": [candidate], "usageMetadata": usage, "modelVersion": model}


def by_modality(whole, part):
    """Google's lists of what is text, sound and images."""
    others = {"AUDIO": AUDIO[part], "IMAGE": IMAGES[part]}
    tokens = {"TEXT": max(whole - sum(others.values()), 0), **others}
    return [{"modality": name, "tokenCount": count} for name, count in tokens.items()]


def converse(model, counts):
    """Bedrock's Converse, which names no model."""
    whole, read, written, hour, output, _ = counts
    usage = {
        "inputTokens": whole - read - written,
        "cacheReadInputTokens": read,
        "cacheWriteInputTokens": written,
        "cacheDetails": [{"ttl": "5m", "inputTokens": written - hour}, {"ttl": "1h", "inputTokens": hour}],
        "outputTokens": output,
        "totalTokens": whole + output,
    }
    message = {"role": "assistant", "content": [{"text": "Hello."}]}
    return {"output": {"message": message}, "stopReason": "end_turn", "usage": usage, "metrics": {"latencyMs": 1}}


# Backend, whose prices, how a client asks, the answer, its name in the package, and which models are asked so.
WAYS = [
    ("openai", "openai", "chat", chat, "chat", None),
    ("openai-responses", "openai", "responses", responses, "responses", None),
    ("openai-images", "openai", "images", pictures, "images", "image"),
    ("azure", "azure", "chat", chat, "chat", None),
    ("anthropic", "anthropic", "messages", searched, "default", None),
    ("gemini", "google", "generate", generate, "default", "gemini"),
    ("google-claude", "google", "messages", messages, "anthropic", "claude"),
    ("bedrock", "aws", "chat", converse, "default", None),
    ("amazon-claude", "aws", "messages", messages, "anthropic", "anthropic.claude"),
    ("amazon-openai", "aws", "chat", chat, "chat", "openai"),
    ("xai", "x-ai", "chat", chat, "chat", None),
    ("deepseek", "deepseek", "chat", chat, "chat", None),
    ("mistral", "mistral", "chat", chat, "chat", None),
    ("groq", "groq", "chat", chat, "chat", None),
    ("together", "together", "chat", chat, "chat", None),
    ("openrouter", "openrouter", "chat", chat, "chat", None),
]
# Backends whose models must have a price, but whose responses are not simulated.
NAMES_ONLY = [("cohere", "cohere", None), ("typesafe", "typesafe", None)]


def names(clause):
    """Names that a clause is for."""
    match clause:
        case ClauseOr(or_=clauses):
            return [name for one in clauses for name in names(one)]
        case ClauseEquals(equals=name) | ClauseStartsWith(starts_with=name):
            return [name]
        case ClauseContains(contains=name) | ClauseEndsWith(ends_with=name):
            return [name.removeprefix("/")]
    return []


def priced_names(provider, model, only):
    """The names of a model that contain `only`, if token prices cover its whole bill."""
    prices = {key for key, price in vars(model.get_prices(NOW)).items() if price is not None}
    lacks_audio_price = "-audio" in model.id and "input_audio_mtok" not in prices
    if "input_mtok" not in prices or "output_video_mtok" in prices or lacks_audio_price:
        return []
    if SESSIONS.search(model.id) or (provider.id == "openai" and OPEN_WEIGHTS.search(model.id)):
        return []
    return [name for name in names(model.match) if provider.find_model(name) is model and (only or "") in name]


def price_now(model, usage, provider):
    """The price now. The package lacks DeepSeek's off-peak weekends, and has hours for retired models that have ended."""
    midnight = NOW.replace(hour=0, minute=0, second=0, microsecond=0)
    is_daily = isinstance(model.prices, list) and any(hasattr(one.constraint, "start_time") for one in model.prices)
    times = [midnight + timedelta(hours=hour) for hour in range(24)] if is_daily else [NOW]
    prices = [model.calc_price(usage, provider, genai_request_timestamp=time).total_price for time in times]
    if is_daily and model.id.startswith(("deepseek-flash", "deepseek-v4")):
        return min(prices) if NOW.isoweekday() > 5 else prices[NOW.hour]
    return max(prices)


def print_names():
    """Prints every name that must have a price."""
    for backend, provider_id, only in [(way[0], way[1], way[-1]) for way in WAYS] + NAMES_ONLY:
        provider = next(provider for provider in providers if provider.id == provider_id)
        for model in provider.models:
            for name in priced_names(provider, model, only):
                print(json.dumps({"backend": backend, "model": name}))


def main():
    """Prints all cases."""
    for backend, provider_id, ask, body, flavor, only in WAYS:
        provider = next(provider for provider in providers if provider.id == provider_id)
        extracts = next(one for one in providers if one.id == ("openai" if flavor == "chat" else provider_id))
        for model in provider.models[:: SAMPLING.get(provider_id, 1)]:
            if "realtime" in model.id:
                continue  # None of these endpoints serves them.
            for at, name in enumerate(priced_names(provider, model, only)):
                for counts in (SHORT, LONG)[: 1 if at else 2]:
                    answer = body(name, counts)
                    _, usage = extracts.extract_usage(answer, api_flavor=flavor)
                    if body is chat and RESPONSES_ONLY.search(name.split("openai.")[-1]):
                        answer = responses(name, counts)
                        _, usage = extracts.extract_usage(answer, api_flavor="responses")
                    if provider_id == "openai" and "-search-" in name:
                        usage.web_searches = 1  # They search for each answer, and never say so.
                    price = price_now(model, usage, provider)
                    nano = (price * 10**9).quantize(Decimal(1), rounding=ROUND_HALF_EVEN)
                    nano += ALWAYS_SEARCH.get(model.id, 0)
                    case = {"backend": backend, "ask": ask, "model": name, "answer": answer, "nano_usd": int(nano)}
                    print(json.dumps(case, separators=(",", ":")))


if __name__ == "__main__":
    if os.environ.get("PRICE_CASES") == "names":
        print_names()
    else:
        main()
