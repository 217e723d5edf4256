"""Params of AgentHandler: reports of agents and of their workers."""

from __future__ import annotations

from typing import Annotated

from msgspec import Meta

from palaver.protocol.types import Count, Params

Document = Annotated[str, Meta(max_length=16 * 1024)]
"""Opaque text that the node stores for agents, such as a checkpoint in JSON."""


class ReportAgent(Params):
    jobs: Annotated[Count, Meta(description="Number of jobs that the worker has.")] = 0
    free: Annotated[Count, Meta(description="Number of further jobs that the worker accepts.")] = 0
    state: Annotated[
        Document | None, Meta(description="State of the agent's job, which the next agent gets if this one fails.")
    ] = None
