"""Google's SDK creates, continues, streams, polls and deletes interactions. Another consumer cannot read them."""

import time

from google import genai

MODEL = "gemini-3.5-flash"
TEXT = "Write to ann@example.com."

with genai.Client(api_key="key-of-alice") as alice, genai.Client(api_key="key-of-bob") as bob:
    first = alice.interactions.create(model=MODEL, input="Who?")
    assert first.output_text == TEXT and first.usage.total_cached_tokens == 400

    events = list(alice.interactions.create(model=MODEL, input="And?", previous_interaction_id=first.id, stream=True))
    assert "".join(event.delta.text for event in events if event.event_type == "step.delta") == TEXT

    slow = alice.interactions.create(model=MODEL, input="Slowly.", background=True)
    while alice.interactions.get(slow.id).status != "completed":
        time.sleep(0.1)

    try:
        bob.interactions.get(first.id)
    except Exception as error:
        assert error.status_code == 404 and "no object" in str(error), error
    else:
        raise AssertionError("another consumer has read the interaction")
    alice.interactions.delete(first.id)
