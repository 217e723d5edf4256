"""All exceptions of palaver, as a tree.

PalaverError
├── SettingsError          invalid setting; the message contains the file, the line and the rule
├── StartError             the node cannot start, for example because a port is in use
├── ProtocolError          refused request, with a stable reason (palaver.protocol.errors)
├── CoreError              error of the native core, also a ValueError (palaver.core.errors)
└── ClientError            error of the Python client
    ├── ConnectionLost     closed connection, with the close code and whether to reconnect
    └── RequestRefused     error response of the node, with code, reason and data
"""


class PalaverError(Exception):
    """Base class of all errors that palaver raises deliberately."""

    def __reduce__(self) -> tuple[object, ...]:
        # By default, pickle and copy call the class with `args`, which do not fit the constructors of many subclasses.
        return _restore, (type(self), self.args), self.__dict__


class SettingsError(PalaverError):
    """Error for an invalid setting. Nothing was started or changed."""


class StartError(PalaverError):
    """Error for a node that cannot start here. The message contains advice."""


def _restore(kind: type[PalaverError], args: tuple[object, ...]) -> PalaverError:
    error = kind.__new__(kind)
    error.args = args
    return error
