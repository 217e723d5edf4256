"""Params of AgentHandler: reports of agents and of their workers."""

from __future__ import annotations

from typing import Annotated, Literal

from msgspec import Meta

from palaver.protocol.types import Count, Name, Params

Document = Annotated[str, Meta(max_length=16 * 1024)]
"""Opaque text that the node stores for agents, such as a checkpoint in JSON."""


class JobOfferStatus(Params):
    """Progress of a job offer that an agent worker has accepted, while the agent has not joined the room yet."""

    job: Name
    number: Annotated[Count, Meta(description="Number of the offer.")]
    state: Literal["starting", "done", "failed"]


class AgentReportParams(Params):
    jobs: Annotated[Count, Meta(description="Number of jobs that the worker has.")] = 0
    free: Annotated[Count, Meta(description="Number of further jobs that the worker accepts.")] = 0
    state: Annotated[
        Document | None, Meta(description="State of the agent's job, which the next agent gets if this one fails.")
    ] = None
    offers: Annotated[
        list[JobOfferStatus], Meta(max_length=100, description="Offers that the worker has accepted without joining.")
    ] = []
    seq_seen: Annotated[
        Count | None, Meta(description="Last event that the agent has received. The next agent gets later messages.")
    ] = None
