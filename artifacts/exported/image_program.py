"""Write the Python program that prepares an image as ``data/images/decoding.py`` does, without fedbus."""

from __future__ import annotations

from fedbus.artifacts.model_input import ModelInput
from fedbus.data.image_format import GreyRange, ImageFormat, Resizing, resampling_filters

PICTURE = "picture.jpg"


def image_usage(expected: ModelInput) -> str:
    """Return Markdown with a program that makes `photo`, and from it `picture` in the model's size."""
    # Imported here, because only sites with photos install Pillow.
    from fedbus.data.images.decoding import MAX_JPEG_PIXELS, NO_MEASUREMENT, REDUCTIONS, WHOLE_PIXELS

    is_grey = expected.image.channels == 1
    # The pipeline of transformers converts every image to RGB, even for a model with one channel.
    pipeline_note = (
        ' `pipeline("image-classification")` of transformers converts images to RGB, which this model does not accept.'
        if is_grey
        else ""
    )
    form = f"{'greyscale' if is_grey else 'RGB'}, {expected.image.width} x {expected.image.height} pixels"
    return f"""Without fedbus, prepare images as the training did: upright, with 8 bits, with a white background
instead of transparency, {form}.{pipeline_note}
This program needs numpy and pillow, and pillow-heif for HEIC photos. Run it in this folder:

```python
import contextlib, numpy
from PIL import Image, ImageOps

with contextlib.suppress(ImportError):
    import pillow_heif
    pillow_heif.register_heif_opener()
Image.MAX_IMAGE_PIXELS = {MAX_JPEG_PIXELS:_}

def reduction(image):  # Very large images are made smaller early.
    return next(factor for factor in {REDUCTIONS} if image.width * image.height <= {WHOLE_PIXELS:_} * factor**2)

with Image.open("{PICTURE}") as file:
    if file.format in ("JPEG", "MPO"):
        file.draft(None, (file.width // reduction(file), file.height // reduction(file)))
    photo = ImageOps.exif_transpose(file)
if photo.mode.startswith(("I", "F")):  # Grey with more than 8 bits, which Pillow would clip.
    values = numpy.asarray(photo, "float64")
    is_measured = abs(values) < {NO_MEASUREMENT:g}
{_range_code(expected.grey_range)}
    values = (numpy.where(is_measured, values, black) - black) * (255 / (white - black))
    photo = Image.fromarray(values.round().clip(0, 255).astype("uint8"))
photo = photo.convert("RGBA").reduce(reduction(photo))
photo = Image.alpha_composite(Image.new("RGBA", photo.size, "white"), photo).convert("{"L" if is_grey else "RGB"}")
{_resizing_code(expected.resizing, expected.image)}
```"""


def _range_code(known: GreyRange | None) -> str:
    """Return the lines that set `black` and `white`: to the training's values, or else as ``GreyLevels.range``."""
    if known:
        return f"    black, white = {known.black!r}, {known.white!r}  # as in all images of the training"
    return """    measured = values[is_measured] if is_measured.any() else numpy.zeros(1)
    black, white = measured.min(), measured.max()
    if photo.mode != "F" and black >= 0:
        black, white = 0, 2 ** max(8, int(white).bit_length()) - 1
    elif black == white:
        black, white = min(0, black), max(1, white)"""


def _resizing_code(resizing: Resizing, target: ImageFormat) -> str:
    """Return the lines that resize `photo` and crop its centre as `picture`, exactly as ``decoding.read_image`` does.

    The photo is scaled so that its shorter side is `resizing.shortest_edge`, or to the height and width
    `resizing.whole`. With neither, it is scaled straight to the target, and nothing is cropped.

    Libraries differ in which length they round to the nearest pixel instead of down. `resizing.rounded` names it: the
    margin of the "crop", or the longer "edge".
    """
    resample = f"Image.Resampling.{resampling_filters()[resizing.resample]}"
    size = (target.width, target.height)
    half = "round(({}) / 2)" if resizing.rounded == "crop" else "({}) // 2"
    if resizing.shortest_edge is not None:
        scaled = f"{resizing.shortest_edge} * side / min(photo.size)"
        sides = f"({'round' if resizing.rounded == 'edge' else 'int'}({scaled}) for side in photo.size)"
    elif resizing.whole is not None:
        height, width = resizing.whole
        sides = f"{width}, {height}"
    else:
        return f"picture = photo.resize({size}, {resample})"
    left = half.format(f"width - {size[0]}")
    top = half.format(f"height - {size[1]}")
    return f"""width, height = {sides}
left, top = {left}, {top}
picture = photo.resize((width, height), {resample}).crop((left, top, left + {size[0]}, top + {size[1]}))"""
