"""Generator of two modules of palaver.server (make docs): the TypedDicts from the node's Structs, and Admin from AsyncAdmin."""

import inspect
import json
import re
import subprocess
import sys
import textwrap
from collections.abc import Callable, Iterator
from enum import Enum, auto
from pathlib import Path
from typing import Annotated, Any, Final

import msgspec
import static_types
from msgspec import Meta
from msgspec import inspect as schema

from palaver.admin import participants, recordings, relay_clients, schemas
from palaver.base.token_issuing import SourceName
from palaver.protocol.joins import JoinAuthorizationRequest, JoinAuthorizationResponse
from palaver.protocol.methods.invitation import Invitation, RevokeInvitationResult
from palaver.protocol.methods.media_control import MuteResult
from palaver.protocol.methods.producer import ChangedFlagResult
from palaver.protocol.methods.room_admin import KickUserResult, RoomVersionResult
from palaver.protocol.methods.session import Empty
from palaver.protocol.types import CallKind, Result, Role
from palaver.protocol.webhooks import WebhookEvent
from palaver.server.encoding import ID_FIELDS

PACKAGE: Final = Path(__file__).resolve().parent.parent / "python/palaver/server"


class VideoGrants(Result):
    """Room and grants of a token."""

    room: str = ""
    room_join: bool | None = None
    room_admin: bool | None = None
    room_list: bool | None = None
    room_create: bool | None = None
    room_record: bool | None = None
    can_publish: bool | None = None
    can_publish_sources: list[SourceName] = []
    can_publish_data: bool | None = None
    can_subscribe: bool | None = None
    can_update_own_metadata: bool | None = None
    hidden: bool | None = None
    recorder: bool | None = None
    agent: bool | None = None
    ingress_admin: bool | None = None
    destination_room: str = ""


class TokenClaims(Result, rename={"kind_details": "kindDetails", "room_config": "roomConfig"}):
    """Claims of a token, as docs/tokens.md describes them.

    Nodes read claims from a plain dict, so they have no Struct for this type.
    """

    iss: Annotated[str, Meta(description="Id of the signing key.")]
    exp: float
    sub: Annotated[str, Meta(description="Identity of the participant.")] = ""
    aud: str | list[str] = ""
    nbf: float = 0
    iat: float = 0
    orig_iat: float = 0
    orig_exp: float = 0
    jti: str = ""
    name: str = ""
    role: Role | None = None
    attributes: dict[str, str] = {}
    metadata: str = ""
    kind: str = ""
    kind_details: list[str] = []
    call: CallKind | None = None
    room_config: dict[str, Any] = {}
    chaos: bool = False
    diag: bool = False
    sha256: str = ""
    video: VideoGrants | None = None
    claims: Annotated[dict[str, Any], Meta(description="Private claims of the application.")] = {}


RESULTS: Final = (
    TokenClaims,
    WebhookEvent,
    JoinAuthorizationRequest,
    schemas.RoomView,
    schemas.ParticipantView,
    schemas.BanResult,
    schemas.CloseRoomResult,
    participants.MoveResult,
    recordings.StartRecordingResult,
    recordings.RetryRecordingResult,
    recordings.DeleteRecordingResult,
    relay_clients.RelayClientView,
    ChangedFlagResult,
    Empty,
    Invitation,
    KickUserResult,
    MuteResult,
    RevokeInvitationResult,
    RoomVersionResult,
)
"""Structs that nodes send to application servers."""
KEYWORDS: Final[dict[str, tuple[type[msgspec.Struct], set[str]]]] = {
    "AssignOptions": (participants.SubscriptionsBody, set()),
    "BanOptions": (schemas.BanBody, {"identity"}),
    "InviteOptions": (schemas.InvitationBody, set()),
    "KickOptions": (schemas.KickBody, set()),
    "LockOptions": (schemas.LockBody, set()),
    "MixFilters": (recordings.MixQuery, {"cluster", "cursor"}),
    "MuteOptions": (schemas.MuteTargetBody, set()),
    "PrepareOptions": (schemas.PrepareRoomBody, {"id"}),
    "RecordingOptions": (recordings.StartRecordingBody, set()),
    "RelayClientFilters": (relay_clients.RelayClientQuery, {"cluster", "cursor"}),
    "RetryRecordingOptions": (recordings.RetryRecordingBody, set()),
    "UpdateOptions": (schemas.RoomBody, set()),
}
"""Keyword arguments of the admin clients: the Struct of the request, and the fields that the method fills in itself."""

_TYPES_HEAD: Final = '''\
"""Types of the dicts that application servers exchange with nodes. Do not edit: `make docs` generates this file."""

from collections.abc import Mapping, Sequence
from datetime import datetime, timedelta
from typing import Any, Literal, NotRequired, TypedDict
from uuid import UUID
'''
_SCALARS: Final = {
    schema.AnyType: "Any",
    schema.BoolType: "bool",
    schema.FloatType: "float",
    schema.IntType: "int",
    schema.NoneType: "None",
    schema.StrType: "str",
}


class Use(Enum):
    RESULT = auto()
    """A node encodes the dict."""
    REPLY = auto()
    """The application encodes the dict, and a node decodes it."""
    ARGUMENT = auto()
    """An admin client converts the dict, and a node decodes it."""


