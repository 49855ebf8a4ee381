"""XXH64, from which a key's slot in a hash keyspace follows. The standard library lacks it."""

from __future__ import annotations

import struct

_MASK = 2**64 - 1
_P1, _P2, _P3 = 0x9E3779B185EBCA87, 0xC2B2AE3D27D4EB4F, 0x165667B19E3779F9
_P4, _P5 = 0x85EBCA77C2B2AE63, 0x27D4EB2F165667C5


def _rotate(value: int, bits: int) -> int:
    value &= _MASK
    return (value << bits | value >> 64 - bits) & _MASK


def _round(accumulator: int, word: int) -> int:
    return _rotate(accumulator + word * _P2, 31) * _P1 & _MASK


def xxh64(data: bytes) -> int:
    striped = len(data) // 32 * 32
    total = _P5
    if striped:
        lanes = [_P1 + _P2, _P2, 0, -_P1]
        for words in struct.iter_unpack("<4Q", data[:striped]):
            lanes = list(map(_round, lanes, words))
        total = sum(map(_rotate, lanes, (1, 7, 12, 18)))
        for lane in lanes:
            total = (total ^ _round(0, lane)) * _P1 + _P4
    total += len(data)
    whole = len(data) // 8 * 8
    for (word,) in struct.iter_unpack("<Q", data[striped:whole]):
        total = _rotate(total ^ _round(0, word), 27) * _P1 + _P4
    rest = data[whole:]
    if len(rest) >= 4:
        total = _rotate(total ^ int.from_bytes(rest[:4], "little") * _P1, 23) * _P2 + _P3
        rest = rest[4:]
    for byte in rest:
        total = _rotate(total ^ byte * _P5, 11) * _P1
    for shift, prime in (33, _P2), (29, _P3), (32, 1):
        total &= _MASK
        total = (total ^ total >> shift) * prime
    return total
