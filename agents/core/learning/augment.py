"""Image augmentation in integer arithmetic, so that Python and the browser compute the same pixels, bit for bit.

Floats would not do, because sines, powers and even rounding differ between engines. A random number depends only on its
position, so a task can be split, resumed and repeated.

The rules for copy ``c`` (1, 2, …; copy 0 is the original) of image ``i`` in the user's dataset, with a task's seed. The
image has width W and height H. The ``AugmentationSpec`` has the limits of the changes. It also has tables of
fixed-point numbers with 16 fractional bits.

1. Draws come from a counter-based generator in 32-bit unsigned arithmetic:
   ``draw(slot) = mix(mix(seed) + (1 + slot + 8 * (c + 64 * i)) * 0x9E3779B9)``, where ``mix`` is the ``lowbias32``
   finaliser of Chris Wellons' hash prospector. ``below(slot, n) = (draw(slot) * n) >> 32``, computed in 64 bits.
2. Slots: 0 flip (if the spec allows it and ``below(0, 2)`` is 1), 1 shift in x, 2 shift in y, 3 rotation, 4 zoom, 5
   brightness, 6 contrast. Slot 3 selects a rotation from the tables ``cos`` and ``sin``, and slot 4 selects ``zoom``
   from the table ``inverse_scale``. The index is ``below(slot, length of the table)``. Slots 1, 2, 5 and 6 give
   ``below(slot, 2*limit + 1) - limit``, where ``limit`` is the spec's ``shift``, ``brightness`` or ``contrast``.
3. Each output pixel (x, y) looks up its source: ``dx = 2x - (W-1)`` (negated when flipped) and ``dy = 2y - (H-1)`` in
   half pixels; ``a = (cos*zoom + 2**15) >> 16``, ``b = (sin*zoom + 2**15) >> 16``; the source's position with 17
   fractional bits is ``X = a*dx + b*dy + (((W-1) - 2*shift_x) << 16)`` and
   ``Y = a*dy - b*dx + (((H-1) - 2*shift_y) << 16)``.
4. The four neighbours (edge pixels repeat) are weighted by the upper 8 of the 17 fractional bits. Their weighted sum is
   rounded: ``(sum + 2**15) >> 16``.
5. Each value ``v`` becomes ``clamp(m + (((v - m) * gain + 128) >> 8) + offset)``. ``clamp`` limits it to 0 to 255,
   ``m`` is the floor of the mean of all values of the copy, ``gain = 256 + contrast`` and ``offset = brightness``.

``>>`` is an arithmetic shift, which rounds down. ``tests/vectors/augment.json`` holds cases that both implementations
must match.
"""

from __future__ import annotations

import numpy as np
from numpy.typing import NDArray

from fedbus.agents.core.schemas.run_config import AugmentationSpec
from fedbus.artifacts.model_specs import ImageSpec, ModelFacts

MAX_SIDE = 1024
"""Largest height or width in pixels. Positions then fit signed 32-bit integers in all implementations."""
_CACHED_PIXELS = 1 << 16
"""Pixels of the copies that are made at a time, so that intermediate results stay in the processor's cache."""
_GOLDEN_STEP = np.uint32(0x9E3779B9)
"""2**32 divided by the golden ratio, which spreads consecutive counters evenly."""
_FLIP, _SHIFT_X, _SHIFT_Y, _ROTATION, _ZOOM, _BRIGHTNESS, _CONTRAST = range(7)


def mix(x: NDArray[np.uint32]) -> NDArray[np.uint32]:
    """Apply the 32-bit finaliser ``lowbias32``, a bijection in which every input bit affects all output bits."""
    x = x ^ (x >> np.uint32(16))
    x = x * np.uint32(0x7FEB352D)
    x = x ^ (x >> np.uint32(15))
    x = x * np.uint32(0x846CA68B)
    return x ^ (x >> np.uint32(16))


