"""Params of AgentHandler: reports of agents and of their workers."""

from typing import Annotated, Final, Literal

from msgspec import Meta

from palaver.protocol.types import Count, Name, Params

Document = Annotated[str, Meta(max_length=16 * 1024)]
"""Opaque text that the node stores for agents, such as a checkpoint in JSON."""
MAX_ERROR: Final = 200
"""Maximum length of the reason for a failed attempt, in characters."""


class JobOfferStatus(Params):
    """Progress of a job offer that an agent worker has accepted."""

    job: Name
    number: Annotated[Count, Meta(description="Number of the offer.")]
    state: Annotated[
        Literal["starting", "done", "failed"],
        Meta(description="`starting` lasts as long as the agent runs. `done` ends the job, `failed` the attempt."),
    ]
    error: Annotated[str, Meta(max_length=MAX_ERROR, description="Reason why the attempt has failed.")] = ""


class AgentReportParams(Params):
    jobs: Annotated[Count, Meta(description="Number of jobs that the worker has.")] = 0
    free: Annotated[Count, Meta(description="Number of further jobs that the worker accepts.")] = 0
    state: Annotated[
        Document | None, Meta(description="State of the agent's job, which the next agent gets if this one fails.")
    ] = None
    offers: Annotated[
        list[JobOfferStatus], Meta(max_length=100, description="Offers that the worker has accepted.")
    ] = []
    seq_seen: Annotated[
        Count | None, Meta(description="Last event that the agent has received. The next agent gets later messages.")
    ] = None
    release: Annotated[
        bool, Meta(description="Hand the job over to another worker now. This does not count as a failure.")
    ] = False
