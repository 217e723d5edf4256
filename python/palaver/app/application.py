"""App, the collection of an application's methods and callbacks."""

from __future__ import annotations  # `inspect.signature` would evaluate the names that only mypy imports

import inspect
import zlib
from annotationlib import Format
from collections.abc import AsyncIterator, Awaitable, Callable, Iterable
from contextlib import AbstractAsyncContextManager, asynccontextmanager
from functools import partial
from types import SimpleNamespace
from typing import TYPE_CHECKING, Any, NamedTuple, get_type_hints, overload

from palaver.app.login import LoginCallback, SocketContext, parse_login_origins
from palaver.app.running_node import RunningNode
from palaver.features.app_methods.methods import APP_PREFIX, Caller, check_method
from palaver.protocol.errors import ProtocolError
from palaver.protocol.types import Role
from palaver.server import JoinAuthorizationRequest, JoinAuthorizationResponse, WebhookEvent
from palaver.signaling.router import DEFAULT_SECONDS

if TYPE_CHECKING:
    from palaver.app.mounted import AsgiApp
    from palaver.settings.embedded import GivenSettings
    from palaver.signaling.router import SignalingRouter
    from palaver.static_types import MethodResult

JoinCallback = Callable[[RunningNode, JoinAuthorizationRequest], Awaitable[JoinAuthorizationResponse]]
EventCallback = Callable[[RunningNode, WebhookEvent], Awaitable[None]]
MethodHandler = (
    Callable[[RunningNode, Caller, Any], Awaitable["MethodResult"]]
    | Callable[[RunningNode, Caller], Awaitable["MethodResult"]]
)


def check_flag(name: str, value: object) -> None:
    """Raise TypeError unless an option is a bool. Text from the environment, such as "false", would count as true."""
    if not isinstance(value, bool):
        raise TypeError(f"{name} must be True or False, not {value!r}")


class _Method(NamedTuple):
    handler: Callable[..., Awaitable[object]]
    params: Any
    """Type of the handler's params, or None if the handler takes none."""
    role: Role
    seconds: float


