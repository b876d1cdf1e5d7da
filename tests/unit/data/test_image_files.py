from __future__ import annotations

import io
import json
import struct
import zlib
from pathlib import Path
from typing import Any

import numpy as np
import pillow_heif
import pytest
from hypothesis import given, settings
from hypothesis import strategies as st
from PIL import Image

from fedbus.artifacts.model_input import read_model_input
from fedbus.data.errors import ImageFileError, PreparationError
from fedbus.data.image_format import GreyRange, ImageFormat, Resizing
from fedbus.data.images import decoding as image_files
from fedbus.data.images.decoding import GreyLevels, open_upright, placement, read_image, read_levels
from fedbus.data.images.recognising import image_suffixes
from tests.unit.data.pictures import picture, save

RGB = ImageFormat(size=16, channels=3)
GREY = ImageFormat(size=16, channels=1)
PLAIN = Resizing()
HEIC = Path(__file__).with_name("photo.heic")


def mean_of(path: Path, target: ImageFormat = RGB) -> list[int]:
    return [round(float(value)) for value in read_image(path, target, PLAIN).mean(axis=(0, 1))]


def test_the_shorter_side_is_resized_and_the_centre_cropped(tmp_path: Path) -> None:
    wide = Image.new("RGB", (60, 20), "red")
    wide.paste("blue", (20, 0, 40, 20))
    found = read_image(save(wide, tmp_path / "a.png"), RGB, Resizing(0, shortest_edge=16))
    assert found.shape == (16, 16, 3)
    assert (found[:, 2:14] == [0, 0, 255]).all()


def test_an_image_is_resized_as_a_whole_and_the_centre_cropped(tmp_path: Path) -> None:
    image = Image.new("L", (40, 20), "black")
    image.paste("white", (10, 5, 30, 15))
    found = read_image(save(image, tmp_path / "a.png"), GREY, Resizing(0, whole=(32, 32)))
    assert (found == 255).all()


@pytest.mark.parametrize(
    ("resizing", "size", "corner"),
    [
        (Resizing(), (16, 16), (0, 0)),
        (Resizing(whole=(20, 27)), (27, 20), (5, 2)),
        (Resizing(shortest_edge=19), (31, 19), (7, 1)),
        (Resizing(shortest_edge=19, rounded="crop"), (31, 19), (8, 2)),
        (Resizing(shortest_edge=19, rounded="edge"), (32, 19), (8, 1)),
    ],
)
def test_each_library_gets_exactly_its_own_pixels(
    resizing: Resizing, size: tuple[int, int], corner: tuple[int, int], tmp_path: Path
) -> None:
    image = Image.fromarray(np.random.default_rng(0).integers(0, 256, (30, 50, 3), np.uint8))
    assert placement(image.size, RGB, resizing) == (size, corner)
    left, top = corner
    expected = np.asarray(image.resize(size, Image.Resampling.BILINEAR))[top : top + 16, left : left + 16]
    assert np.array_equal(read_image(save(image, tmp_path / "a.png"), RGB, resizing), expected)


@pytest.mark.parametrize(
    ("one", "other", "black", "white"),
    [
        ((0, 9, True), (3, 100, True), 0, 255),
        ((5, 4095, True), (7, 9, True), 0, 4095),
        ((5, 9, True), (7, 4096, True), 0, 8191),
        ((5, 900, True), (-1, 9, True), -1, 900),
        ((5, 900, True), (7, 9, False), 5, 900),
        ((7, 7, False), (7, 7, True), 0, 7),
        ((-3, -3, True), (-3, -3, True), -3, 1),
    ],
)
def test_the_range_of_deep_images_clips_none_of_them(one: Any, other: Any, black: float, white: float) -> None:
    assert GreyLevels(*one).merge(GreyLevels(*other)).range() == GreyRange(black=black, white=white)


def test_every_row_of_a_deep_image_is_scaled_to_the_given_range(tmp_path: Path) -> None:
    values = np.random.default_rng(0).integers(-300, 900, (300, 300)).astype(np.float32)
    expected = np.clip(np.rint((values + 100) / 3), 0, 255)
    values[299, :3], expected[299, :3] = (np.nan, 3e38, -3e38), 0
    path = save(Image.fromarray(values), tmp_path / "a.tif")
    found = read_image(
        path, ImageFormat(size=300, channels=1), PLAIN, grey_range=lambda: GreyRange(black=-100, white=665)
    )
    assert np.array_equal(found[..., 0], expected)


