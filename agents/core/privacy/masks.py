"""Convert an update to integers, and hide them with masks that cancel only in the sum of a round.

An upload in the encoding ``masked`` is ``n + 3`` little-endian 64-bit integers: the ``n`` values of the clipped update
as ``round(value * 2**32)``, and three numbers of a ``UserReport``. Masks are added to them modulo 2**64. The integers
are those of ``FixedPointSum`` for the weight 1, so a sum without noise has the bits of a plain run.

Clients send ``blank_metrics`` openly, because real metrics would bypass the masks.

Helpers hold the masks so that a client uploads only once. If clients agreed on masks among themselves, as in SecAgg+
(Bell et al. 2020), they would need four exchanges, and tabs close at any time. Prio3 needs one upload and proves its
norm, but takes 30 times the bytes.
"""

from __future__ import annotations

import math
from collections.abc import Callable, Iterable
from typing import NamedTuple

import numpy as np
from cryptography.hazmat.primitives.ciphers import Cipher, algorithms, modes
from numpy.typing import NDArray

from fedbus.agents.core.learning.encodings import REPORT_LENGTH, update_norm
from fedbus.agents.core.learning.limits import FRACTION_BITS, NonFiniteUpdateError, clip_factor

SEED_BYTES = 32
MAX_PARAMETERS = 32_000_000
"""Most trainable parameters of a protected run. An upload then has 256 MB."""
SENSITIVITY = 1.024
"""Largest L2 norm of the integers of an upload, as a multiple of ``clip_norm * 2**32``.

Each of the report's three numbers is at most 1/8 of that unit, which raises the norm to ``sqrt(1 + 3/64)`` = 1.02317.
The rest covers the rounding of ``MAX_PARAMETERS`` values at the smallest allowed ``clip_norm``.
"""
LARGEST_REPORTED_LOSS = 10.0
"""A client reports its loss as a fraction of this one."""
_REPORT_BITS = FRACTION_BITS - 2
"""The report is centred on 0 and scaled by a quarter of the clip norm, so that it adds little to ``SENSITIVITY``."""
_BLOCK = 1 << 16
"""Values of a mask that are made at a time, so that they stay in the CPU's cache."""
_ZEROS = memoryview(bytes(8 * _BLOCK))

Integers = NDArray[np.uint64]
"""Integers modulo 2**64."""
RandomBytes = Callable[[int], bytes]
"""Returns this many random bytes, as ``os.urandom`` does."""


class UserReport(NamedTuple):
    """Three numbers from 0 to 1 that a client sends under its masks, in place of metrics.

    Attributes:
        unclipped: 1 if the update's norm was within the limit, else 0.
        accuracy: the fraction of right predictions.
        loss: the loss of the last step, as a fraction of ``LARGEST_REPORTED_LOSS``.
    """

    unclipped: float
    accuracy: float
    loss: float


def to_integers(delta: NDArray[np.float32], clip_norm: float, accuracy: float, loss: float) -> Integers:
    """Clip an update, float32 [n], and return it with its report as integers [n + 3].

    An update with a NaN or an infinity becomes zeros, which are reported as clipped and with the largest loss. Failing
    the task instead would leak: an operator could craft a model that diverges only on certain examples, and learn from
    the failure that the user has them.

    Args:
        accuracy, loss: see ``UserReport``. Values outside 0 to 1 become the nearest limit.
    """
    delta = np.ascontiguousarray(delta, "<f4")
    try:
        factor = clip_factor(update_norm(delta.view(np.uint8), "float32", len(delta)), clip_norm)
    except NonFiniteUpdateError:
        delta = np.zeros_like(delta)
        factor = np.float32(0)
        loss = 1.0
    is_unclipped = factor is None
    report = np.clip(UserReport(is_unclipped, accuracy, loss), 0.0, 1.0)
    values = np.empty(len(delta) + REPORT_LENGTH, np.float64)
    values[:-REPORT_LENGTH] = delta if factor is None else delta * factor
    values[:-REPORT_LENGTH] *= 2.0**FRACTION_BITS
    values[-REPORT_LENGTH:] = (report - 0.5) * clip_norm * 2.0**_REPORT_BITS
    return np.rint(values, out=values).astype(np.int64).view(np.uint64)


def key_stream(seed: bytes) -> RandomBytes:
    """Return the key stream of AES-256-CTR with the key ``seed`` and a counter that starts at 0."""
    stream = Cipher(algorithms.AES(seed), modes.CTR(bytes(16))).encryptor()
    return lambda count: stream.update(_ZEROS[:count] if count <= len(_ZEROS) else bytes(count))


def add_masks(values: Integers, seeds: Iterable[bytes]) -> None:
    """Add the mask of each seed to ``values``. A mask is the seed's key stream, read as little-endian integers."""
    for seed in seeds:
        stream = key_stream(seed)
        for start in range(0, len(values), _BLOCK):
            block = values[start : start + _BLOCK]
            block += np.frombuffer(stream(8 * len(block)), "<u8")


def deviation(noise: float, clip_norm: float) -> int:
    """Return the standard deviation of one helper's noise, in the units of the integers."""
    return math.ceil(noise * SENSITIVITY * clip_norm * 2.0**FRACTION_BITS)


def largest_sum(users: int, helpers: int, noise: float, clip_norm: float, values: int = 0) -> float:
    """Return a limit that a sum of honest uploads with its noise exceeds with a probability below 1e-15.

    Args:
        values: 0 for a limit of each value. For a limit of the L2 norm, the number of values.
    """
    # The norm of Gaussian noise is about sqrt(values) standard deviations. Ten more give the stated probability.
    spread = math.sqrt(helpers) * deviation(noise, clip_norm) * (math.sqrt(values) + 10)
    return users * SENSITIVITY * clip_norm * 2.0**FRACTION_BITS + spread


def report_deviation(users: int, helpers: int, noise: float) -> float:
    """Return the standard deviation of the noise in the result of ``mean_report``."""
    return 2.0 ** (FRACTION_BITS - _REPORT_BITS) * SENSITIVITY * math.sqrt(helpers) * noise / users


def mean_report(total: NDArray[np.int64], users: int, clip_norm: float) -> UserReport:
    """Return the mean of the users' reports from the unmasked sum of their uploads, limited to 0 to 1."""
    means = total[-REPORT_LENGTH:] / (users * clip_norm * 2.0**_REPORT_BITS) + 0.5
    return UserReport(*np.clip(means, 0.0, 1.0).tolist())
