"""Prints, for each of ten presets, the parameters of a chat request in the provider's own SDK."""

import inspect
from importlib import import_module
from operator import attrgetter

CREATE = "chat.completions.create"
SDKS = {
    "openai": ("openai", "OpenAI", CREATE),
    "groq": ("groq", "Groq", CREATE),
    "together_ai": ("together", "Together", CREATE),
    "cerebras": ("cerebras.cloud.sdk", "Cerebras", CREATE),
    "fireworks_ai": ("fireworks", "Fireworks", CREATE),
    "perplexity": ("perplexity", "Perplexity", CREATE),
    "sambanova": ("sambanova", "SambaNova", CREATE),
    "zai": ("zai", "ZaiClient", CREATE),
    "mistral": ("mistralai.client", "Mistral", "chat.complete"),
    "openrouter": ("openrouter", "OpenRouter", "chat.send"),
}

for preset, (module, name, method) in SDKS.items():
    # Cerebras' client would open a connection when it is created.
    options = {"warm_tcp_connection": False} if preset == "cerebras" else {}
    client = getattr(import_module(module), name)(api_key="id.secret", **options)
    print("preset", preset, *inspect.signature(attrgetter(method)(client)).parameters)
