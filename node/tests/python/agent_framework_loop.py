"""A streamed tool loop and a second turn with Microsoft Agent Framework's defaults. Argument: the model."""

import asyncio
import sys

from agent_framework import Agent
from agent_framework.openai import OpenAIChatClient


def get_weather(city: str) -> str:
    """The weather in a city."""
    print(f"tool ran for {city}")
    return "sunny"


async def main():
    agent = Agent(client=OpenAIChatClient(model=sys.argv[1]), name="weather", tools=[get_weather])
    session = agent.create_session()
    for question in ['get_weather {"city":"Oslo"}', "Thank you."]:
        assert "".join([update.text async for update in agent.run(question, session=session, stream=True)])


asyncio.run(main())
