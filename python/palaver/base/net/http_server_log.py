"""Logger for the errors of aiohttp's request handlers. The logger `aiohttp.server` may serve a program that embeds the node."""

import logging
from typing import Final

from aiohttp import web
from aiohttp.http import HttpProcessingError

SERVER_LOG: Final = logging.getLogger(__name__)


def _is_server_error(record: logging.LogRecord) -> bool:
    """Return whether a log record of aiohttp is about an error of this server. Invalid requests are not logged."""
    error = record.exc_info[1] if record.exc_info else None
    return not isinstance(error, HttpProcessingError | web.RequestPayloadError | ConnectionError)


SERVER_LOG.addFilter(_is_server_error)
