"""The program in an export's README.md gives the pixels of the training, for every kind of image."""

from __future__ import annotations

import re
import shutil
from pathlib import Path

import numpy as np
import pytest
from PIL import Image

from fedbus.artifacts.exported.image_program import PICTURE, image_usage
from fedbus.artifacts.model_input import ModelInput
from fedbus.data.errors import ImageFileError
from fedbus.data.image_format import GreyRange, ImageFormat, Resizing
from fedbus.data.images import decoding
from tests.unit.data.pictures import picture
from tests.unit.data.test_image_files import HEIC, huge_jpeg

RGB = ImageFormat(size=(16, 20), channels=3)
GREY = ImageFormat(size=16, channels=1)
CROPPING = Resizing(3, shortest_edge=22)


def images() -> dict[str, Image.Image]:
    colours = picture(0, (48, 32))
    clear = colours.copy()
    clear.putalpha(picture(1, (48, 32)).convert("L"))
    grey = np.asarray(colours.convert("L"))
    holes = np.where(grey < 60, -3.4e38, grey / 100).astype(np.float32)
    holes[0, 0] = np.nan
    deep = {
        "16 bits": grey.astype(np.uint16) * 257,
        "12 bits": grey.astype(np.uint16) * 16,
        "big-endian": (grey.astype(np.uint16) * 257).astype(">u2"),
        "signed": grey.astype(np.int32) * 9 - 1000,
        "floats": holes,
        "constant": np.full(grey.shape, 0.5, np.float32),
        "unmeasured": np.full(grey.shape, np.nan, np.float32),
    }
    return {
        **{mode: colours.convert(mode) for mode in ("1", "L", "P", "RGB", "CMYK", "YCbCr", "LAB")},
        **{mode: clear.convert(mode) for mode in ("LA", "PA", "RGBA")},
        **{name: Image.fromarray(values) for name, values in deep.items()},
    }


@pytest.fixture(scope="module")
def files(tmp_path_factory: pytest.TempPathFactory) -> list[Path]:
    """Return a file for each mode in each format that Pillow can write and `fedbus data prepare` reads."""
    folder = tmp_path_factory.mktemp("images")
    readable = decoding.readable_suffixes()
    suffixes = {name: suffix for suffix, name in Image.registered_extensions().items() if suffix in readable}
    turned = Image.Exif()
    turned[0x0112] = 6
    for kind, image in images().items():
        for name in suffixes.keys() & Image.SAVE.keys() - {"ICNS"}:
            path = folder / f"{kind}{suffixes[name]}"
            try:
                image.save(path, name, exif=turned.tobytes())
                decoding.open_upright(path)
            except OSError, ValueError, TypeError, KeyError, DeprecationWarning, ImageFileError:
                path.unlink(missing_ok=True)
    palette = picture(2).convert("P")
    palette.save(folder / "keyed.gif", transparency=palette.getpixel((5, 5)))
    palette.save(folder / "animated.gif", save_all=True, append_images=[picture(3)])
    picture(4).save(folder / "keyed.png", transparency=picture(4).getpixel((5, 5)))
    shutil.copy(HEIC, folder / "phone.heic")
    return sorted(folder.iterdir())


def difference(path: Path, expected: ModelInput) -> int:
    (program,) = re.findall(r"```python\n(.*?)```", image_usage(expected), re.DOTALL)
    names = {}
    exec(program.replace(PICTURE, str(path)), names)
    trained = decoding.read_image(path, expected.image, expected.resizing, grey_range=lambda: expected.grey_range)
    return np.abs(np.asarray(names["picture"], int).reshape(trained.shape) - trained).max()


@pytest.fixture(autouse=True)
def _restore_pillows_limit(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(Image, "MAX_IMAGE_PIXELS", Image.MAX_IMAGE_PIXELS)


@pytest.mark.parametrize(
    "expected",
    [ModelInput(RGB, CROPPING, ()), ModelInput(GREY, Resizing(), (), GreyRange(black=-100, white=4095))],
    ids=["colour", "grey with a range"],
)
@pytest.mark.parametrize("whole_pixels", [decoding.WHOLE_PIXELS, 400], ids=["small", "reduced early"])
def test_every_kind_of_image_gets_the_pixels_of_the_training(
    files: list[Path], expected: ModelInput, whole_pixels: int, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(decoding, "WHOLE_PIXELS", whole_pixels)
    assert {path.stem for path in files} >= images().keys()
    formats = {Image.registered_extensions()[path.suffix] for path in files}
    assert formats >= {"AVIF", "BMP", "GIF", "HEIF", "JPEG", "PNG", "PPM", "TIFF", "WEBP"}
    assert {path.name: found for path in files if (found := difference(path, expected))} == {}


@pytest.mark.large
def test_a_photo_of_200_megapixels_gets_the_pixels_of_the_training(tmp_path: Path) -> None:
    (tmp_path / "huge.jpg").write_bytes(huge_jpeg(12_240, 16_320).getvalue())
    assert difference(tmp_path / "huge.jpg", ModelInput(GREY, Resizing(), ())) == 0
