"""Encode updates and the states of users as bytes, and decode them.

An update is the delta ``trained - base`` of the trainable parameters: ``n`` float32 values in the order in which the
model's manifest lists the parameters. All numbers are little-endian. There is no header, because the round defines
``n`` and the encoding. The same delta always gives the same bytes.

``float32``
    ``n`` float32. Exact. Size ``4 * n``.
``float16``
    ``n`` IEEE 754 half-precision floats, each rounded to nearest, ties to even. Values of magnitude 65520 or more
    would become infinite and cannot be encoded. Size ``2 * n``.
``int8``
    Blocks of ``BLOCK`` = 1024 values (the last may be shorter). First one float32 scale per block, then one int8 per
    value. ``scale = float32(max(|value|) / 127)``; ``q = value / scale`` in float64, rounded to nearest with ties to
    even and clamped to ±127, or 0 when the scale is 0; a value decodes to ``float32(q * scale)``.
    Size ``4 * ceil(n / 1024) + n``.
``topk:F``
    The ``k = max(1, ceil(F * n - 1e-9))`` values of largest magnitude, for a fraction 0 < F <= 1. Of values with the
    same magnitude, those with the lowest indices are kept. The bytes are ``k`` uint32 indices in strictly ascending
    order, then their ``k`` float32 values. All other values decode to 0. Size ``8 * k``.
``topk:F/W``
    The same bytes, but it keeps whole rows of ``W`` consecutive values, for 1 <= W <= 99999. Each value counts with the
    largest magnitude in its row. The last row may be shorter.
``masked``
    The encoding with secure aggregation, which ``fedbus.agents.core.privacy.masks`` writes. The server cannot decode a
    single update. Size ``8 * (n + 3)``.
``sums``
    For statistics over examples that are sent without masks, such as the gradient of a regression: ``n`` int64, each a
    sum times 2**32. ``round.planned`` has ``n``. Size ``8 * n``.

Updates are decoded and validated part by part, so that large ones need little memory.

A client uploads any user state after the update, as ``n`` float32.

Clients send deltas instead of parameters because deltas are small. They lose less in compression, their norm can be
limited, and they leave more room in the fixed-point sum.
"""

from __future__ import annotations

import math
import re
from abc import abstractmethod
from collections.abc import Sequence
from dataclasses import dataclass
from functools import lru_cache
from typing import overload

import numpy as np
from numpy.typing import NDArray

from fedbus.agents.core.learning.limits import NonFiniteUpdateError, check_magnitude, clip_factor, not_finite
from fedbus.agents.core.schemas.fits import SUMS
from fedbus.agents.core.schemas.protection import MASKED
from fedbus.bus.errors import FedbusError

BLOCK = 1024
"""Values that share a scale in ``int8``."""
HALF_MAX = 65504.0
"""The largest finite float16."""
_FRACTION = re.compile(r"topk:((?:0|1)(?:\.[0-9]{1,9})?)(?:/([1-9][0-9]{0,4}))?")

Buffer = bytes | bytearray | memoryview | NDArray[np.uint8]
UpdatePart = tuple[slice | NDArray[np.uint32], NDArray[np.float32]]
"""A part of an update: its coordinates, as a slice or as distinct indices, and its values."""
_PART = 256 * BLOCK
"""Values per part, 1 MB as float32. The norm is summed by parts, so changing this changes its last bits."""
_MAX_KEPT = 16 << 20
"""Most values that are kept in memory after decoding, 64 MB as float32."""
_ROW = 8192
"""Values whose squares are summed at a time. BLAS splits longer rows among threads, and the order would vary."""
REPORT_LENGTH = 3
"""Numbers that follow the values in ``masked``. They report the user's accuracy and loss, and whether it clipped."""
STATE_ENCODING = "float32"
"""States are never compressed: rounding errors would add up over the rounds."""


class UpdateShapeError(FedbusError):
    """An update does not fit the model: the number or type of its values is wrong, or its indices are."""

    code = "shape"


