"""A site in a browser gets the pixels and features of a Python site, and passes each photo once."""

from __future__ import annotations

import base64
import hashlib
import io
import json
import shutil
from collections.abc import AsyncIterator, Mapping
from contextlib import asynccontextmanager
from dataclasses import dataclass
from pathlib import Path
from typing import Any

import numpy as np
import pillow_heif
import pytest
from numpy.typing import NDArray
from PIL import Image, ImageCms, ImageDraw
from playwright.async_api import Browser, Page

from fedbus.agents.core.learning.class_sums import unit_rows
from fedbus.agents.core.learning.task_types import open_task_type
from fedbus.agents.runtime.engines import open_engine
from fedbus.agents.runtime.model_cache import build_siglip
from fedbus.artifacts.building.folder import write_manifest
from fedbus.artifacts.manifest import MANIFEST_NAME, artifact_paths, load_manifest
from fedbus.artifacts.model_input import describe_resizing, input_of
from fedbus.data.image_format import ImageFormat, Resizing
from fedbus.data.images.decoding import read_image
from fedbus.labels.photos import image_of, photo_id
from fedbus.sites.photos.kept_groups import sketch_of
from tests.browser.conftest import Site, serve
from tests.browser.in_firefox import value_in_firefox
from tests.support.photo_sites import photo, write_photos, write_teacher

pytestmark = pytest.mark.asyncio(loop_scope="session")
SIDE = 224
ORIENTATION = 0x0112
WITHOUT_RELAXED_SIMD = "WebAssembly.validate = () => false"
"""The page asks this about its kernels, and tells the worker which engine to use."""
TOLERANCE = 1.0
"""Largest mean difference in levels of 255 for a photo that the browser decodes in another way than Pillow."""