class App:
    """Methods and callbacks of an application, for `embed` or `palaver serve --app`.

    All of them are `async def` functions that get the node first, and run on the node's event loop. They must be added before a
    node starts with the App. Several nodes can share one App.
    """

    def __init__(self, name: str = "app", *, version: str = "") -> None:
        """Create an App. A cluster compares `name` and `version` between its nodes. Raise ValueError for an invalid one."""
        if name in ("", "auto", "none") or not (text := name + version).isprintable() or len(text) > 200:
            raise ValueError("an App needs a name other than auto or none, of at most 200 characters with its version")
        self._name, self._version = name, version
        self._join_callback: JoinCallback | None = None
        self._event_callback: EventCallback | None = None
        self._login: SocketContext | None = None
        self._login_origins = parse_login_origins(())
        self._lifespan: Callable[[RunningNode], AbstractAsyncContextManager[None]] | None = None
        self._hook: Callable[[RunningNode, str], AbstractAsyncContextManager[None]] | None = None
        self._methods: dict[str, _Method] = {}
        self._is_in_use = False

    def on_join[J: JoinCallback](self, callback: J) -> J:
        """Decorate the function `(node, join)` that decides on each join, with the request and the answer of `auth.ask`."""
        self._check_new("on_join", callback, ("node", "join"), is_taken=self._join_callback is not None)
        self._join_callback = partial(_decide_on_join, self._with_hook("on_join", callback))
        return callback

    def on_event[E: EventCallback](self, callback: E) -> E:
        """Decorate the function `(node, event)` that receives the events of the node's rooms, in the format of webhooks."""
        self._check_new("on_event", callback, ("node", "event"), is_taken=self._event_callback is not None)
        self._event_callback = self._with_hook("on_event", callback)
        return callback

    @overload
    def authenticate[N: LoginCallback](
        self, callback: N, *, origins: Iterable[str] = (), prefer_middleware: bool = False
    ) -> N: ...

    @overload
    def authenticate[N: LoginCallback](
        self, *, origins: Iterable[str] = (), prefer_middleware: bool = False
    ) -> Callable[[N], N]: ...

    def authenticate[N: LoginCallback](
        self, callback: N | None = None, *, origins: Iterable[str] = (), prefer_middleware: bool = False
    ) -> N | Callable[[N], N]:
        """Decorate the function `(node, request)` that returns the identity of a client without a token, or None.

        Only pages of the site's own origin log in, and pages of `origins`, which can then act as any user who visits them.
        `gateway.origins` must allow these origins, too. Raise ValueError for an origin with a wildcard or a path.

        The function sees the context variables of the socket's middleware. If the App's lifespan has set the same variable, the
        function sees the lifespan's value, unless `prefer_middleware` is true.
        """
        check_flag("prefer_middleware", prefer_middleware)
        login_origins = parse_login_origins(origins)

        def add(function: N) -> N:
            self._check_new("authenticate", function, ("node", "request"), is_taken=self._login is not None)
            self._login = SocketContext(self._with_hook("authenticate", function), prefer_middleware=prefer_middleware)
            self._login_origins = login_origins
            return function

        return add if callback is None else add(callback)

    def asgi(self, settings: GivenSettings = None, *, require_ports: bool = False) -> AsgiApp:
        """Return an ASGI application with the WebSocket and the browser scripts. The arguments are those of `embed`."""
        from palaver.app.mounted import AsgiApp

        return AsgiApp(self, settings, require_ports=require_ports)

    def lifespan[L: Callable[[RunningNode], AsyncIterator[None]]](self, generator: L) -> L:
        """Decorate the generator `(node)` that runs up to its `yield` before a node starts, and on after the last callback."""
        self._check_new("lifespan", generator, ("node",), is_taken=self._lifespan is not None)
        self._lifespan = asynccontextmanager(generator)
        return generator

    def around[A: Callable[[RunningNode, str], AsyncIterator[None]]](self, generator: A) -> A:
        """Decorate the generator `(node, name)` at whose `yield` each callback and method runs, in the same task."""
        self._check_new("around", generator, ("node", "name"), is_taken=self._hook is not None)
        self._hook = asynccontextmanager(generator)
        return generator

    def _with_hook[T](self, name: str, callback: Callable[..., Awaitable[T]]) -> Callable[..., Awaitable[T]]:
        """Return a function that runs `callback(node, …)` inside the hook of `around`, which may be declared later."""

        async def call(hook: AbstractAsyncContextManager[None], node: RunningNode, *arguments: object) -> T:
            async with hook:
                return await callback(node, *arguments)
            raise RuntimeError(f"around has caught the exception of {name}, and must raise one")

        return lambda node, *rest: call(self._hook(node, name), node, *rest) if self._hook else callback(node, *rest)

    def method[M: MethodHandler](
        self, name: str = "", *, role: Role, seconds: float = DEFAULT_SECONDS
    ) -> Callable[[M], M]:
        """Decorate a function `(node, caller, params)` that participants with `role` or a higher one call as `app.<name>`.

        The default name is that of the function. Params are validated by the annotation of the third argument, which a method
        without params leaves out. The function is cancelled after `seconds`. Raise TypeError or ValueError for a mistake in the
        declaration.
        """

        def add(handler: M) -> M:
            method = APP_PREFIX + (name or getattr(handler, "__name__", "")).removeprefix(APP_PREFIX)
            arguments = _positional_arguments(method, handler)
            expected = ("node", "caller") if len(arguments) == 2 else ("node", "caller", "params")
            self._check_new(method, handler, expected, is_taken=method in self._methods)
            if arguments[0].annotation in (Caller, "Caller"):
                raise TypeError(f"{method} must take the node first: (node, caller, params)")
            params = None if len(expected) == 2 else _annotation(method, handler, arguments[2])
            check_method(method, params, role, seconds)
            self._methods[method] = _Method(self._with_hook(method, handler), params, role, seconds)
            return handler

        return add

    def _check_new(
        self, what: str, function: Callable[..., object], arguments: tuple[str, ...], *, is_taken: bool
    ) -> None:
        if self._is_in_use:
            raise RuntimeError(f"{what} comes too late: a node has already started with this App")
        if is_taken:
            raise ValueError(f"{what} is declared twice")
        yields = what in ("lifespan", "around")
        if yields and not inspect.isasyncgenfunction(function):
            raise TypeError(f"{what} must be an `async def` function with one `yield`, without @asynccontextmanager")
        if not (yields or any(map(inspect.iscoroutinefunction, (function, type(function).__call__)))):
            raise TypeError(f"{what} must be an `async def` function, because it runs on the node's event loop")
        try:
            _signature(function).bind(*arguments)
        except TypeError:
            raise TypeError(f"{what} must take the arguments ({', '.join(arguments)})") from None

    def _describe(self) -> tuple[str, ...]:
        """Return the value for `NodeStatus.app`. An App has no say in rooms without `on_join`, `on_event` or a method."""
        names = [*self._methods, self._join_callback and "on_join", self._event_callback and "on_event"]
        text = " ".join(sorted(name for name in names if isinstance(name, str)))
        return (self._name, self._version, f"with callbacks {zlib.crc32(text.encode()):08x}") if text else ()

    def _register_methods(self, router: SignalingRouter, node: RunningNode) -> None:
        """Add the methods to the router of a node. The App cannot be changed afterwards, because the node would not notice."""
        self._is_in_use = True
        for name, (handler, params, role, seconds) in self._methods.items():
            bound = partial(_call_without_params, handler, node) if params is None else partial(handler, node)
            router.register(name, bound, params=params, role=role, seconds=seconds)


