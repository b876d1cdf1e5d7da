"""``Model`` of fedbus-client loads from servers and archives, and exchanges models with the rest of fedbus."""

from __future__ import annotations

import asyncio
import base64
import io
import subprocess
import sys
import zipfile
from collections.abc import AsyncIterator, Callable
from pathlib import Path

import numpy as np
import onnxruntime
import pytest
import pytest_asyncio
import torch
from playwright.async_api import Browser
from starlette.responses import HTMLResponse, Response, StreamingResponse

from fedbus.agents.runtime.bundled_files import DEFAULT_ARTIFACTS
from fedbus.artifacts.manifest import load_manifest
from fedbus.artifacts.sources.image_classifier import load_base
from tests.browser.any_page import PERCEPTRON
from tests.browser.local_models import CORS, START_PAGE, Server, encoded, static_server

pytestmark = pytest.mark.asyncio(loop_scope="session")

LOAD = """async source => {
  const progress = [];
  const model = await Model.load(source, { onProgress: bytes => progress.push(bytes) });
  const [[best]] = await model.predict([bar(1)]);
  // While one model is open, the workers of later ones share its compiled engine.
  window.first ??= model;
  if (model !== first) model.close();
  return { best, progress };
}"""
WEIGHTS = "perceptron/trainable.f32"
WHOLE = (PERCEPTRON / "trainable.f32").read_bytes()


@pytest_asyncio.fixture(scope="module", loop_scope="session")
async def server(tmp_path_factory: pytest.TempPathFactory, client_page: Path) -> AsyncIterator[Server]:
    async with static_server(tmp_path_factory.mktemp("models"), client_page) as started:
        yield started


def archive(*folders: str, without: str = "", compression: int = zipfile.ZIP_DEFLATED, zip64: bool = False) -> bytes:
    """Return a ZIP file with the perceptron in each of the folders, and with what macOS adds."""
    content = io.BytesIO()
    with zipfile.ZipFile(content, "w", compression) as written, pytest.MonkeyPatch.context() as patch:
        if zip64:
            patch.setattr(zipfile, "ZIP64_LIMIT", 1)
        written.writestr("__MACOSX/._manifest.json", b"\0\5\26\7")
        for name, file in ((folder + file.name, file) for folder in folders for file in PERCEPTRON.iterdir()):
            if file.name != without:
                written.writestr(name, file.read_bytes())
        written.close()
    return content.getvalue()


def assert_complete(progress: list[dict[str, int]]) -> None:
    loaded = [report["loaded"] for report in progress]
    assert loaded == sorted(set(loaded))
    assert {report["total"] for report in progress} == {loaded[-1]}


@pytest.mark.large
async def test_a_second_load_needs_only_the_manifest_unless_the_cache_is_off(server: Server, chromium: Browser) -> None:
    async with server.page(chromium) as page:
        requests, results = [], []
        for source, limit in (("/perceptron", None), ("/perceptron/manifest.json", None), ("/perceptron/", 0)):
            server.requests.clear()
            server.answers[WEIGHTS] = lambda: Response(WHOLE, headers={"Cache-Control": "no-store"})
            await page.evaluate("limit => { env.cacheBytes = limit ?? undefined; }", limit)
            results.append(await page.evaluate(LOAD, source))
            requests.append({path for path in server.requests if path.startswith("perceptron/")})
    assert WEIGHTS in requests[0] & requests[2]
    assert requests[1] == {"perceptron/manifest.json"}
    for result in results:
        assert result["best"] == results[0]["best"]
        assert_complete(result["progress"])