class UpdateSizeError(FedbusError):
    """An update has the wrong number of bytes for its encoding."""

    code = "size"


class UnknownEncodingError(FedbusError):
    """Use `float32`, `float16`, `int8` or `topk:F` with 0 < F <= 1."""

    code = "encoding"


@dataclass(frozen=True)
class Encoding:
    """A parsed encoding: its kind, the fraction of values that ``topk`` keeps, and the values in one of its rows."""

    kind: str
    fraction: float = 1.0
    row: int = 1

    def kept(self, n: int) -> int:
        """Return how many of ``n`` values ``topk`` keeps."""
        # Without the 1e-9, a product that is a rounding error above a whole number would keep one value too many.
        return min(n, max(1, math.ceil(self.fraction * n - 1e-9)))


@lru_cache(maxsize=16)
def parse_encoding(encoding: str) -> Encoding:
    """Parse an encoding such as ``int8`` or ``topk:0.1``.

    Raises:
        UnknownEncodingError: no encoding has this name.
    """
    if encoding in ("float32", "float16", "int8"):
        return Encoding(encoding)
    match = _FRACTION.fullmatch(encoding)
    if match and 0 < (fraction := float(match[1])) <= 1:
        return Encoding("topk", fraction, int(match[2] or 1))
    raise UnknownEncodingError(
        f"unknown encoding {encoding!r} of updates", hint="use float32, float16, int8 or topk:F with 0 < F <= 1"
    )


def encoded_size(encoding: str, n: int) -> int:
    """Return the exact size in bytes of an update of ``n`` parameters.

    Raises:
        UnknownEncodingError: no encoding has this name.
    """
    if encoding == MASKED:
        return 8 * (n + REPORT_LENGTH)
    if encoding == SUMS:
        return 8 * n
    parsed = parse_encoding(encoding)
    match parsed.kind:
        case "float32":
            return 4 * n
        case "float16":
            return 2 * n
        case "int8":
            return 4 * _ceil_div(n, BLOCK) + n
        case _:
            return 8 * parsed.kept(n)


