"""Configuration of Janus from Debian's package (`program.fetch_package`), which listens on loopback only."""

from pathlib import Path


def _libraries(root: Path) -> Path:
    """Return the directory of libraries that contains those of Janus, for any processor (multiarch)."""
    found = sorted((root / "usr/lib").glob("*-linux-*/janus"))
    if not found:
        raise OSError(f"there is no janus among the libraries in {root}")
    return found[0].parent


WITHOUT = ("http", "mqtt", "nanomsg", "pfunix", "rabbitmq")


def start(root: Path, folder: Path, port: int, plugin: str) -> tuple[tuple[str | Path, ...], dict[str, str]]:
    """Return the command and the environment of Janus with its WebSocket transport, one plugin, and JSON without blanks."""
    settings = folder / "janus.settings"
    settings.mkdir(parents=True, exist_ok=True)
    libraries = _libraries(root)
    places = {kind: libraries / "janus" / kind for kind in ("plugins", "transports", "events", "loggers")}
    others = ",".join(path.name for path in places["plugins"].glob("*.so") if plugin not in path.name)
    transports = ",".join(f"libjanus_{name}.so" for name in WITHOUT)
    folders = "".join(f'\t{kind}_folder = "{path}"\n' for kind, path in places.items())
    (settings / "janus.jcfg").write_text(
        f'general: {{\n\tconfigs_folder = "{settings}"\n{folders}\tdebug_level = 1\n\tinterface = "127.0.0.1"\n}}\n'
        f'plugins: {{ disable = "{others}" }}\ntransports: {{ disable = "{transports}" }}\n'
        'loggers: { disable = "libjanus_jsonlog.so" }\n'
    )
    (settings / "janus.transport.websockets.jcfg").write_text(
        f'general: {{\n\tjson = "compact"\n\tws = true\n\tws_port = {port}\n\tws_ip = "127.0.0.1"\n\twss = false\n}}\n'
    )
    (settings / f"janus.plugin.{plugin}.jcfg").touch()
    program = root / "usr/bin/janus"
    environment = {} if root == Path("/") else {"LD_LIBRARY_PATH": str(libraries)}
    return (program, "-N", "-F", settings, "-C", settings / "janus.jcfg"), environment