@pytest.mark.large
async def test_archives_and_chosen_folders_load(server: Server, chromium: Browser) -> None:
    archives = [
        archive(""),
        archive("Downloads/my modèl/", compression=zipfile.ZIP_STORED),
        archive("model\\"),
        archive("", "earlier/"),
        archive("model/", zip64=True),
    ]
    (server.root / "model.ZIP").write_bytes(archives[0])
    async with server.page(chromium) as page:
        expected = await page.evaluate(LOAD, "/perceptron")
        results = [await page.evaluate(LOAD, f"{server.other}/model.ZIP?version=2")]
        results += [await page.evaluate(f"zip => ({LOAD})(blobOf(zip))", encoded(one)) for one in archives]
        await page.set_content("<input id=folder type=file webkitdirectory><input id=files type=file multiple>")
        await page.set_input_files("#folder", PERCEPTRON)
        await page.set_input_files("#files", list(PERCEPTRON.iterdir()))
        results += [await page.evaluate(f"({LOAD})({chooser}.files)") for chooser in ("folder", "files")]
    for result in results:
        assert result["best"] == expected["best"]
        assert_complete(result["progress"])


def answer(content: bytes, status: int = 200) -> Callable[[], Response]:
    return lambda: Response(content, status, CORS)


async def test_a_missing_or_wrong_file_is_named_after_one_request(server: Server, chromium: Browser) -> None:
    manifest, step = "perceptron/manifest.json", "perceptron/step.onnx"
    cases = [
        (manifest, answer(b"", 404), "object_missing", "status 404"),
        (manifest, lambda: HTMLResponse(START_PAGE, headers=CORS), "object_missing", "sends a web page"),
        (manifest, lambda: Response(b"{}"), "object_unreachable", "Access-Control-Allow-Origin"),
        (manifest, answer(b'{"version": 1, "images": []}'), "model_invalid", "fedbus artifacts build"),
        (step, answer(b"", 404), "object_missing", "is missing"),
        (step, lambda: HTMLResponse(START_PAGE, headers=CORS), "object_missing", "is missing"),
        (step, answer(b"version https://git-lfs.github.com/spec/v1"), "object_corrupt", "whole folder"),
        (step, answer(bytes((PERCEPTRON / "step.onnx").stat().st_size)), "object_corrupt", "whole folder"),
    ]
    async with server.page(chromium) as page:
        for path, respond, code, cause in cases:
            server.answers, server.requests = {path: respond}, []
            error = await page.evaluate("failure(Model.load(`${other}/perceptron`))")
            assert error.startswith(f"{code}: {server.other}/{path} ")
            assert cause in error
            assert server.requests.count(path) == 1
        server.answers.clear()
        for content, cause in [
            (archive("", without="step.onnx"), "object_missing: step.onnx is missing"),
            (archive("a/", "b/"), "several models"),
            (archive("")[:-100], "not a ZIP file"),
        ]:
            assert cause in await page.evaluate("zip => failure(Model.load(blobOf(zip)))", encoded(content))


@pytest.mark.large
async def test_a_missing_engine_or_gpu_and_wrong_options_are_named(server: Server, chromium: Browser) -> None:
    binary = "package/ort-wasm-simd-threaded.wasm"
    async with server.page(chromium) as page:
        for respond in (answer(b"", 404), lambda: HTMLResponse(START_PAGE, headers=CORS)):
            server.answers[binary] = respond
            error = await page.evaluate("failure(Model.load('/perceptron'))")
            assert error.startswith(f"files: {server.other}/{binary} did not load")
        for options, cause in {
            "{ device: 'webgpu' }": "engine_unavailable: ort-webgpu cannot be used",
            "{ labels: ['a', 'b'] }": "Write `classes`",
            "{ classes: 'a, b' }": "Give an array",
            "{ classes: [...'abcdefghijk'] }": "11 classes for 10 outputs",
        }.items():
            assert cause in await page.evaluate(f"failure(Model.load('/perceptron', {options}))")


@pytest.mark.large
async def test_a_download_continues_after_an_error_and_ends_with_its_signal(server: Server, chromium: Browser) -> None:
    has_ended = asyncio.Event()

    async def stalling() -> AsyncIterator[bytes]:
        try:
            yield WHOLE[:100_000]
            await asyncio.Event().wait()
        finally:
            has_ended.set()

    async with server.page(chromium) as page:
        server.answers[WEIGHTS] = lambda: StreamingResponse(stalling())
        aborted = await page.evaluate("""() => {
          const stop = new AbortController(), onProgress = ({ loaded }) => loaded >= 100000 && stop.abort('enough');
          return failure(Model.load('/perceptron', { signal: stop.signal, onProgress }));
        }""")
        assert aborted == "enough"
        await asyncio.wait_for(has_ended.wait(), 60)
        responses = iter([Response(status_code=503), Response(WHOLE)])
        server.answers[WEIGHTS] = lambda: next(responses)
        assert_complete((await page.evaluate(LOAD, "/perceptron"))["progress"])


