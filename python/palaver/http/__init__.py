"""HTTP port for operators and browsers, beside the gateway. The server is imported on first use: aiohttp loads slowly."""

from typing import TYPE_CHECKING

from palaver.http.key_sets import KeySets as KeySets

if TYPE_CHECKING:
    from palaver.http.side_port import SidePortHttpServer as SidePortHttpServer
else:
    from palaver.base.lazy_imports import lazy_getattr

    __getattr__ = lazy_getattr({"palaver.http.side_port": ["SidePortHttpServer"]})