def drawn(seed: int, counter: NDArray[np.int64]) -> NDArray[np.uint32]:
    """Return 32 pseudorandom bits for each counter. Different counters below 2**32 get different bits."""
    return mix(mix(np.full(1, seed, np.uint32)) + counter.astype(np.uint32) * _GOLDEN_STEP)


def _below(seed: int, image: NDArray[np.int64], copy: NDArray[np.int64], slot: int, n: int) -> NDArray[np.int64]:
    """Return a number from 0 to ``n - 1`` for each copy (rule 1). An image has room for 64 copies of 8 slots each."""
    draws = drawn(seed, 1 + slot + 8 * (copy + 64 * image))
    return ((draws.astype(np.uint64) * np.uint64(n)) >> np.uint64(32)).astype(np.int64)


def augment(
    images: NDArray[np.uint8], indices: NDArray[np.int64], *, copies: int, seed: int, spec: AugmentationSpec
) -> NDArray[np.uint8]:
    """Return the training batches of the selected images, each an original with its augmented copies.

    Args:
        images: uint8 [n, height, width, channels], the user's whole dataset.
        indices: the selected images, [k]. The random draws for an image depend on its index, not on the selection.
        copies: augmented copies of each image beside the original, 0 to 63.
        seed: the task's seed, 32 bits.
        spec: the ranges of the random draws, and the tables of angles and scales.

    Returns:
        uint8 [k, 1 + copies, height, width, channels]; [:, 0] are the originals.

    Raises:
        ValueError: a side is longer than ``MAX_SIDE`` or ``copies`` is out of range.
    """
    _, height, width, channels = images.shape
    if max(height, width) > MAX_SIDE or not 0 <= copies <= 63:
        raise ValueError(f"sides up to {MAX_SIDE} and up to 63 copies, not {height}x{width} and {copies}")
    out = np.empty((len(indices), 1 + copies, height, width, channels), np.uint8)
    out[:, 0] = images[indices]
    if copies == 0 or len(indices) == 0:
        return out
    image = np.repeat(indices.astype(np.int64), copies)
    copy = np.tile(np.arange(1, copies + 1, dtype=np.int64), len(indices))

    def draw(slot: int, n: int) -> NDArray[np.int64]:
        return _below(seed, image, copy, slot, n)

    sign = 1 - 2 * draw(_FLIP, 2) if spec.flip else np.ones_like(image)
    shift_x = draw(_SHIFT_X, 2 * spec.shift + 1) - spec.shift
    shift_y = draw(_SHIFT_Y, 2 * spec.shift + 1) - spec.shift
    rotation = draw(_ROTATION, len(spec.cos))
    zoom = np.asarray(spec.inverse_scale, np.int64)[draw(_ZOOM, len(spec.inverse_scale))]
    offset = draw(_BRIGHTNESS, 2 * spec.brightness + 1) - spec.brightness
    gain = 256 + draw(_CONTRAST, 2 * spec.contrast + 1) - spec.contrast
    a = (np.asarray(spec.cos, np.int64)[rotation] * zoom + (1 << 15)) >> 16
    b = (np.asarray(spec.sin, np.int64)[rotation] * zoom + (1 << 15)) >> 16

    # With the channels first, numpy's inner loops run over whole images instead of the three values of a pixel.
    planes = np.ascontiguousarray(out[:, 0].transpose(3, 0, 1, 2))
    original = np.repeat(np.arange(len(indices)), copies)
    at_once = max(1, _CACHED_PIXELS // (height * width))
    for start in range(0, len(copy), at_once):
        part = slice(start, start + at_once)
        warped = _warp(planes, original[part], a[part], b[part], sign[part], shift_x[part], shift_y[part])
        # Rule 5: scale the contrast around each copy's mean, and shift its brightness.
        mean = _per_image(warped.sum(axis=(0, 2, 3), dtype=np.int64) // (height * width * channels))
        toned = (((warped - mean) * _per_image(gain[part]) + 128) >> 8) + (mean + _per_image(offset[part]))
        for channel, values in enumerate(np.clip(toned, 0, 255).astype(np.uint8)):
            out[original[part], copy[part], :, :, channel] = values
    return out


def _per_image(values: NDArray[np.int64]) -> NDArray[np.int32]:
    return values.astype(np.int32).reshape(-1, 1, 1)


def _warp(
    planes: NDArray[np.uint8],
    image: NDArray[np.int64],
    a: NDArray[np.int64],
    b: NDArray[np.int64],
    sign: NDArray[np.int64],
    shift_x: NDArray[np.int64],
    shift_y: NDArray[np.int64],
) -> NDArray[np.int32]:
    """Return rotated, zoomed, flipped and shifted copies, int32 [channels, n, height, width] in 0..255.

    This implements rules 3 and 4. ``planes`` are the originals, with the same axes as the result.

    All other arguments contain one value for each copy: ``image`` is the index
    of its original, ``a`` and ``b`` are the cosine and sine times the zoom, and ``sign`` is -1 for a flip, or else 1.
    """
    channels, _, height, width = planes.shape
    flips, right_by, down_by, cos, sin = (values.astype(np.int32)[:, None] for values in (sign, shift_x, shift_y, a, b))
    dx = flips * (2 * np.arange(width, dtype=np.int32) - (width - 1))
    dy = 2 * np.arange(height, dtype=np.int32) - (height - 1)
    x = (cos * dx + (((width - 1) - 2 * right_by) << 16))[:, None, :] + (sin * dy)[:, :, None]
    y = (cos * dy + (((height - 1) - 2 * down_by) << 16))[:, :, None] - (sin * dx)[:, None, :]
    left, right = _neighbours(x >> 17, width)
    # ``top`` and ``bottom`` are the indices in ``pixels`` at which the source's two rows begin.
    top, bottom = (image[:, None, None] * (height * width) + rows * width for rows in _neighbours(y >> 17, height))
    # The weights of the right and of the lower neighbours, in 256ths.
    fx = (x >> 9) & 255
    fy = (y >> 9) & 255
    pixels = planes.reshape(channels, -1)

    def at(rows: NDArray[np.int64], columns: NDArray[np.int32]) -> NDArray[np.int32]:
        # All positions are inside the image. This mode skips the check.
        return pixels.take(rows + columns, axis=1, mode="clip").astype(np.int32)

    upper_left = at(top, left)
    lower_left = at(bottom, left)
    upper = (upper_left << 8) + (at(top, right) - upper_left) * fx
    lower = (lower_left << 8) + (at(bottom, right) - lower_left) * fx
    blended: NDArray[np.int32] = ((upper << 8) + (lower - upper) * fy + (1 << 15)) >> 16
    return blended


def _neighbours(first: NDArray[np.int32], size: int) -> tuple[NDArray[np.int32], NDArray[np.int32]]:
    """Return this position and the next one, each moved to the edge if it is outside."""
    return np.clip(first, 0, size - 1), np.clip(first + 1, 0, size - 1)


def augmentation_for(model: ModelFacts) -> AugmentationSpec:
    """Return the default augmentation for a model's examples.

    Grey and oblong images are not mirrored. Grey ones are often digits, letters or X-rays, which then have another
    meaning. Oblong ones often show a course of time, such as a spectrogram.
    """
    default = default_augmentation()
    is_photo = not isinstance(model, ImageSpec) or (model.channels == 3 and model.height == model.width)
    return default if is_photo else default.model_copy(update={"flip": False})


def default_augmentation() -> AugmentationSpec:
    """Return rotations of up to 10 degrees and zoom of up to 10 %, with the default values of all other fields."""
    unit = 1 << 16
    degrees = np.deg2rad(np.arange(-10, 11))
    return AugmentationSpec(
        cos=tuple(round(float(value)) for value in np.cos(degrees) * unit),
        sin=tuple(round(float(value)) for value in np.sin(degrees) * unit),
        inverse_scale=tuple(round(unit * 100 / percent) for percent in range(90, 111)),
    )