@pytest.mark.parametrize("mode", ["1", "L", "LA", "P", "RGB", "RGBA", "CMYK", "YCbCr", "I;16", "F"])
def test_every_colour_mode_gives_about_the_same_grey(mode: str, tmp_path: Path) -> None:
    grey = Image.new("L", (30, 20), 255 if mode == "1" else 128)
    if mode in {"I;16", "F"}:
        values = np.asarray(grey).astype(np.uint16 if mode == "I;16" else np.float32)
        image = Image.fromarray(values * 257 if mode == "I;16" else values / np.float32(255))
    else:
        image = grey.convert("RGB").convert(mode) if mode in {"CMYK", "YCbCr"} else grey.convert(mode)
    path = save(image, tmp_path / ("a.tif" if mode in {"CMYK", "YCbCr", "F"} else "a.png"))
    wanted = 255 if mode == "1" else 128
    assert all(abs(value - wanted) <= 1 for value in mean_of(path))
    assert abs(mean_of(path, GREY)[0] - wanted) <= 1


def test_transparent_pixels_become_white(tmp_path: Path) -> None:
    clear = save(Image.new("RGBA", (8, 8), (10, 20, 30, 0)), tmp_path / "a.png")
    assert mean_of(clear) == [255, 255, 255]
    half = save(Image.new("RGBA", (8, 8), (0, 0, 0, 128)), tmp_path / "b.png")
    assert mean_of(half) == [127, 127, 127]
    palette = Image.new("P", (8, 8), 0)
    palette.putpalette([255, 0, 0, 0, 255, 0])
    assert mean_of(save(palette, tmp_path / "c.gif", transparency=0)) == [255, 255, 255]


@pytest.mark.parametrize("orientation", range(1, 9))
def test_the_exif_orientation_is_applied(orientation: int, tmp_path: Path) -> None:
    upright = Image.new("L", (16, 16), 0)
    upright.paste(255, (0, 0, 8, 8))
    undo: dict[int, Any] = {
        1: None,
        2: Image.Transpose.FLIP_LEFT_RIGHT,
        3: Image.Transpose.ROTATE_180,
        4: Image.Transpose.FLIP_TOP_BOTTOM,
        5: Image.Transpose.TRANSPOSE,
        6: Image.Transpose.ROTATE_90,
        7: Image.Transpose.TRANSVERSE,
        8: Image.Transpose.ROTATE_270,
    }
    stored = upright if undo[orientation] is None else upright.transpose(undo[orientation])
    exif = Image.Exif()
    exif[0x0112] = orientation
    path = save(stored, tmp_path / "a.png", exif=exif)
    assert np.array_equal(read_image(path, GREY, PLAIN)[..., 0], np.asarray(upright))


def test_the_first_frame_of_an_animation_is_used(tmp_path: Path) -> None:
    frames = [Image.new("RGB", (8, 8), colour) for colour in ("red", "blue")]
    path = tmp_path / "a.gif"
    frames[0].save(path, save_all=True, append_images=frames[1:])
    assert mean_of(path) == [255, 0, 0]