def _ceil_div(count: int, size: int) -> int:
    """Return how many pieces of this size hold ``count`` values."""
    return -(-count // size)


def encode_update(delta: NDArray[np.float32], encoding: str) -> bytes:
    """Encode ``delta``, float32 [n].

    Raises:
        UnknownEncodingError: no encoding has this name.
        UpdateShapeError: ``delta`` is not a float32 vector.
        NonFiniteUpdateError: a value is NaN, infinite, or too large for float16.
    """
    parsed = parse_encoding(encoding)
    if delta.ndim != 1 or delta.dtype != np.float32:
        raise UpdateShapeError(f"an update is a float32 vector, not {delta.dtype} {delta.shape}")
    if not np.isfinite(delta).all():
        raise NonFiniteUpdateError("training diverged, the update has a NaN or an infinity: lower the learning rate")
    match parsed.kind:
        case "float32":
            return delta.astype("<f4", copy=False).tobytes()
        case "float16":
            return _encode_half(delta)
        case "int8":
            return _encode_int8(delta)
        case _:
            return _encode_topk(delta, parsed.kept(len(delta)), parsed.row)


def _encode_half(delta: NDArray[np.float32]) -> bytes:
    with np.errstate(over="ignore"):
        halves = delta.astype("<f2")
    if not np.isfinite(halves).all():
        raise NonFiniteUpdateError(f"a value is past ±{HALF_MAX:.0f} and does not fit float16", hint="use float32")
    return halves.tobytes()


def _encode_int8(delta: NDArray[np.float32]) -> bytes:
    blocks = _ceil_div(len(delta), BLOCK)
    padded = np.zeros(blocks * BLOCK, np.float64)
    padded[: len(delta)] = delta
    rows = padded.reshape(blocks, BLOCK)
    scales = (np.abs(rows).max(axis=1, initial=0.0) / 127.0).astype("<f4")
    # A block of zeros has the scale 0. Dividing by infinity gives it zeros instead of NaN.
    divisors = np.where(scales > 0, scales, np.inf).astype(np.float64)
    quantised = np.clip(np.rint(rows / divisors[:, None]), -127, 127).astype(np.int8)
    return bytes(scales.tobytes() + quantised.reshape(-1)[: len(delta)].tobytes())


def _encode_topk(delta: NDArray[np.float32], kept: int, row: int) -> bytes:
    if kept == 0:
        return b""
    indices = _largest(np.abs(delta), kept) if row == 1 else _of_largest_rows(delta, kept, row)
    return bytes(indices.astype("<u4").tobytes() + delta[indices].astype("<f4").tobytes())


def _largest(magnitudes: NDArray[np.float32], count: int) -> NDArray[np.intp]:
    """Return the ascending indices of the ``count`` largest magnitudes. Of equal ones, the first are taken."""
    threshold = np.partition(magnitudes, -count)[-count]
    is_kept = magnitudes > threshold
    ties = np.flatnonzero(magnitudes == threshold)
    is_kept[ties[: count - np.count_nonzero(is_kept)]] = True
    return np.flatnonzero(is_kept)


def _of_largest_rows(delta: NDArray[np.float32], count: int, row: int) -> NDArray[np.intp]:
    """Return the ascending indices of ``count`` values, each ranked by the largest magnitude in its row."""
    magnitudes = np.maximum.reduceat(np.abs(delta), np.arange(0, len(delta), row))
    # Only the best rows can contribute. One more is needed if the last row, which may be short, is among them.
    rows = _largest(magnitudes, min(len(magnitudes), _ceil_div(count, row) + 1))
    candidates = (rows[:, None] * row + np.arange(row)).ravel()
    candidates = candidates[candidates < len(delta)]
    return candidates[_largest(magnitudes[candidates // row], count)]


def clipped_parts(
    data: Buffer,
    encoding: str,
    size: int,
    clip_norm: float | None = None,
    *,
    norm: float | None = None,
    largest: float | None = None,
    check: bool = True,
    scale: np.float32 | None = None,
) -> Sequence[UpdatePart]:
    """Return the delta that ``data`` encodes as a sequence of parts, each decoded when it is read.

    Coordinates ascend over all parts. Several threads may read different parts at the same time.

    With ``clip_norm``, the delta is scaled down to that norm if it is larger. If ``norm`` is not given, this function
    decodes all parts to compute it. Decoded ``float16`` and ``int8`` deltas of up to 16 M parameters are then kept in
    memory, so that reading the parts does not decode them again.

    Args:
        data: the encoded delta. It must not change while parts are read.
        norm: the delta's L2 norm, if known.
        largest: the largest allowed magnitude of a value before clipping. Without it, any finite value is allowed.
        check: False skips the separate check for NaN and infinities, for readers that do it themselves, such as
            ``FixedPointSum``.
        scale: multiplies all values after clipping.

    Raises:
        UnknownEncodingError: no encoding has this name.
        UpdateSizeError: ``data`` has the wrong length for ``size`` parameters in this encoding.
        UpdateShapeError: the indices of ``topk`` do not ascend or are out of range.
        NonFiniteUpdateError, UpdateMagnitudeError: a value is invalid. This function raises it only if it computes the
            norm. Otherwise, reading the part raises it.
    """
    parts = _Parts(data, encoding, size, check=check, largest=largest)
    if clip_norm is not None:
        if norm is None:
            parts.keep_decoded()
            norm = parts.norm()
        parts.factor = clip_factor(norm, clip_norm)
    if scale is not None:
        parts.factor = scale if parts.factor is None else parts.factor * scale
    return parts


def update_norm(data: Buffer, encoding: str, size: int, *, largest: float | None = None) -> float:
    """Return the L2 norm of the delta that ``data`` encodes.

    Its last digits depend on the CPU model. Agents that need the same value must therefore share one result.

    Raises:
        FedbusError: the update is invalid: see ``clipped_parts``.
    """
    return _Parts(data, encoding, size, check=True, largest=largest).norm()


class LazyParts(Sequence[UpdatePart]):
    """The parts of an update, each computed when it is read."""

    @overload
    def __getitem__(self, index: int) -> UpdatePart: ...
    @overload
    def __getitem__(self, index: slice) -> list[UpdatePart]: ...
    def __getitem__(self, index: int | slice) -> UpdatePart | list[UpdatePart]:
        selected = range(len(self))[index]
        return self._part(selected) if isinstance(selected, int) else [self._part(at) for at in selected]

    @abstractmethod
    def _part(self, index: int) -> UpdatePart: ...


class _Parts(LazyParts):
    """An encoded update, decoded in parts of at most 1 MB."""

    def __init__(self, data: Buffer, encoding: str, size: int, *, check: bool, largest: float | None) -> None:
        parsed = parse_encoding(encoding)
        expected = encoded_size(encoding, size)
        self._raw = np.frombuffer(data, np.uint8)
        if len(self._raw) != expected:
            raise UpdateSizeError(
                f"{encoding} of {size} parameters takes {expected} bytes, the update has {len(self._raw)}"
            )
        self._kind = parsed.kind
        self._count = parsed.kept(size) if parsed.kind == "topk" else size
        self._scale_bytes = 4 * _ceil_div(size, BLOCK)
        self._check = check
        self._largest = largest
        self.factor: np.float32 | None = None
        """Multiplies all values when they are read."""
        if self._kind == "topk":
            _check_indices(self._raw[: 4 * self._count].view("<u4"), size)

    def __len__(self) -> int:
        return _ceil_div(self._count, _PART)

    def norm(self) -> float:
        """Return the L2 norm of all parts. This checks all values, so later reads of the parts skip their checks."""
        total = 0.0
        for _, values in map(self._decoded, range(len(self))):
            # The square of a finite float32 is finite in float64, so only NaN or infinities make the sum non-finite.
            square = _sum_of_squares(values)
            if not math.isfinite(square):
                raise not_finite()
            # No value can exceed the norm, so a small norm saves the search for the largest value.
            if self._largest is not None and square > self._largest * self._largest:
                check_magnitude(values, self._largest)
            total += square
        self._check = False
        self._largest = None
        return math.sqrt(total)

    def keep_decoded(self) -> None:
        """Decode all parts now, unless that takes too much memory or saves no time."""
        if self._kind in ("float16", "int8") and self._count <= _MAX_KEPT:
            whole = np.empty(self._count, np.float32)
            for where, values in map(self._decoded, range(len(self))):
                whole[where] = values
            self._kind = "float32"
            self._raw = whole.view(np.uint8)

    def _part(self, index: int) -> UpdatePart:
        where, values = self._decoded(index)
        if self._largest is not None:
            check_magnitude(values, self._largest)
        elif self._check and not np.isfinite(values).all():
            raise not_finite()
        return where, values if self.factor is None else values * self.factor

    def _decoded(self, index: int) -> UpdatePart:
        """Return a part as the client encoded it, without applying ``factor`` or the limit of magnitudes."""
        start = index * _PART
        stop = min(self._count, (index + 1) * _PART)
        raw = self._raw
        match self._kind:
            case "float32":
                return slice(start, stop), raw[4 * start : 4 * stop].view("<f4")
            case "float16":
                return slice(start, stop), _decode_half(raw[2 * start : 2 * stop].view("<i2"))
            case "int8":
                scales = raw[4 * (start // BLOCK) : 4 * _ceil_div(stop, BLOCK)].view("<f4")
                quantised = raw[self._scale_bytes + start : self._scale_bytes + stop].view(np.int8)
                return slice(start, stop), _decode_int8(quantised, scales)
            case _:
                # In ``topk``, the values follow all the indices.
                values = raw[4 * self._count :]
                return raw[4 * start : 4 * stop].view("<u4"), values[4 * start : 4 * stop].view("<f4")


def measured_part(parts: Sequence[UpdatePart], index: int) -> tuple[UpdatePart, float]:
    """Return a part and its largest absolute value.

    Raises:
        FedbusError: the part cannot be read, or has a NaN or an infinity.
    """
    if isinstance(parts, _Parts) and parts.factor is None and parts._largest is not None:
        # Reading the part as usual would search for its largest value a second time, to check it against the limit.
        part = parts._decoded(index)
        return part, check_magnitude(part[1], parts._largest)
    part = parts[index]
    return part, check_magnitude(part[1], math.inf)


@np.errstate(all="ignore")
def _sum_of_squares(values: NDArray[np.float32]) -> float:
    """Return the sum in float64, computed by one thread, so that the number of threads does not change its order."""
    wide = values.astype(np.float64)
    whole = len(values) // _ROW * _ROW
    rest = wide[whole:]
    total = np.vecdot(rest, rest)
    if whole:
        rows = wide[:whole].reshape(-1, _ROW)
        total = np.add.reduce(np.vecdot(rows, rows)) + total
    return float(total)


def _decode_half(halves: NDArray[np.int16]) -> NDArray[np.float32]:
    """Convert half-precision floats to float32, faster than numpy does.

    Shifting the bits by 13 moves exponent and fraction to their positions in float32. The mask removes the copies of
    the sign bit. The exponent is then too small by 112, the difference of the two biases. Multiplying by 2**112
    corrects it and also normalises subnormal numbers.
    """
    bits = halves.astype(np.int32)
    bits <<= 13
    bits &= ~0x7000_1FFF
    values = bits.view(np.float32)
    values *= np.float32(2.0**112)
    # float16 encodes infinities and NaN with the largest exponent, which becomes a magnitude above HALF_MAX here.
    if values.max() > HALF_MAX or values.min() < -HALF_MAX:
        raise not_finite()
    return values


def _decode_int8(quantised: NDArray[np.int8], scales: NDArray[np.float32]) -> NDArray[np.float32]:
    with np.errstate(over="ignore", invalid="ignore"):
        return quantised.astype(np.float32) * np.repeat(scales, BLOCK)[: len(quantised)]


def _check_indices(indices: NDArray[np.uint32], size: int) -> None:
    """Raise UpdateShapeError unless the indices of ``topk`` ascend strictly and are below ``size``."""
    # The slices overlap by one index, so that the order is also checked across their borders.
    ascending = all(
        (part[1:] > part[:-1]).all()
        for part in (indices[start : start + _PART + 1] for start in range(0, len(indices), _PART))
    )
    if not ascending or (len(indices) and indices[-1] >= size):
        raise UpdateShapeError(f"the indices of an update must ascend strictly and be at most {size - 1}")


def encode_state(state: NDArray[np.float32]) -> bytes:
    """Return the bytes of a state, float32 [n].

    Raises:
        FedbusError: see ``encode_update``.
    """
    return encode_update(state, STATE_ENCODING)


def decode_state(data: Buffer, parameters: int) -> NDArray[np.float32]:
    """Return the vector in a user's state.

    Raises:
        UpdateShapeError: the number of values does not fit the model.
    """
    if len(data) != 4 * parameters:
        raise UpdateShapeError(f"a vector of {len(data)} bytes does not have {parameters} float32 values")
    return np.frombuffer(data, "<f4").astype(np.float32, copy=False)


def decode_control(data: Buffer, parameters: int) -> NDArray[np.float32]:
    """Return the control variate at the beginning of a server's state, which may have further vectors.

    Raises:
        UpdateShapeError: there are too few values for the model.
    """
    return decode_state(data[: 4 * parameters], parameters)
