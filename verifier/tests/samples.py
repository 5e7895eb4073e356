"""Encoded values in which each variant of each shape occurs."""

from collections.abc import Iterator

from conclave_verify.account import Kinds
from conclave_verify.encoding import number, sized
from conclave_verify.shapes import HEXADECIMAL, NUMBERS, Map, Maybe, Nested, OneOf, Shape
from conclave_verify.store_shapes import REFUSAL

_SCALARS = {
    "bool": [b"\1", b"\0"],
    "text": [sized("a#\u00e9")],
    "bytes": [sized(b"k"), sized(b"\xff")],
    **{kind: [bytes(range(size))] for kind, size in HEXADECIMAL.items()},
    **{kind: [number(3, size), b"\xfe" * size] for kind, size in NUMBERS.items()},
}


def other_results() -> list[bytes]:
    """Return the results that have no answer."""
    results = [number(1, 4) + number(5), number(2, 4) + number(5) + number(6, 4)]
    return results + [number(3, 4) + it for it in _samples(REFUSAL, set())]


def tagged(kinds: Kinds) -> Iterator[bytes]:
    """Yield operations or answers of these kinds, and two malformed ones of each."""
    for tag, (_, shape) in kinds.items():
        start = b"" if tag is None else b"\xff" * 8 + bytes([tag])
        samples = [start + it for it in _samples(shape, set())]
        yield from [*samples, samples[0] + b"\0", samples[0][:-1]]


def _samples(shape: Shape, seen: set[OneOf]) -> list[bytes]:
    """Encode enough values that each variant occurs once."""
    match shape:
        case str():
            return _SCALARS[shape]
        case dict() | tuple():
            inner = shape.values() if isinstance(shape, dict) else shape
            parts = [_samples(it, seen) for it in inner]
            longest = max(map(len, parts))
            # Neighbouring fields get different values, so that swapping them shows.
            return [
                b"".join(it[(at + place) % len(it)] for place, it in enumerate(parts))
                for at in range(longest)
            ]
        case list():
            return [number(1) + it for it in _samples(shape[0], seen)]
        case Maybe(inner_shape):
            return [*(b"\1" + it for it in _samples(inner_shape, seen)), b"\0"]
        case Map(key, value):
            return _samples([(key, value)], seen)
        case Nested(later):
            return _samples(later(), seen)
        case OneOf():
            variants = list(enumerate(shape.variants.values()))[: 1 if shape in seen else None]
            seen.add(shape)
            return [
                number(index, 4) + it
                for index, content in variants
                for it in ([b""] if content is None else _samples(content, seen))
            ]
