"""Release of the free pools of CPython's allocator for small objects (Objects/obmalloc.c).

CPython divides arenas of 1 MiB into pools of 16 KiB, and unmaps an arena only when all its pools are free. After a peak, a few
counters and free lists keep nearly all arenas resident. The pages of a free pool cannot simply be discarded, because the list
of its free blocks runs through them. So this module

1. allocates all blocks of a pool. A full pool is in none of the allocator's lists, so no other code touches it;
2. discards the pool's pages. The pool is now *parked*, and statistics read its header as that of an empty pool;
3. when the process grows again, writes the header of a pool that has handed out only two blocks, and frees these.

A pool is left alone unless its header is exactly as expected.
"""

import ctypes
import mmap
import sys
import sysconfig
from array import array
from collections.abc import Iterator
from itertools import repeat
from operator import attrgetter
from pathlib import Path
from typing import Final, NamedTuple

NEWEST_PYTHON: Final = (3, 15)
"""Latest version of Python with which this module has been tested."""
ARENA_BYTES: Final = 1024 * 1024
POOL_BYTES: Final = 16 * 1024
BLOCK_BYTES: Final = 512
"""Size of the largest blocks, of which the fewest fill a pool."""
SIZE_CLASS: Final = 31
BLOCKS_PER_POOL: Final = 31
KEPT_BLOCKS: Final = 2
"""Number of blocks that the allocator expects in the list of a free pool."""
POOLS_PER_STEP: Final = 32
"""Number of pools that are filled without a pause, which takes about a millisecond."""
SPARE_POOLS: Final = 256
"""Number of free pools that stay with the allocator, so that a few new clients need no new arena."""
REGROWTH_BYTES: Final = 8 * 1024 * 1024
"""Growth of the process after which the parked pools are needed, in bytes."""
_STATE_FIELDS: Final = "used_blocks", "free_block", "size_class", "next_offset", "max_next_offset"
_state_of: Final = attrgetter(*_STATE_FIELDS)
_STATM: Final = Path("/proc/self/statm")


class _PoolHeader(ctypes.Structure):
    _fields_ = (
        ("used_blocks", ctypes.c_uint),
        ("free_block", ctypes.c_void_p),
        ("next_pool", ctypes.c_void_p),
        ("previous_pool", ctypes.c_void_p),
        ("arena", ctypes.c_uint),
        ("size_class", ctypes.c_uint),
        ("next_offset", ctypes.c_uint),
        ("max_next_offset", ctypes.c_uint),
    )


def can_park_pools() -> bool:
    """Return whether this is Linux with a known 64-bit CPython, whose allocator is neither replaced nor wrapped."""
    is_known = sys.version_info[:2] <= NEWEST_PYTHON and sys.maxsize > 2**32 and not sys.abiflags
    allocator_name = getattr(ctypes.PyDLL(None), "_PyMem_GetCurrentAllocatorName", None)
    has_huge_pages = sysconfig.get_config_var("PYMALLOC_USE_HUGEPAGES")  # no part of such a page can be discarded
    if not is_known or has_huge_pages or allocator_name is None:
        return False
    allocator_name.restype = ctypes.c_char_p
    return allocator_name() == b"pymalloc" and mmap.PAGESIZE <= POOL_BYTES and _STATM.exists()


class ParkedPools:
    """Pools that are taken from the allocator and use no memory. Any other code may run between the steps of a method."""

    def __init__(self) -> None:
        self._allocate = ctypes.PYFUNCTYPE(ctypes.c_size_t, ctypes.c_size_t)(("PyObject_Malloc", ctypes.pythonapi))
        self._free = ctypes.PYFUNCTYPE(None, ctypes.c_size_t)(("PyObject_Free", ctypes.pythonapi))
        self._madvise = ctypes.PyDLL(None).madvise
        self._madvise.argtypes = ctypes.c_size_t, ctypes.c_size_t, ctypes.c_int
        self._pools, self._arenas = array("Q"), array("I")
        """Address and arena number of each parked pool."""
        self._resident_when_parked = 0

    @property
    def is_needed(self) -> bool:
        """Whether the process is growing again, and should use the parked pools instead of new arenas."""
        return bool(self._pools) and _memory().resident - self._resident_when_parked > REGROWTH_BYTES

    def park(self) -> Iterator[None]:
        """Park the free pools in steps, except for SPARE_POOLS."""
        yield from self.unpark()  # lets the allocator unmap the arenas whose last objects have gone
        others, has_free_pools = array("Q"), can_park_pools()
        try:
            while has_free_pools:
                mapped = _memory().mapped
                has_memory = all(self._park_next(others) for _ in range(POOLS_PER_STEP))
                memory = _memory()
                has_free_pools = has_memory and memory.mapped - mapped < ARENA_BYTES  # no new arena was needed
                self._resident_when_parked = memory.resident
                yield
            while others:
                self._free(others.pop())
                if not len(others) % (POOLS_PER_STEP * BLOCKS_PER_POOL):
                    yield
        finally:
            for block in others:
                self._free(block)
        yield from self.unpark(SPARE_POOLS)

    def _park_next(self, others: array[int]) -> bool:
        """Fill the allocator's next pool, and park it or add the blocks to `others`. Return False if there is no memory."""
        blocks = array("Q", [self._allocate(BLOCK_BYTES)])
        if not blocks[0]:
            return False
        pool = blocks[0] & -POOL_BYTES
        header = _PoolHeader.from_address(pool)
        blocks.extend(map(self._allocate, repeat(BLOCK_BYTES, BLOCKS_PER_POOL - header.used_blocks)))
        is_ours = len(blocks) == BLOCKS_PER_POOL and pool < min(blocks) and max(blocks) < pool + POOL_BYTES
        if is_ours and _state_of(header) == _full_state(BLOCKS_PER_POOL):
            self._arenas.append(header.arena)
            self._pools.append(pool)
            self._madvise(pool, POOL_BYTES, mmap.MADV_DONTNEED)
        else:
            others.extend(blocks)
        return True

    def unpark(self, limit: int = sys.maxsize) -> Iterator[None]:
        """Give pools back to the allocator in steps. Only their first pages become resident."""
        for number in range(min(limit, len(self._pools))):
            header = _PoolHeader.from_address(pool := self._pools.pop())
            header.arena = self._arenas.pop()
            for name, value in zip(_STATE_FIELDS, _full_state(KEPT_BLOCKS), strict=True):
                setattr(header, name, value)
            for block_number in range(KEPT_BLOCKS):
                self._free(pool + _offset_of(block_number))
            if not number % (8 * POOLS_PER_STEP):
                yield


def _full_state(blocks: int) -> tuple[int | None, ...]:
    """Return the _STATE_FIELDS of a pool that has handed out its first blocks, and has no free one in its list."""
    return blocks, None, SIZE_CLASS, _offset_of(blocks), POOL_BYTES - BLOCK_BYTES


def _offset_of(block_number: int) -> int:
    return ctypes.sizeof(_PoolHeader) + block_number * BLOCK_BYTES


class _Memory(NamedTuple):
    """Size of the process, in bytes."""

    mapped: int
    resident: int


def _memory() -> _Memory:
    return _Memory(*(int(pages) * mmap.PAGESIZE for pages in _STATM.read_bytes().split()[:2]))
