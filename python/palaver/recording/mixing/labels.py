"""Name labels for the tiles of a mix, drawn by the system's Pango, which shapes text and finds a font for each script.

PyAV's wheels cannot draw text, and Pango's Python bindings have no wheels, so this module calls the library with ctypes.
"""

import ctypes
import sys
from collections.abc import Callable
from contextlib import ExitStack
from ctypes import byref, c_char_p, c_double, c_int, c_void_p
from functools import cache
from typing import Any, Final

from av import VideoFrame

from palaver.recording.recording_folder import LiveStream

LIBRARY: Final = "libpangocairo-1.0.0.dylib" if sys.platform == "darwin" else "libpangocairo-1.0.so.0"
FUNCTIONS: Final[dict[str, tuple[Any, ...]]] = {
    "cairo_create": (c_void_p, c_void_p),
    "cairo_destroy": (None, c_void_p),
    "cairo_image_surface_create_for_data": (c_void_p, c_void_p, c_int, c_int, c_int, c_int),
    "cairo_move_to": (None, c_void_p, c_double, c_double),
    "cairo_paint": (None, c_void_p),
    "cairo_set_source_rgb": (None, c_void_p, c_double, c_double, c_double),
    "cairo_surface_destroy": (None, c_void_p),
    "g_object_unref": (None, c_void_p),
    "pango_cairo_font_map_get_default": (c_void_p,),
    "pango_cairo_show_layout": (None, c_void_p, c_void_p),
    "pango_font_description_free": (None, c_void_p),
    "pango_font_description_from_string": (c_void_p, c_char_p),
    "pango_font_map_create_context": (c_void_p, c_void_p),
    "pango_layout_get_pixel_extents": (None, c_void_p, c_void_p, c_void_p),
    "pango_layout_get_unknown_glyphs_count": (c_int, c_void_p),
    "pango_layout_new": (c_void_p, c_void_p),
    "pango_layout_set_ellipsize": (None, c_void_p, c_int),
    "pango_layout_set_font_description": (None, c_void_p, c_void_p),
    "pango_layout_set_text": (None, c_void_p, c_char_p, c_int),
    "pango_layout_set_width": (None, c_void_p, c_int),
}
"""Result type and argument types of each function of LIBRARY, and of the libraries that it loads."""
PANGO_SCALE: Final = 1024
PANGO_ELLIPSIZE_END: Final = 3
CAIRO_FORMAT_RGB24: Final = 1
MIN_FONT_PIXELS: Final = 8
LINES_PER_FONT_PIXEL: Final = 32
"""Height of a tile, in pixels, for which the font grows by one pixel."""


def render_label(
    stream: LiveStream, tile_width: int, tile_height: int, report_missing: Callable[[str], Any]
) -> VideoFrame | None:
    """Return a participant's name in white on black, shortened to the tile, or None if it cannot be drawn or does not fit.

    Only a participant without a name is labelled with the identity. The frame is in YUV 4:2:0.
    """
    pango = _load(LIBRARY)
    if pango is None:
        report_missing("the tiles have no names: install Pango (libpangocairo-1.0-0 in Debian) and fonts")
        return None
    words = (stream.name or stream.identity).split()
    font_pixels = MIN_FONT_PIXELS + tile_height // LINES_PER_FONT_PIXEL
    margin = font_pixels // 3
    if not words or tile_width <= 2 * margin:
        return None
    with ExitStack() as cleanup:
        layout = _create_layout(pango, " ".join(words), font_pixels, cleanup)
        if unknown := pango.pango_layout_get_unknown_glyphs_count(layout):
            report_missing(f"the fonts lack characters of the name {' '.join(words)!r}: install the Noto fonts")
            if unknown >= sum(map(len, words)):  # Pango would draw only boxes
                return None
        pango.pango_layout_set_width(layout, (tile_width - 2 * margin) * PANGO_SCALE)
        pango.pango_layout_set_ellipsize(layout, PANGO_ELLIPSIZE_END)
        extents = (c_int * 4)()
        pango.pango_layout_get_pixel_extents(layout, None, byref(extents))
        left, _, width, height = extents  # right-to-left text is aligned to the right
        width, height = min(tile_width, width + 2 * margin) & ~1, (height + 1) & ~1
        return _draw(pango, layout, margin - left, width, height) if 0 < height <= tile_height else None


@cache
def _load(name: str) -> ctypes.CDLL | None:
    try:
        library = ctypes.CDLL(name)
    except OSError:
        return None
    for function_name, (result, *arguments) in FUNCTIONS.items():
        function = getattr(library, function_name)
        function.restype, function.argtypes = result, arguments
    return library


def _create_layout(pango: ctypes.CDLL, text: str, font_pixels: int, cleanup: ExitStack) -> int:
    """Return a pointer to the layout of a plain text. The pointer is valid until `cleanup` is closed."""
    context = pango.pango_font_map_create_context(pango.pango_cairo_font_map_get_default())
    cleanup.callback(pango.g_object_unref, context)
    layout: int = pango.pango_layout_new(context)
    cleanup.callback(pango.g_object_unref, layout)
    font = pango.pango_font_description_from_string(f"sans-serif {font_pixels}px".encode())
    cleanup.callback(pango.pango_font_description_free, font)
    pango.pango_layout_set_font_description(layout, font)
    pango.pango_layout_set_text(layout, text.encode(errors="replace"), -1)
    return layout


def _draw(pango: ctypes.CDLL, layout: int, left: int, width: int, height: int) -> VideoFrame:
    frame = VideoFrame(width, height, "bgr0" if sys.byteorder == "little" else "0rgb")
    (plane,) = frame.planes
    surface = pango.cairo_image_surface_create_for_data(
        plane.buffer_ptr, CAIRO_FORMAT_RGB24, width, height, plane.line_size
    )
    context = pango.cairo_create(surface)
    pango.cairo_paint(context)  # the initial source is black
    pango.cairo_set_source_rgb(context, 1, 1, 1)
    pango.cairo_move_to(context, left, 0)
    pango.pango_cairo_show_layout(context, layout)
    pango.cairo_destroy(context)
    pango.cairo_surface_destroy(surface)
    return frame.reformat(format="yuv420p", threads=1)