def scene(width: int, height: int) -> Image.Image:
    """Return areas that reveal any turn or mirroring, with a grain that reveals skipped pixels."""
    picture = Image.new("RGB", (width, height), (40, 40, 150))
    draw = ImageDraw.Draw(picture)
    draw.rectangle((0, 0, width // 5, height // 2), (210, 150, 40))
    draw.ellipse((width // 2, height // 4, width, height), (200, 200, 200))
    grain = np.random.default_rng(1).integers(0, 50, (height, width, 1), np.uint8)
    return Image.fromarray(np.asarray(picture) + grain - 25)


def saved(picture: Image.Image, kind: str, *, turn: int = 1, **options: Any) -> bytes:
    if turn != 1:
        options["exif"] = Image.Exif()
        options["exif"][ORIENTATION] = turn
    file = io.BytesIO()
    picture.save(file, kind, **options)
    return file.getvalue()


def exact_cases() -> dict[str, bytes]:
    small = scene(330, 250)
    cut_out = small.convert("RGBA")
    cut_out.paste((0, 0, 0, 0), (0, 0, 100, 100))
    return {
        "plain.png": saved(small, "PNG"),
        "enlarged.bmp": saved(scene(50, 70), "BMP"),
        "grey.png": saved(small.convert("L"), "PNG"),
        "cut-out.png": saved(cut_out, "PNG"),
        "palette.gif": saved(small.quantize(8), "GIF", transparency=0),
        "lossless.webp": saved(small, "WEBP", lossless=True),
        "png-named.jpg": saved(small, "PNG"),
    }


def close_cases() -> dict[str, bytes]:
    small, large = scene(330, 250), scene(2_001, 1_403)
    veiled = small.convert("RGBA")
    veiled.putalpha(100)
    profile = ImageCms.ImageCmsProfile(ImageCms.createProfile("sRGB")).tobytes()
    # The colours of red and green swap, so that a browser which applies the profile is far off.
    profile = profile.replace(b"rXYZ", b"swap").replace(b"gXYZ", b"rXYZ").replace(b"swap", b"gXYZ")
    cases = {"veiled.png": saved(veiled, "PNG"), "large.png": saved(large, "PNG", compress_level=1)}
    cases["deep.png"] = saved(Image.fromarray(np.asarray(small.convert("L")).astype(np.uint16) * 257), "PNG")
    for size, picture in {"small": small, "large": large}.items():
        cases |= {f"{size}-{turn}.jpg": saved(picture, "JPEG", turn=turn) for turn in (1, 2, 3, 6, 7)}
        cases |= {f"{size}-{mode}.jpg": saved(picture.convert(mode), "JPEG") for mode in ("L", "CMYK")}
        cases[f"{size}-progressive.jpg"] = saved(picture, "JPEG", progressive=True, turn=8)
        cases[f"{size}-profile.jpg"] = saved(picture, "JPEG", icc_profile=profile)
    cases["turned.png"] = saved(small, "PNG", turn=6)
    cases["with-a-video.jpg"] = cases["small-1.jpg"] + bytes(1_000)
    return cases


def target_of(resizing: Resizing, channels: int = 3) -> dict[str, Any]:
    steps = {"rounded": None, **describe_resizing(resizing)}
    return {"height": SIDE, "width": SIDE, "channels": channels, "resizing": steps}


def pixels_of(result: Mapping[str, str], part: str = "pixels") -> NDArray[np.uint8]:
    return np.frombuffer(base64.b64decode(result[part]), np.uint8)


def at_a_python_site(file: bytes, resizing: Resizing, channels: int = 3) -> NDArray[np.uint8]:
    return read_image(io.BytesIO(file), ImageFormat.model_validate({"size": SIDE, "channels": channels}), resizing)


def call(function: str, *arguments: Any) -> str:
    return f"passing().then((harness) => harness.{function}(...{json.dumps(arguments)}))"


def too_different(results: Mapping[str, Any], cases: Mapping[str, bytes]) -> dict[str, float]:
    differences = {
        name: float(np.abs(pixels_of(results[name]) - at_a_python_site(file, Resizing()).ravel().astype(int)).mean())
        for name, file in cases.items()
    }
    return {name: difference for name, difference in differences.items() if difference > TOLERANCE}


@asynccontextmanager
async def harness(
    chromium: Browser, harness_page: Path, objects: dict[str, bytes], script: str = ""
) -> AsyncIterator[tuple[Page, Site]]:
    async with serve(harness_page, objects, isolated=True) as site, await chromium.new_context() as context:
        page = await context.new_page()
        await page.add_init_script(script)
        await page.goto(f"{site.url}/harness.html")
        await page.evaluate("passing().then(() => null)")
        yield page, site


async def test_photos_get_the_pixels_of_a_python_site(chromium: Browser, harness_page: Path) -> None:
    exact, close = exact_cases(), close_cases()
    async with harness(chromium, harness_page, exact | close) as (page, _):
        for resizing, channels in (
            (Resizing(), 3),
            (Resizing(resample=3, shortest_edge=256), 3),
            (Resizing(shortest_edge=201), 1),
        ):
            results = await page.evaluate(
                call("prepare", target_of(resizing, channels), {name: name for name in exact})
            )
            for name, file in exact.items():
                expected = at_a_python_site(file, resizing, channels)
                assert np.array_equal(pixels_of(results[name]), expected.ravel()), (name, resizing)
                assert np.array_equal(pixels_of(results[name], "sketch"), sketch_of(image_of(expected))), name
                assert results[name]["id"] == photo_id(expected)
        results = await page.evaluate(call("prepare", target_of(Resizing()), {name: name for name in close}))
    assert too_different(results, close) == {}
    thumbnail = Image.open(io.BytesIO(pixels_of(results["large-6.jpg"], "thumbnail").tobytes()))
    assert (thumbnail.format, thumbnail.size) == ("JPEG", (360, 512))


@pytest.mark.full
async def test_firefox_gets_those_pixels_too(harness_page: Path) -> None:
    cases = exact_cases() | close_cases()
    async with serve(harness_page, cases, isolated=True) as site:
        preparing = call("prepare", target_of(Resizing()), {name: name for name in cases})
        results = await value_in_firefox(f"{site.url}/harness.html", preparing)
    assert too_different(results, cases) == {}


@dataclass(frozen=True)
class Encoder:
    """The artifacts of a tiny SigLIP."""

    folder: Path

    @property
    def manifest(self) -> str:
        return (self.folder / MANIFEST_NAME).read_text()

    def objects(self) -> dict[str, bytes]:
        files = (path.read_bytes() for path in artifact_paths(load_manifest(self.folder), self.folder).values())
        return {hashlib.sha256(file).hexdigest(): file for file in files}

    def features(self, files: list[Path]) -> NDArray[np.float32]:
        """Return those of a Python site."""
        manifest = load_manifest(self.folder)
        engine = open_engine(manifest, artifact_paths(manifest, self.folder))
        task_type, model = open_task_type(manifest.kind, manifest.model), input_of(manifest)
        photos = (read_image(file, model.image, model.resizing) for file in files)
        return np.concatenate([engine.features(task_type.inputs(pixels[None])) for pixels in photos])


@pytest.fixture(scope="module")
def encoder(tmp_path_factory: pytest.TempPathFactory) -> Encoder:
    folder = tmp_path_factory.mktemp("encoder")
    built = build_siglip(str(write_teacher(tmp_path_factory.mktemp("teacher") / "siglip")), folder, lambda line: None)
    write_manifest(folder, built.manifest)
    return Encoder(folder)


async def passed(page: Page, folder: Path, encoder: Encoder, *stop_after: int) -> dict[str, Any]:
    await page.locator("input").set_input_files(folder)
    result: dict[str, Any] = await page.evaluate(call("pass", encoder.manifest, *stop_after))
    return result


@pytest.mark.parametrize(("script", "role"), [("", "encoder_prefix"), (WITHOUT_RELAXED_SIMD, "prefix")])
async def test_each_engine_downloads_only_its_own_layers_and_gives_the_features_of_a_python_site(
    chromium: Browser, harness_page: Path, encoder: Encoder, tmp_path: Path, script: str, role: str
) -> None:
    folder = write_photos(tmp_path / "photos", range(14))
    files = load_manifest(encoder.folder).files
    async with harness(chromium, harness_page, encoder.objects(), script) as (page, site):
        plan = await page.evaluate(call("plan", encoder.manifest))
        assert (plan["obstacle"], site.requests) == (None, [])
        result = await passed(page, folder, encoder)
        tried = await page.evaluate(call("tryOut", encoder.manifest))
    downloaded = [name for name, file in files.items() if f"/objects/{file.ref.sha256}" in site.requests]
    assert [name for name in downloaded if "prefix" in name] == [role]
    assert len(site.requests) == len(downloaded)
    assert plan["bytes"] >= sum(files[name].ref.size for name in downloaded)
    features = np.reshape(result["features"], (14, -1))
    expected = encoder.features([tmp_path / name for name in result["ids"]])
    assert (unit_rows(features) * unit_rows(expected.astype(np.float64))).sum(axis=1).min() > 0.998
    assert np.array_equal(features, [tried[name] for name in result["ids"]])
    assert result["steps"][0] == {"done": 0, "total": 14, "secondsLeft": None}
    assert result["steps"][-1] == {"done": 14, "total": 14, "secondsLeft": 0}


async def test_a_photo_passes_once_whatever_happens_to_its_file_or_to_the_page(
    chromium: Browser, harness_page: Path, encoder: Encoder, tmp_path: Path
) -> None:
    folder = write_photos(tmp_path / "photos", range(60))
    shutil.copy(folder / "photo-0000.png", folder / "photo-0000 (copy).png")
    Image.fromarray(photo(1)).save(folder / "photo-0001.bmp")
    async with harness(chromium, harness_page, encoder.objects()) as (page, _):
        first = await passed(page, folder, encoder, 5)
        assert first["wasStopped"]
        assert 0 < first["added"] < 60
        await page.reload()
        await page.evaluate("passing().then(() => null)")
        second = await passed(page, folder, encoder)
        assert (second["added"], second["known"]) == (60 - first["added"], 2 + first["added"])
        assert sorted(first["announced"] + second["announced"]) == sorted(photo_id(photo(n)) for n in range(60))
        assert len(second["ids"]) == 62

        await page.evaluate(
            """() => {
              window.asked = [];
              const post = Worker.prototype.postMessage;
              Worker.prototype.postMessage = function (call) { asked.push(call.method); post.call(this, call); };
            }"""
        )
        assert (await passed(page, folder, encoder))["known"] == 62
        assert await page.evaluate("asked") == []
        renamed = await passed(page, folder.rename(tmp_path / "renamed"), encoder)
        assert (renamed["added"], renamed["known"], len(renamed["ids"])) == (0, 62, 124)
        assert set(await page.evaluate("asked")) == {"digest"}


async def test_unreadable_photos_are_named_with_their_causes_and_other_files_are_skipped(
    chromium: Browser, harness_page: Path, encoder: Encoder, tmp_path: Path
) -> None:
    pillow_heif.register_heif_opener()
    picture = scene(64, 48)
    jpeg, png, tiff = (saved(picture, kind) for kind in ("JPEG", "PNG", "TIFF"))
    huge = png[:16] + (20_000).to_bytes(4) * 2 + png[24:]
    x_ray = saved(Image.fromarray(np.asarray(picture.convert("L")).astype(np.uint16) * 16), "PNG")
    by_cause = {
        "damaged": {"cut.jpg": jpeg[:-200], "cut.png": png[:-200], "login.jpg": b"<html>", "stub.jpg": jpeg[:9]},
        "empty": {"cloud.jpg": b""},
        "heic": {"IMG_1.HEIC": saved(picture, "HEIF")},
        "tiff": {"scan.tif": tiff},
        "raw": {"DSC_1.NEF": tiff + b"sensor"},
        "format": {"scan.ppm": saved(picture, "PPM")},
        "large": {"huge.png": huge},
        "deep": {"x-ray.png": x_ray},
    }
    others = {"no ending": jpeg, "._a.jpg": b"x", "notes.txt": b"BMW", "labels.csv": b"a,b", "more.zip": b"PK"}
    folder = tmp_path / "photos"
    folder.mkdir()
    for files in (*by_cause.values(), others):
        for name, content in files.items():
            (folder / name).write_bytes(content)
    async with harness(chromium, harness_page, encoder.objects()) as (page, _):
        result = await passed(page, folder, encoder)
    named = {group["cause"]: group["paths"] for group in result["unreadable"]}
    assert named == {cause: [f"photos/{name}" for name in files] for cause, files in by_cause.items()}
    assert [*result["ids"]] == ["photos/no ending"]
    table, archive, other = result["notes"]
    assert table.startswith("1 table is not used: photos/labels.csv.")
    assert archive.startswith("1 archive is not used: photos/more.zip.")
    assert other.startswith("1 file is not used: photos/notes.txt.")


async def test_a_pass_stops_with_a_missing_model_or_a_full_storage_and_goes_on_afterwards(
    chromium: Browser, harness_page: Path, encoder: Encoder, tmp_path: Path
) -> None:
    folder = write_photos(tmp_path / "photos", range(20))
    objects: dict[str, bytes] = {}
    async with harness(chromium, harness_page, objects) as (page, _):
        assert "does not give out the model" in (await passed(page, folder, encoder))["message"]
        objects |= encoder.objects()
        await page.evaluate(
            """() => {
              window.add = IDBObjectStore.prototype.add;
              IDBObjectStore.prototype.add = () => { throw new DOMException('', 'QuotaExceededError'); };
            }"""
        )
        full = await passed(page, folder, encoder)
        assert (full["error"], full["announced"], full["ids"]) == ("StorageError", [], {})
        await page.evaluate("() => { IDBObjectStore.prototype.add = add; }")
        assert (await passed(page, folder, encoder))["added"] == 20
