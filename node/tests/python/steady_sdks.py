"""Calls the README's model with the official SDKs, without retries. Prints a line for each call, and exits at the first
failure. The argument is the gateway's URL."""

import sys

import anthropic
import openai
from google import genai

URL = sys.argv[1]
KEY = "sk-alice"
MAX_ROUNDS = 1000
CHAT = {
    "model": "assistant",
    "messages": [{"role": "user", "content": "Hello!"}],
    "max_tokens": 1024,
    "temperature": 0.2,
}
GEMINI = {"model": "assistant", "contents": "Hello!", "config": {"max_output_tokens": 1024, "temperature": 0.2}}

openai_client = openai.OpenAI(base_url=f"{URL}/v1", api_key=KEY, max_retries=0)
anthropic_client = anthropic.Anthropic(base_url=URL, api_key=KEY, max_retries=0)
gemini_client = genai.Client(api_key=KEY, http_options={"base_url": URL, "retry_options": {"attempts": 1}})


def finished(reason, expected):
    assert reason == expected, reason
    print(expected)


for _ in range(MAX_ROUNDS):
    finished(openai_client.chat.completions.create(**CHAT).choices[0].finish_reason, "stop")
    chunks = [chunk for chunk in openai_client.chat.completions.create(**CHAT, stream=True) if chunk.choices]
    finished(chunks[-1].choices[0].finish_reason, "stop")

    finished(anthropic_client.messages.create(**CHAT).stop_reason, "end_turn")
    with anthropic_client.messages.stream(**CHAT) as stream:
        finished(stream.get_final_message().stop_reason, "end_turn")

    finished(gemini_client.models.generate_content(**GEMINI).candidates[0].finish_reason, "STOP")
    chunks = list(gemini_client.models.generate_content_stream(**GEMINI))
    finished(chunks[-1].candidates[0].finish_reason, "STOP")
