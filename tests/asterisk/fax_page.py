"""The page that the fax scenario sends, as a TIFF file."""

import struct

WIDTH = 1728
HEIGHT = 64
IMAGE_LENGTH_TAG = 257
LONG = 4
RATIONAL = 5
HEADER_BYTES = 8


def build_page() -> bytes:
    """A chequered strip, uncompressed and in fine resolution."""
    rows = [
        (b"\xff" * 4 + b"\0" * 4 if row // 16 % 2 else b"\0" * 4 + b"\xff" * 4) * (WIDTH // 64) for row in range(HEIGHT)
    ]
    pixels = b"".join(rows)
    resolutions = struct.pack("<4I", 204, 1, 196, 1)
    resolutions_offset = HEADER_BYTES + len(pixels)
    entries = [
        (256, LONG, WIDTH),
        (IMAGE_LENGTH_TAG, LONG, HEIGHT),
        (258, LONG, 1),  # Bits per sample
        (259, LONG, 1),  # No compression
        (262, LONG, 0),  # 0 is white
        (273, LONG, HEADER_BYTES),  # The offset of the only strip
        (278, LONG, HEIGHT),  # Its rows
        (279, LONG, len(pixels)),  # Its bytes
        (282, RATIONAL, resolutions_offset),
        (283, RATIONAL, resolutions_offset + 8),
        (296, LONG, 2),  # The resolutions are per inch
    ]
    header = struct.pack("<2sHI", b"II", 42, resolutions_offset + len(resolutions))
    directory = b"".join(struct.pack("<HHII", tag, kind, 1, value) for tag, kind, value in entries)
    return header + pixels + resolutions + struct.pack("<H", len(entries)) + directory + bytes(4)


def read_height(tiff: bytes) -> int:
    """The number of rows on the first page of a little-endian file."""
    (start,) = struct.unpack_from("<I", tiff, 4)
    (count,) = struct.unpack_from("<H", tiff, start)
    entries = struct.iter_unpack("<HHII", tiff[start + 2 : start + 2 + 12 * count])
    return next((value for tag, _, _, value in entries if tag == IMAGE_LENGTH_TAG), 0)
