"""Prints the data of the installed genai-prices package in the JSON format that the project publishes."""

import dataclasses
import json
from datetime import date, time
from decimal import Decimal

from genai_prices.data import providers
from genai_prices.types import ModelPrice


def encode(value):
    if isinstance(value, Decimal):
        return float(value)
    if isinstance(value, date | time):
        return value.isoformat()
    if isinstance(value, ModelPrice):
        return vars(value)
    fields = ((field.name, getattr(value, field.name)) for field in dataclasses.fields(value))
    return {name.rstrip("_"): field for name, field in fields if field is not None and name != "extractors"}


if __name__ == "__main__":
    print(json.dumps(providers, default=encode))