class TypedDicts:
    """Source code of TypedDicts, each after those that it refers to."""

    def __init__(self) -> None:
        self.sources: dict[str, str] = {}
        self._uses: dict[str, Use] = {}

    def declare(self, struct: type[msgspec.Struct], use: Use, name: str = "", without: set[str] | None = None) -> str:
        """Add the TypedDict for a Struct, and return its name."""
        name = name or struct.__name__
        if self._uses.setdefault(name, use) is not use:
            name += use.name.title()  # the Struct is also part of a result, which has only one spelling
        info = schema.type_info(struct)
        assert isinstance(info, schema.StructType)
        lines = [*_docstring(inspect.cleandoc(struct.__doc__ or "").partition("\n\n")[0]), ""]
        for field in info.fields:
            if field.name not in (without or ()):
                lines += self._field(field, use, struct.__struct_config__.omit_defaults)
        body = textwrap.indent("\n".join(lines).strip() or "pass", "    ")
        source = f"class {name}(TypedDict):\n{body}\n"
        assert self.sources.setdefault(name, source) == source, f"{name} stands for two different types"
        return name

    def _field(self, field: schema.Field, use: Use, omits_defaults: bool) -> Iterator[str]:
        alternatives = self._alternatives(field.type, use, field.encode_name)
        is_optional = not field.required
        if use is Use.RESULT:
            can_be_unset = field.default is schema.NODEFAULT and field.default_factory is schema.NODEFAULT
            is_optional = is_optional and (omits_defaults or can_be_unset)
            if omits_defaults and field.default is None and "None" in alternatives:
                alternatives.remove("None")
        annotation = " | ".join(alternatives)
        for key in dict.fromkeys([field.name, field.encode_name] if use is Use.ARGUMENT else [field.encode_name]):
            yield f"{key}: NotRequired[{annotation}]" if is_optional else f"{key}: {annotation}"
            yield from _docstring(_description(field.type))

    def _alternatives(self, kind: schema.Type, use: Use, key: str = "") -> list[str]:
        """Return the members of the union that annotates a type. `key` is the name of the field in JSON."""
        is_argument = use is Use.ARGUMENT
        match kind:
            case schema.Metadata():
                return self._alternatives(kind.type, use, key)
            case schema.UnionType():
                members = [name for member in kind.types for name in self._alternatives(member, use, key)]
                return sorted(dict.fromkeys(members), key=lambda name: name == "None")
            case schema.StructType():
                return [self.declare(kind.cls, use)]
            case schema.LiteralType():
                return [f"Literal[{', '.join(map(json.dumps, kind.values))}]"]
            case schema.ListType() | schema.VarTupleType():
                item = " | ".join(self._alternatives(kind.item_type, use, key))
                if use is Use.RESULT:
                    return [f"list[{item}]"]
                # Sequence[str] would also accept a single string, but only Sequence accepts a list of a union's member.
                return [f"Sequence[{item}]"] if " | " in item else [f"list[{item}]", f"tuple[{item}, ...]"]
            case schema.TupleType():
                return [f"list[{' | '.join(self._alternatives(schema.UnionType(kind.item_types), use))}]"]
            case schema.DictType():
                value = " | ".join(self._alternatives(kind.value_type, use))
                return [f"{'dict' if use is Use.RESULT else 'Mapping'}[str, {value}]"]
            case schema.StrType() if is_argument and key in ID_FIELDS:
                return ["str", "int", "UUID"]
            case schema.IntType() | schema.FloatType() if is_argument and key.endswith(("S", "At", "Before")):
                return [_SCALARS[type(kind)], "timedelta" if key.endswith("S") else "datetime"]
        return [_SCALARS[type(kind)]]


def _description(kind: schema.Type) -> str:
    if isinstance(kind, schema.UnionType):
        return next(filter(None, map(_description, kind.types)), "")
    return (kind.extra_json_schema or {}).get("description", "") if isinstance(kind, schema.Metadata) else ""


def _docstring(text: str) -> list[str]:
    lines = textwrap.wrap(text, 120)
    return [f'"""{lines[0]}', *lines[1:], '"""'] if len(lines) > 1 else [f'"""{line}"""' for line in lines]


def types() -> str:
    """Return the source of types.py. The names are those of the Structs, as in TypeScript."""
    declared = TypedDicts()
    for struct in RESULTS:
        declared.declare(struct, Use.RESULT)
    declared.declare(JoinAuthorizationResponse, Use.REPLY)
    for name, (struct, without) in KEYWORDS.items():
        declared.declare(struct, Use.ARGUMENT, name, without)
    return "\n\n".join([_TYPES_HEAD, *declared.sources.values()])


def blocking_admin() -> str:
    """Return the source of admin.py: that of async_admin.py without `async` and `await`."""
    code = (PACKAGE / "async_admin.py").read_text("utf-8").partition("\n")[2]
    code = re.sub(r"from palaver.server.async_transport .*\n", "", code)
    code = code.replace("transport import side_port", "transport import Transport, side_port")
    code = re.sub(r"\b(async|await) |(?<!`)\bAsync(?=Admin|Transport)", "", code)
    return f'"""Blocking client for the admin API. Do not edit: `make docs` derives this file from async_admin.py."""\n{code}'


MODULES: Final[dict[str, Callable[[], str]]] = {
    "types.py": types,
    "admin.py": blocking_admin,
    "../static_types.pyi": static_types.source,
}


def write() -> None:
    for name, source in MODULES.items():
        (PACKAGE / name).write_text(source(), "utf-8")
    subprocess.run([sys.executable, "-m", "ruff", "format", "-q", *(PACKAGE / name for name in MODULES)], check=True)