async def _decide_on_join(
    callback: JoinCallback, node: RunningNode, join: JoinAuthorizationRequest
) -> JoinAuthorizationResponse:
    """Call `on_join`, which may also refuse in the way of a method: by raising ProtocolError forbidden."""
    try:
        return await callback(node, join)
    except ProtocolError as error:
        if error.reason != "forbidden":
            raise
        return {"admit": False, "reason": str(error)}


def _call_without_params(
    handler: Callable[[RunningNode, Caller], Awaitable[object]], node: RunningNode, caller: Caller, _: None
) -> Awaitable[object]:
    return handler(node, caller)


def _signature(function: Callable[..., object]) -> inspect.Signature:
    """Return the signature of a function, or that of the wrapped function if a decorator only passes its arguments on.

    An annotation may name a type that is defined later, or imported only for mypy.
    """
    read = partial(inspect.signature, function, annotation_format=Format.FORWARDREF)
    own = read(follow_wrapped=False)
    is_variadic = any(argument.kind is argument.VAR_POSITIONAL for argument in own.parameters.values())
    wrapped = getattr(function, "__wrapped__", None)
    if not is_variadic or wrapped is None:
        return own
    return read() if inspect.ismethod(function) else _signature(wrapped)


def _positional_arguments(method: str, handler: Callable[..., object]) -> list[inspect.Parameter]:
    arguments = _signature(handler).parameters.values()
    if any(argument.kind is argument.VAR_POSITIONAL for argument in arguments):
        raise TypeError(f"{method} must name its arguments (node, caller, params); a decorator needs functools.wraps")
    return [argument for argument in arguments if argument.kind <= argument.POSITIONAL_OR_KEYWORD]


def _annotation(method: str, handler: Callable[..., object], argument: inspect.Parameter) -> Any:
    """Return the type of one argument. Other annotations are not evaluated, so they may name types that only mypy imports."""
    if argument.annotation is argument.empty:
        raise TypeError(f"{method}: {argument.name} needs a type annotation, by which params are validated")
    while isinstance(handler := inspect.unwrap(handler), partial):
        handler = handler.func
    names = getattr(handler if inspect.isroutine(handler) else type(handler).__call__, "__globals__", {})
    holder = SimpleNamespace(__annotations__={"params": argument.annotation})
    try:
        return get_type_hints(holder, names, include_extras=True)["params"]
    except NameError as error:
        rule = f"the type of {argument.name} must be defined above, at module level"
        raise TypeError(f"{method}: {rule}: {error}") from None
