"""Import of the App that the setting `node.app` names."""

import importlib
import os
import sys
import traceback
from contextlib import redirect_stdout

from palaver.app.application import App
from palaver.errors import SettingsError


def load_app(reference: str) -> App:
    """Return the App at `module:name`. Modules are also searched in the working directory. Raise SettingsError."""
    module_name, _, name = reference.partition(":")
    if (directory := os.getcwd()) not in sys.path:
        sys.path.insert(0, directory)
    try:
        with redirect_stdout(sys.stderr):  # programs read the output of --json
            module = importlib.import_module(module_name)
    except (Exception, SystemExit) as error:
        if isinstance(error, ModuleNotFoundError) and f"{module_name}.".startswith(f"{error.name}."):
            hint = "leave out .py" if module_name.endswith(".py") else f"not in {directory}, and not installed"
            raise SettingsError(f"node.app: there is no module {module_name} ({hint})") from error
        raise SettingsError(f"node.app: importing {module_name} has failed:\n{_own_traceback(error)}") from error
    app = getattr(module, name, None)
    if isinstance(app, App):
        return app
    problem = f"has the type {type(app).__name__}, not palaver.app.App" if hasattr(module, name) else "does not exist"
    apps = [f"{module_name}:{key}" for key, value in vars(module).items() if isinstance(value, App)]
    raise SettingsError(f"node.app: {reference} {problem}" + (f"; did you mean {' or '.join(apps)}?" if apps else ""))


def _own_traceback(error: BaseException) -> str:
    """Format an exception without the frames of this module and of the import system."""
    described = traceback.TracebackException.from_exception(error)
    described.stack[:] = [frame for frame in described.stack[1:] if "importlib" not in frame.filename]
    return "".join(described.format()).rstrip()
