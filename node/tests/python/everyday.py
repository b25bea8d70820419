"""Real-sized work of the official OpenAI SDK. `everyday.rs` starts the gateway and checks the ledger."""

import base64
import os

from openai import OpenAI

client = OpenAI(base_url=os.environ["GATEWAY_URL"], api_key="sk-alice", max_retries=0)

texts = [f"text {number}" for number in range(2048)]
vectors = client.embeddings.create(model="text-embedding-3-small", input=texts).data
assert [vector.index for vector in vectors] == list(range(2048))
assert all(vector.embedding == [float(vector.index)] * 1536 for vector in vectors)

image = client.images.generate(model="gpt-image-1", prompt="A tollgate").data[0]
assert base64.b64decode(image.b64_json) == b"PNG" * 1_000_000

messages = [{"role": "user", "content": "Hello!"}]
stream = client.chat.completions.create(model="assistant", messages=messages, stream=True)
assert "".join(chunk.choices[0].delta.content or "" for chunk in stream) == "one two three"
