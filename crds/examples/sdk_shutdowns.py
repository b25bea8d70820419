"""Prints LiteLLM's list of models with the shutdown dates of OpenAI's and Anthropic's SDKs, which take precedence.

Usage: sdk_shutdowns.py DIRECTORY, in which pip has installed the packages litellm, openai and anthropic.
"""

import ast
import json
import re
import sys
from datetime import datetime
from pathlib import Path


def openai_dates(packages: Path) -> dict[str, str]:
    """The docstring of `ChatModel` has items such as `- "gpt-5", "o3": Announced shutdown date: 2026-12-11.`"""
    text = " ".join((packages / "openai/types/shared/chat_model.py").read_text().split())
    items = re.findall(r'- ((?:"[^"]+",? ?)+): Announced shutdown date: (\d{4}-\d\d-\d\d)', text)
    return {model: date for models, date in items for model in re.findall(r'"([^"]+)"', models)}


def anthropic_dates(packages: Path) -> dict[str, str]:
    """`DEPRECATED_MODELS` has dates such as "January 22nd, 2027"."""
    text = (packages / "anthropic/_data/deprecated_models.py").read_text()
    dates: dict[str, str] = ast.literal_eval(text[text.index("{") :])
    plain = {model: re.sub(r"(\d)[a-z]{2},", r"\1,", date) + " +0000" for model, date in dates.items()}
    return {model: datetime.strptime(date, "%B %d, %Y %z").date().isoformat() for model, date in plain.items()}


def main() -> None:
    packages = Path(sys.argv[1])
    models = json.loads((packages / "litellm/model_prices_and_context_window_backup.json").read_text())
    of_openai = openai_dates(packages)
    if not of_openai:
        sys.exit("OpenAI's SDK lists its shutdown dates in another way now")
    for provider, dates in (
        ("openai", of_openai),
        ("anthropic", anthropic_dates(packages)),
    ):
        for model, date in dates.items():
            entry = models.get(model, {})
            is_own = entry.get("litellm_provider") == provider
            key = model if is_own else f"{provider}/{model}"
            models.setdefault(key, {"litellm_provider": provider})["deprecation_date"] = date
    json.dump(models, sys.stdout)


if __name__ == "__main__":
    main()
