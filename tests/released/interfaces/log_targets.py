"""Reads the targets of all log statements from a binary, including those that only a failure would reach.

`tracing` stores a static record for each statement. Its name is "event FILE:LINE", and the next field is its target.
In a position-independent ELF file, each string pointer has a relocation and is followed by the string's length.
"""

import mmap
import re
import struct

SHT_RELA, PT_LOAD = 4, 1
STRING_SIZE = 16
# Cargo passes relative paths for workspace crates, and absolute ones for dependencies.
EVENT_NAME = re.compile(rb"event [^/\s]\S*\.rs:\d+")


def read(path: str) -> set[str]:
    with open(path, "rb") as file, mmap.mmap(file.fileno(), 0, access=mmap.ACCESS_READ) as image:
        elf = Elf(image)
        names = {elf.address(match.start()) for match in re.finditer(b"event ", image)}
        records = [at for at, target in elf.pointers.items() if target in names and EVENT_NAME.fullmatch(elf.string(at))]
        assert records, "found no log statements: the binary must be position-independent, without packed relocations"
        return {elf.string(at + STRING_SIZE).decode() for at in records}


class Elf:
    def __init__(self, image: mmap.mmap) -> None:
        assert image[:6] == b"\x7fELF\x02\x01", "not a 64-bit little-endian ELF file"
        self.image = image
        segments, sections, segment_size, segment_count, section_size, section_count = struct.unpack_from("<QQ6x4H", image, 32)
        headers = (struct.unpack_from("<I4xQQ8xQ", image, segments + index * segment_size) for index in range(segment_count))
        self.segments: list[tuple[int, ...]] = [header[1:] for header in headers if header[0] == PT_LOAD]
        self.pointers: dict[int, int] = {}
        for index in range(section_count):
            kind, offset, size = struct.unpack_from("<4xI16xQQ", image, sections + index * section_size)
            if kind == SHT_RELA:
                self.pointers.update(struct.iter_unpack("<Q8xQ", image[offset : offset + size]))

    def address(self, at: int) -> int | None:
        return next((at - offset + address for offset, address, size in self.segments if 0 <= at - offset < size), None)

    def string(self, at: int) -> bytes:
        """The text of the `&str` at an address."""
        (length,) = struct.unpack_from("<Q", self.image, self._offset(at + 8))
        start = self._offset(self.pointers[at])
        return self.image[start : start + length]

    def _offset(self, at: int) -> int:
        return next(at - address + offset for offset, address, size in self.segments if 0 <= at - address < size)
