"""Warn before a vision model is paid for images in which it can recognise little."""

from __future__ import annotations

from fedbus.data.image_format import ImageFormat

MIN_SIDE = 100
"""Pixels of the longer side. Photos that were prepared without a model have fewer, and pretrained models take more."""


def small_images_warning(image: ImageFormat | None) -> str:
    """Return the warning for prepared images of this format, or an empty text if they are large enough."""
    if image is None or max(image.height, image.width) >= MIN_SIDE:
        return ""
    pixels = "grey pixels" if image.channels == 1 else "pixels"
    return (
        f"The vision model sees only the prepared {image.width} x {image.height} {pixels} of each image, so many "
        "labels may be wrong. If the photos are larger, prepare them for a pretrained model: fedbus artifacts build "
        "--model google/vit-base-patch16-224 --train head -o vit, then fedbus data prepare with --model vit."
    )