def huge_jpeg(columns: int, rows: int) -> io.BytesIO:
    """Return a JPEG file with a black left and a white right half. It repeats one strip, which is quick to write."""
    strip, stream = Image.new("L", (columns, 64), "black"), io.BytesIO()
    strip.paste("white", (columns // 2, 0, columns, 64))
    strip.save(stream, "JPEG", restart_marker_rows=1)
    content = stream.getvalue()
    scan = content.index(b"\xff\xda") + 10
    size = content.index(b"\xff\xc0") + 5
    head = content[:size] + struct.pack(">H", rows) + content[size + 2 : scan]
    return io.BytesIO(head + b"\xff\xd7".join([content[scan:-2]] * -(-rows // 64)) + b"\xff\xd9")


def test_a_jpeg_photo_of_108_megapixels_is_reduced_while_it_is_decoded() -> None:
    found = read_image(huge_jpeg(12_000, 9_000), GREY, PLAIN)[..., 0]
    assert (found[:, :7].max(), found[:, 9:].min()) == (0, 255)
    # Pillow itself refuses to open images of 200 megapixels.
    assert read_levels(huge_jpeg(12_240, 16_320)) is None
    with pytest.raises(ImageFileError, match="60000x60000 pixels are more than 500,000,000"):
        read_image(huge_jpeg(60_000, 60_000), GREY, PLAIN)


@pytest.mark.parametrize("mode", ["L", "P", "RGB", "RGBA", "I;16"])
def test_other_large_images_are_reduced_before_they_are_converted(
    mode: str, tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    grey = Image.new("L", (400, 300), "black")
    grey.paste("white", (200, 0, 400, 300))
    image = Image.fromarray(np.asarray(grey).astype(np.uint16) * 257) if mode == "I;16" else grey.convert(mode)
    path = save(image, tmp_path / "a.png")
    expected = read_image(path, RGB, PLAIN)
    monkeypatch.setattr(image_files, "WHOLE_PIXELS", 400 * 300 // 16)
    assert np.abs(read_image(path, RGB, PLAIN).astype(int) - expected).max() <= 20
    reduced, size = open_upright(path)
    assert (reduced.size, size) == ((100, 75), (400, 300))


def test_photos_of_phones_are_read(tmp_path: Path) -> None:
    # The camera was turned: the file has red on the left, and is shown with red at the top.
    upright = Image.fromarray(read_image(HEIC, RGB, PLAIN))
    for path in (HEIC, save(upright, tmp_path / "photo.avif")):
        found = read_image(path, RGB, PLAIN).astype(int)
        assert np.abs(found[:7] - [255, 0, 0]).max() < 30
        assert np.abs(found[9:] - [0, 0, 255]).max() < 30
    assert {".heic", ".heif", ".avif", ".jpg", ".tif"} <= image_suffixes()
    assert not {".pdf", ".csv"} & image_suffixes()


def test_heic_is_read_by_a_libheif_with_its_security_fixes_whatever_the_ending(tmp_path: Path) -> None:
    renamed = tmp_path / "photo.jpg"
    renamed.write_bytes(HEIC.read_bytes())
    np.testing.assert_array_equal(read_image(renamed, RGB, PLAIN), read_image(HEIC, RGB, PLAIN))
    assert Image.OPEN["HEIF"][0] is pillow_heif.HeifImageFile
    assert tuple(map(int, pillow_heif.libheif_version().split("."))) >= (1, 23, 7)


@pytest.mark.parametrize("ending", [".jp2", ".pcx", ".sgi", ".tga"])
def test_a_rare_decoder_gets_only_files_with_its_own_ending(tmp_path: Path, ending: str) -> None:
    path = save(picture(3, (20, 20)), tmp_path / f"a{ending}")
    assert read_image(path, RGB, PLAIN).shape == (16, 16, 3)
    for disguised in (io.BytesIO(path.read_bytes()), path.rename(tmp_path / "a.jpg")):
        with pytest.raises(ImageFileError, match="not an image"):
            read_image(disguised, RGB, PLAIN)


def test_a_decompression_bomb_is_rejected_by_its_header(tmp_path: Path) -> None:
    def chunk(kind: bytes, content: bytes) -> bytes:
        return struct.pack(">I", len(content)) + kind + content + struct.pack(">I", zlib.crc32(kind + content))

    for side in (10_000, 60_000):
        header = struct.pack(">IIBBBBB", side, side, 8, 2, 0, 0, 0)
        path = tmp_path / f"{side}.png"
        path.write_bytes(b"\x89PNG\r\n\x1a\n" + chunk(b"IHDR", header) + chunk(b"IDAT", zlib.compress(b"")))
        with pytest.raises(ImageFileError, match="more than 90,000,000"):
            read_image(path, RGB, PLAIN)


@pytest.mark.parametrize("suffix", ["png", "jpg", "gif", "bmp", "tif", "webp"])
def test_a_truncated_file_is_rejected(suffix: str, tmp_path: Path) -> None:
    path = save(picture(2), tmp_path / f"a.{suffix}")
    path.write_bytes(path.read_bytes()[: path.stat().st_size // 2])
    with pytest.raises(ImageFileError):
        read_image(path, RGB, PLAIN)


# No deadline per example: a damaged header may declare megapixels, which take long on a busy machine.
@settings(max_examples=150)
@given(st.sampled_from(["PNG", "JPEG", "GIF", "BMP", "TIFF", "WEBP"]), st.integers(0, 400), st.binary(max_size=8))
def test_a_damaged_file_gives_an_image_or_an_image_file_error(kind: str, position: int, noise: bytes) -> None:
    stream = io.BytesIO()
    picture(3, (20, 20)).save(stream, kind)
    content = bytearray(stream.getvalue())
    content[position : position + len(noise)] = noise
    try:
        found = read_image(io.BytesIO(bytes(content)), RGB, PLAIN)
    except ImageFileError:
        return
    assert found.shape == (16, 16, 3)


@pytest.mark.parametrize("content", [b"", b"some text", b"%!PS-Adobe-3.0 EPSF-3.0\n%%BoundingBox: 0 0 9 9\n%%EOF\n"])
def test_files_that_are_not_images_are_rejected(content: bytes) -> None:
    with pytest.raises(ImageFileError):
        read_image(io.BytesIO(content), RGB, PLAIN)


def test_the_input_format_of_a_model_is_read_from_its_hugging_face_folder(tmp_path: Path) -> None:
    config = {"image_size": 32, "num_channels": 3, "id2label": {"1": "dog", "0": "cat"}}
    (tmp_path / "config.json").write_text(json.dumps(config))
    (tmp_path / "preprocessor_config.json").write_text('{"resample": 3, "size": {"height": 32, "width": 32}}')
    found = read_model_input(tmp_path)
    assert (found.image.size, found.image.channels, found.classes) == (32, 3, ("cat", "dog"))
    assert found.resizing == Resizing(3, None)


@pytest.mark.parametrize("config", [None, "{", "[]", '{"id2label": {}}', '{"image_size": 8, "num_channels": 4}'])
def test_a_folder_without_a_model_is_rejected(config: str | None, tmp_path: Path) -> None:
    if config is not None:
        (tmp_path / "config.json").write_text(config)
    with pytest.raises(PreparationError):
        read_model_input(tmp_path)
