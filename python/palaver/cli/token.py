"""Command `palaver token`: signs an access token for a participant of a room."""

import difflib
import os
import time
from collections.abc import Iterable, Mapping
from contextlib import ExitStack, chdir, suppress
from pathlib import Path
from typing import TYPE_CHECKING, Annotated, Any, Final, Literal

import typer

from palaver.cli.local_node import NodeError, find_connection_info, find_node_directory, missing_node_error
from palaver.cli.options import Config, Json, StateDir, Verbose, find_state_dir, option_seconds, protocol_name
from palaver.cli.output import print_result
from palaver.errors import SettingsError

if TYPE_CHECKING:
    from palaver.settings import AuthSettings, Settings

RoleName = Literal["owner", "moderator", "presenter", "participant", "observer"]
"""Copy of palaver.protocol.types.Role, which is slow to import."""
GRANT_VALUES: Final = {"true": True, "false": False, "null": None}
"""Values that --grant accepts for Boolean grants. Checked here, because the node silently ignores other values."""


def token(
    room: Annotated[str, typer.Option(help="Room that the token is for.")],
    identity: Annotated[str, typer.Option(help="Identity of the participant.")],
    role: Annotated[RoleName, typer.Option(help="Role of the participant in the room.")] = "participant",
    name: Annotated[str | None, typer.Option(help="Name that other participants see.")] = None,
    ttl: Annotated[str, typer.Option(help="Lifetime of the token: 3600, 15m, 1h, 1h30m.")] = "1h",
    grant: Annotated[
        list[str] | None,
        typer.Option(metavar="NAME=VALUE", help="Additional grant, such as canPublish=false. Repeatable."),
    ] = None,
    key: Annotated[str | None, typer.Option(metavar="ID", help="Id of the signing key in auth.keys.")] = None,
    config: Config = None,
    state_dir: StateDir = None,
    json: Json = False,
    verbose: Verbose = False,
) -> None:
    """Create a token for a participant of a room.

    Without --config, the token is for the node that runs with the state directory, or else for `palaver dev`, whose
    key is created if there is none.

    \b
    Examples:
      palaver token --room demo --identity alice
      palaver token --room demo --identity bob --role observer --ttl 15m --json
      palaver token --room demo --identity cam --grant canPublishSources=camera,screen
    """
    from palaver.auth.tokens import mint
    from palaver.base.token_issuing import find_mistakes
    from palaver.server import read_token

    auth, key_id, secret = signing_settings(config, key, state_dir)
    now = time.time()
    minted = mint(
        key_id,
        secret,
        identity=protocol_name("--identity", identity),
        room=protocol_name("--room", room),
        role=role,
        name=None if name is None else protocol_name("--name", name),
        ttl_seconds=_parse_ttl(ttl, auth.max_ttl_seconds),
        grants=_parse_grants(grant or ()),
        audience=auth.audience or None,
        now=now,
    )
    if mistake := next(find_mistakes(room, {}, read_token(minted, {key_id: secret})), None):
        raise typer.BadParameter(mistake, param_hint="--grant")
    claims = _verify_token(minted, auth, now)
    result = {
        "token": minted,
        "identity": claims.identity,
        "room": claims.grants.room,
        "role": claims.role,
        "expiresAt": int(claims.expires_at),
    }
    print_result(result, minted, json=json)


def signing_settings(
    config: Path | None, key: str | None, state_dir: Path | None, option: str | None = "--key"
) -> tuple[AuthSettings, str, str]:
    """Return the token settings, and the id and the secret of the signing key.

    Without `config`, this is a key of the running node. If no node runs, this is the development key of the state directory,
    which is only created if the environment has no key that can sign. `option` is the command's option for `key`, or None.
    """
    from msgspec.structs import replace

    from palaver.settings import DEV_KEY_ID, dev_keys
    from palaver.settings.keys import is_pem

    if config is None and (auth := _find_auth_of_production_node(state_dir)) is not None:
        return auth, *signing_key(auth, key, option)
    settings = _load_settings(config, state_dir)
    auth = settings.auth
    if config is None and not settings.node.domain:
        directory = find_state_dir(state_dir, settings)
        if key == DEV_KEY_ID or os.path.exists(directory / DEV_KEY_ID) or all(map(is_pem, auth.keys.values())):
            dev_key, secret = dev_keys(directory)
            auth, key = replace(auth, keys={dev_key: secret, **auth.keys}), key or dev_key
    return auth, *signing_key(auth, key, option)


def _load_settings(config: str | Path | None, state_dir: Path | None) -> Settings:
    from palaver.settings import load
    from palaver.settings.domain import read_existing_secret

    return load(
        config, environ=os.environ, dev=config is None, files=False, state=state_dir, read_secret=read_existing_secret
    )


