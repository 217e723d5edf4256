"""Assembly of VP9 and AV1 frames from RTP payloads, which aiortc lacks.

aiortc joins the payloads of a frame without their boundaries, which both formats need. So `delimit` puts the length before each
payload, and `assemble` splits the joined payloads again.
"""

from collections.abc import Iterator
from typing import Final

MAX_SPATIAL_LAYERS: Final = 8
"""Maximum number of frames in a VP9 superframe (VP9 bitstream specification, annex B)."""
SEQUENCE_HEADER: Final = 1
TEMPORAL_DELIMITER: Final = 2
"""Types of AV1's open bitstream units, or OBUs (AV1 specification § 6.2.2)."""
OBU_HAS_EXTENSION: Final = 0x04
OBU_HAS_SIZE: Final = 0x02


def delimit(payload: bytes) -> bytes:
    return len(payload).to_bytes(2) + payload


def assemble(codec: str, delimited: bytes) -> bytes:
    """Return the VP9 or AV1 frame that the joined results of `delimit` contain. Raise ValueError if it is incomplete."""
    try:
        return (_assemble_vp9 if codec == "VP9" else _assemble_av1)(_payloads(delimited))
    except IndexError:
        raise ValueError("a payload is truncated, or the first one is missing") from None


def is_vp9_key_frame(frame: bytes) -> bool:
    """Return whether a frame of profile 0 neither repeats nor refers to an earlier frame (VP9 bitstream specification § 6.2)."""
    return frame[0] & 0xFC == 0x80


def is_av1_key_frame(frame: bytes) -> bool:
    """Return whether an assembled frame begins with a sequence header, which encoders send with each key frame."""
    return frame[0] >> 3 == SEQUENCE_HEADER


def _payloads(delimited: bytes) -> Iterator[bytes]:
    end = 0
    while end < len(delimited):
        start = end + 2
        end = start + int.from_bytes(delimited[end:start])
        yield delimited[start:end]


def _assemble_vp9(payloads: Iterator[bytes]) -> bytes:
    """Join the payloads of a picture. Several spatial layers become a superframe, which ends with an index of their sizes."""
    layers: list[bytearray] = []
    for payload in payloads:
        if payload[0] & 0x08:  # B: start of a layer's frame
            layers.append(bytearray())
        layers[-1] += payload[_vp9_descriptor_size(payload) :]
    layers = [layer for layer in layers if layer]
    if not 0 < len(layers) <= MAX_SPATIAL_LAYERS:
        raise ValueError(f"a picture has {len(layers)} layers")
    if len(layers) == 1:
        return bytes(layers[0])
    marker = bytes([0b110_11_000 | len(layers) - 1])  # sizes of four bytes
    return b"".join([*layers, marker, *(len(layer).to_bytes(4, "little") for layer in layers), marker])


def _vp9_descriptor_size(payload: bytes) -> int:
    """Return the size of the payload descriptor, in bytes (RFC 9628 § 4.2)."""
    flags, size = payload[0], 1
    is_flexible = flags & 0x10
    if flags & 0x80:  # I: picture id
        size += 2 if payload[size] & 0x80 else 1
    if flags & 0x20:  # L: layer indices
        size += 1 if is_flexible else 2
    if is_flexible and flags & 0x40:  # P: references, of which the last has the bit N cleared
        while payload[size] & 1:
            size += 1
        size += 1
    if flags & 0x02:  # V: scalability structure
        structure = payload[size]
        size += 1
        if structure & 0x10:  # Y: resolution of each layer
            size += 4 * ((structure >> 5) + 1)
        if structure & 0x08:  # G: picture group
            pictures = payload[size]
            size += 1
            for _ in range(pictures):
                size += 1 + (payload[size] >> 2 & 3)
    return size


def _assemble_av1(payloads: Iterator[bytes]) -> bytes:
    """Join the OBUs of a temporal unit, each with the size field that files need (RTP payload format for AV1 § 4.4)."""
    units: list[bytearray] = []
    for payload in payloads:
        continues, count = bool(payload[0] & 0x80), payload[0] >> 4 & 3
        position, number = 1, 1
        while position < len(payload):
            size, position = (len(payload), position) if number == count else _read_leb128(payload, position)
            if number > 1 or not continues:
                units.append(bytearray())
            units[-1] += payload[position : position + size]
            position, number = position + size, number + 1
    frame = b"".join(_with_size(unit) for unit in units if unit and unit[0] >> 3 != TEMPORAL_DELIMITER)
    if not frame:
        raise ValueError("a temporal unit is empty")
    return frame


def _with_size(unit: bytearray) -> bytes:
    if unit[0] & OBU_HAS_SIZE:
        return bytes(unit)
    header_size = 2 if unit[0] & OBU_HAS_EXTENSION else 1
    if len(unit) < header_size:
        raise ValueError("an OBU header is truncated")
    header = bytearray([unit[0] | OBU_HAS_SIZE, *unit[1:header_size]])
    size = len(unit) - header_size
    while size > 0x7F:
        header.append(size & 0x7F | 0x80)
        size >>= 7
    return bytes([*header, size]) + unit[header_size:]


def _read_leb128(data: bytes, position: int) -> tuple[int, int]:
    """Return a number of variable length (AV1 specification § 4.10.5), and the position after the number."""
    value = 0
    for index in range(8):
        value |= (data[position + index] & 0x7F) << 7 * index
        if not data[position + index] & 0x80:
            return value, position + index + 1
    raise ValueError("a size has more than eight bytes")