def fedbus(*arguments: str | Path) -> None:
    done = subprocess.run([Path(sys.executable).with_name("fedbus"), *arguments], capture_output=True, check=False)
    assert done.returncode == 0, done.stdout + done.stderr


TRAIN_AND_EXPORT = """async ([name, classes]) => {
  const model = await Model.load(`/${name}`, { classes }), X = [0, 1, 2, 3].map(bar);
  await model.fit(X, [0, 1, 0, 1], { epochs: 3 });
  const zip = await model.export(), again = await Model.load(zip);
  const describe = async one => [one.about.classes, await one.predict(X)];
  return [await base64(zip), await describe(model), await describe(again)];
}"""


async def test_an_export_loads_with_its_weights_and_classes(server: Server, chromium: Browser, tmp_path: Path) -> None:
    async with server.page(chromium) as page:
        packed, trained, loaded = await page.evaluate(TRAIN_AND_EXPORT, ["default", ["flat", "bag"]])
    assert loaded == trained
    assert loaded[0] == ["flat", "bag"]
    zipfile.ZipFile(io.BytesIO(base64.b64decode(packed))).extractall(tmp_path)
    first, *others = load_manifest(tmp_path).model.classes
    assert (first, others[-3:]) == ("flat", ["sneaker", "bag", "ankle boot"])


@pytest.mark.large
@pytest.mark.timeout(600)
@pytest.mark.parametrize("name", ["default", "perceptron", "head", "last-1"])
@pytest.mark.usefixtures("programs_with_fedbus")
@pytest.mark.full
async def test_a_run_continues_an_export_and_its_result_returns_to_the_page(
    server: Server, chromium: Browser, tmp_path: Path, name: str
) -> None:
    if name not in server.folders:
        options = {"backbone_dtype": "int8"} if name == "head" else {"engines": ("ort-training", "step", "step-half")}
        server.build(name, load_base(str(DEFAULT_ARTIFACTS / "base")), name, **options)
    artifacts, recording = tmp_path / "artifacts", tmp_path / "run.jsonl.gz"
    async with server.page(chromium) as page:
        packed, trained, loaded = await page.evaluate(TRAIN_AND_EXPORT, [name, None])
        assert loaded == trained
        zipfile.ZipFile(io.BytesIO(base64.b64decode(packed))).extractall(artifacts)
        fedbus("simulate", "--artifacts", artifacts, "--users=2", "--rounds=1", "--workers=1", "--record", recording)
        restore = "async file => (await model.restore(file), (await model.predict([bar(1)]))[0].map(p => p.score))"
        await page.evaluate("async name => { window.model = await Model.load(`/${name}`); }", name)
        bar = np.float32(await page.evaluate("[...bar(1).data]"))[::4].reshape(1, 1, 28, 28) / 127.5 - 1
        scores = []
        for number in (0, 1):
            out = server.root / f"{name}-{number}"
            fedbus("model", "export", recording, "--round", str(number), "-o", out)
            scores.append(await page.evaluate(restore, f"/{out.name}/parameters.f32"))
            session = onnxruntime.InferenceSession(out / "inference.onnx")
            logits = session.run(["logits"], {session.get_inputs()[0].name: bar})[0]
            expected = torch.from_numpy(logits[0]).softmax(0).sort(descending=True).values
            np.testing.assert_allclose(scores[-1], expected, atol=0.05 if name == "head" else 1e-4)
            # In this file, LoRA is merged, and the layers of a Vision Transformer have the names of the hub.
            if name in ("perceptron", "head"):
                assert await page.evaluate(restore, f"/{out.name}/model.safetensors") == scores[-1]
    assert scores[0] == pytest.approx([one["score"] for one in trained[1][1]], abs=0.05 if name == "head" else 1e-5)
    assert scores[1] != scores[0]