def _find_auth_of_production_node(state_dir: Path | None) -> AuthSettings | None:
    """Return the token settings of a local node that rejects the development key, or None if there is no such node.

    Raise NodeError if this command cannot read the node's keys, or if a node with node.domain is stopped.
    """
    from palaver.settings import DEV_KEY_ID, AuthSettings
    from palaver.settings.domain import SECRETS_FOLDER

    directory = find_node_directory(state_dir)
    info = find_connection_info(directory)
    if not info and os.path.isdir(directory / SECRETS_FOLDER) and not os.path.exists(directory / DEV_KEY_ID):
        raise missing_node_error(directory, "start the node, whose key signs the token, or add --config")
    if info.get("signing"):
        return AuthSettings(**info["signing"])
    if "keyDigests" not in info or DEV_KEY_ID in info["keyDigests"]:  # no node runs, or it accepts the development key
        return None
    return AuthSettings(keys=_read_keys_of_node(directory, info), **info["tokenRules"])


def _read_keys_of_node(directory: Path, info: Mapping[str, Any]) -> dict[str, str]:
    """Return the secrets of a running node that its settings file or this process's environment has. Raises NodeError."""
    from palaver.settings.keys import key_digest

    node, digests = f"the node with the state directory {directory}", info["keyDigests"]
    if not digests:
        raise NodeError(f"{node} has no secret in auth.keys, so only the holder of a private key can sign its tokens")
    directory = directory.absolute()
    try:
        with ExitStack() as stack:
            with suppress(OSError):  # only relative paths in the settings need the node's working directory
                stack.enter_context(chdir(info["cwd"]))
            readable = _load_settings(info["config"], directory).auth.keys
    except SettingsError as error:
        raise NodeError(f"the settings of {node} cannot be loaded: {error}") from error
    if keys := {key_id: text for key_id, text in readable.items() if digests.get(key_id) == key_digest(text)}:
        return keys
    found = "none of them" if digests.keys().isdisjoint(readable) else "other secrets for them"
    raise NodeError(
        f"{node} accepts the keys {', '.join(digests)}, and this command has {found}: give it one of the node's keys in "
        "PALAVER_AUTH__KEYS__… or by CREDENTIALS_DIRECTORY, or reload the node if its settings have changed"
    )


def signing_key(auth: AuthSettings, requested_id: str | None, option: str | None = "--key") -> tuple[str, str]:
    """Return the id and the secret of the signing key. Raises BadParameter if the choice is ambiguous or invalid.

    A command without an `option` for the choice gets the first key.
    """
    from palaver.settings.keys import is_pem, strip_secret

    signing = {key_id: strip_secret(text) for key_id, text in auth.keys.items() if not is_pem(text)}
    if requested_id is None and signing and (len(signing) == 1 or option is None):
        return next(iter(signing.items()))
    if requested_id in signing:
        return requested_id, signing[requested_id]
    if requested_id in auth.keys:
        raise typer.BadParameter(f"{requested_id} is a public key, which cannot sign", param_hint=option)
    if not signing:
        raise typer.BadParameter("auth.keys contains no secret that can sign", param_hint="--config")
    what = f"there is no key {requested_id}" if requested_id else "there are several keys"
    raise typer.BadParameter(f"{what}; choose one of {', '.join(signing)}", param_hint=option)


def _parse_ttl(text: str, max_seconds: float) -> int:
    ttl = int(option_seconds("--ttl", text))
    if not 0 < ttl <= max_seconds:
        raise typer.BadParameter(
            f"must be above 0 and at most auth.max_ttl_seconds, {max_seconds:g} s", param_hint="--ttl"
        )
    return ttl


def _parse_grants(texts: Iterable[str]) -> dict[str, Any]:
    from msgspec.structs import fields

    from palaver.rooms.rights import Grants

    known = {field.encode_name for field in fields(Grants)} - {"room"}
    grants: dict[str, Any] = {}
    for text in texts:
        name, has_value, value = text.partition("=")
        if name not in known or not has_value:
            suggestions = difflib.get_close_matches(name, known, n=1)
            hint = (
                f"did you mean {suggestions[0]}?" if suggestions and suggestions[0] != name else "it must be NAME=VALUE"
            )
            names = ", ".join(sorted(known))
            raise typer.BadParameter(f"{text!r}: {hint} (names: {names})", param_hint="--grant")
        if name == "canPublishSources":
            grants[name] = [source.strip() for source in value.split(",")] if value else []
        elif value in GRANT_VALUES:
            grants[name] = GRANT_VALUES[value]
        else:
            raise typer.BadParameter(f"{text!r}: must be true or false", param_hint="--grant")
    return grants


def _verify_token(minted: str, auth: AuthSettings, now: float) -> Any:
    """Return the claims of a new token. Raises BadParameter if the node would reject it."""
    from palaver.auth.token_verifier import TokenVerifier
    from palaver.protocol.errors import ProtocolError

    try:
        return TokenVerifier(auth, lambda: now).verify(minted)
    except ProtocolError as error:
        raise typer.BadParameter(f"the node would refuse this token: {error}") from None
