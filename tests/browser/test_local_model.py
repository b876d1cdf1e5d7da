"""``Model`` of fedbus-client in a page of another origin: examples, options, calls that overlap or end early."""

from __future__ import annotations

import io
from collections.abc import AsyncIterator
from pathlib import Path

import pytest
import pytest_asyncio
from PIL import Image
from playwright.async_api import Browser, Page
from starlette.responses import Response
from torch import nn

from fedbus.artifacts.sources.declared_model import Model, Vectors
from tests.browser.conftest import SMALL_DEVICE
from tests.browser.local_models import CORS, Server, encoded, static_server

pytestmark = pytest.mark.asyncio(loop_scope="session")

PREPARE = """async () => {
  window.y = Array.from({ length: 22 }, (_, at) => at % 2);
  window.X = y.map((_, at) => bar(at));
  window.model = await Model.load(`${other}/perceptron`, { classes: ['flat', 'upright'] });
  window.initial = await model.save();
  window.digest = async (of = model) =>
    new Uint32Array(await crypto.subtle.digest('SHA-256', await (await of.save()).arrayBuffer())).join();
}"""


@pytest_asyncio.fixture(scope="module", loop_scope="session")
async def server(tmp_path_factory: pytest.TempPathFactory, client_page: Path) -> AsyncIterator[Server]:
    async with static_server(tmp_path_factory.mktemp("models"), client_page) as started:
        yield started


@pytest_asyncio.fixture(scope="module", loop_scope="session")
async def shared_page(server: Server, chromium: Browser) -> AsyncIterator[Page]:
    async with server.page(chromium) as opened:
        await opened.evaluate(PREPARE)
        yield opened


@pytest_asyncio.fixture(loop_scope="session")
async def page(shared_page: Page) -> Page:
    """Return a page with the untrained perceptron as ``model``, and bars ``X`` with their labels ``y``."""
    await shared_page.evaluate("model.restore(initial)")
    return shared_page


async def test_every_kind_of_image_gives_the_same_prediction(page: Page, server: Server) -> None:
    upright = Image.new("RGB", (28, 28))
    upright.paste("white", (8, 0, 16, 28))
    exif, turned, plain = Image.Exif(), io.BytesIO(), io.BytesIO()
    exif[0x0112] = 6
    upright.transpose(Image.Transpose.ROTATE_90).save(turned, "JPEG", exif=exif, quality=100, subsampling=0)
    upright.save(plain, "PNG")
    server.answers["private.png"] = lambda: Response(plain.getvalue(), media_type="image/png")
    scores, errors = await page.evaluate(
        """async ([png, jpeg]) => {
      const img = src => Object.assign(new Image(), { src: src instanceof Blob ? URL.createObjectURL(src) : src });
      const bitmap = await createImageBitmap(blobOf(png));
      const drawn = (canvas, image = bitmap) => (canvas.getContext('2d').drawImage(image, 0, 0), canvas);
      const empty = () => Object.assign(document.createElement('canvas'), { width: 28, height: 28 });
      const canvas = drawn(empty());
      const video = Object.assign(document.createElement('video'), { srcObject: canvas.captureStream(), muted: true });
      const frame = new Promise(resolve => video.requestVideoFrameCallback(resolve));
      await Promise.all([video.play(), frame, drawn(canvas)]);
      const svg = size => new Blob([`<svg xmlns="http://www.w3.org/2000/svg" ${size} viewBox="0 0 28 28">
        <rect width="28" height="28"/><rect x="8" width="8" height="28" fill="#fff"/></svg>`],
        { type: 'image/svg+xml' });
      const chosen = new DataTransfer();
      chosen.items.add(new File([blobOf(png)], 'bar.png'));
      const kinds = {
        blob: blobOf(png), turned: blobOf(jpeg), img: img(blobOf(png)), turnedImg: img(blobOf(jpeg)), bitmap, canvas,
        offscreen: drawn(new OffscreenCanvas(28, 28)), video, frame: new VideoFrame(bitmap, { timestamp: 0 }),
        pixels: canvas.getContext('2d').getImageData(0, 0, 28, 28), svg: img(svg('width="28" height="28"')),
      };
      await model.fit(X, y);
      const score = examples =>
        model.predict(examples).then(([all]) => all.find(p => p.label === 'flat').score, String);
      const scores = { list: await score(chosen.files), flat: await score([bar(4)]) };
      for (const [name, image] of Object.entries(kinds)) scores[name] = await score([image]);
      kinds.frame.close();
      const foreign = img(`${other}/private.png`);
      await foreign.decode();
      const wrong = [drawn(empty(), foreign), foreign, new File(['a,b'], 'notes.csv'), img('/missing.png'),
        document.createElement('video'), img(svg('')), 'cat.png', null];
      return [scores, await Promise.all(wrong.map(example => failure(model.predict([bar(0), example]))))];
    }""",
        [encoded(plain.getvalue()), encoded(turned.getvalue())],
    )
    assert abs(scores.pop("flat") - scores["blob"]) > 0.1
    assert scores == pytest.approx(dict.fromkeys(scores, scores["blob"]), abs=0.01)
    causes = ["crossorigin"] * 2 + ["1 (notes.csv)"] + ["1 shows no image"] * 3 + ["not their addresses"] * 2
    for error, cause in zip(errors, causes, strict=True):
        assert error.startswith("examples: ")
        assert cause in error


REFUSED = {
    "fit(X, y, { epoch: 3 })": "options: `fit` has no option `epoch`. Write `epochs`.",
    "fit(X, y, { batch_size: 3 })": "Write `batchSize`.",
    "fit(X, y, { lr: 0.1 })": "Write `learningRate`.",
    "fit(X, y, { validationSplit: 0.1 })": "Write `validation`.",
    "fit(X, y, { callbacks: { onEpochEnd() {} } })": "Write `onEpoch`.",
    "predict(X, { top_k: 1 })": "Write `top`.",
    "fit(X, y, 10)": "options: The options of `fit` must be an object.",
    "fit(X, y, { epochs: '3' })": "Convert the text",
    "fit(X, y, { validation: { X, y } })": "options: `validation` must be",
    "fit(X, y, { validation: [X, [1]] })": "labels: In `validation`, there are 1 labels for 22 examples.",
    "fit(X, y.map(() => 'cat'))": 'labels: Label 0 is "cat", but the 2 classes are "flat", "upright".',
    "fit(X, y.map(() => 2))": "labels: Label 0 is 2",
    "fit([], [])": "examples: There are no examples.",
    "fit(X)": "labels: The labels are not a list.",
    "predict(X[0])": "examples: The examples are not a list.",
    "predict(Array(1_000_001).fill(initial))": "examples: 1000001 examples are more than 1000000.",
    "fit(X, y, { learningRate: 1e30, batchSize: 2 })": "diverged: ",
    "restore(initial.slice(0, 5000))": "weights: ",
    "restore(new Blob(['PK']))": "weights: The weights are neither safetensors nor 101770 numbers",
    "restore(new Float32Array(101770).fill(NaN))": "weights: The weights have a NaN",
    "restore('/default/base/model.safetensors')": "the tensor hidden.weight is missing",
    "restore('/nothing')": "object_missing: ",
}


async def test_mistakes_are_refused_with_advice_and_leave_the_weights(page: Page) -> None:
    before = await page.evaluate("digest()")
    errors = {call: await page.evaluate(f"failure(model.{call})") for call in REFUSED}
    assert {call: error for call, error in errors.items() if REFUSED[call] not in error} == {}
    assert await page.evaluate("digest()") == before
    await page.evaluate("model.restore(new Float32Array(101770).fill(-1e30))")
    assert "The outputs for example 0 are not finite" in await page.evaluate("failure(model.predict(X))")


async def test_the_same_calls_give_the_same_model_and_validation_changes_nothing(page: Page) -> None:
    same, validated, seeded, reseeded = await page.evaluate("""async () => {
      const first = await Model.load(`${other}/perceptron`), second = await Model.load(`${other}/perceptron`);
      const both = work => Promise.all([first, second].map(async (one, at) => (await work(one, at), digest(one))));
      const options = { epochs: 2, batchSize: 4 };
      const digests = [
        await both(one => Promise.all([one.fit(X, y, options), one.fit(X, y, { ...options, validation: 0.2 })])),
        await both((one, at) => one.fit(X, y, at ? { ...options, validation: [X.slice(3), y.slice(3)] } : options)),
        await both(async (one, at) => (at && (await one.predict(X)), one.fit(X, y, { ...options, seed: 1 }))),
        await both((one, at) => one.fit(X, y, { ...options, seed: at })),
      ];
      first.close(), second.close();
      return digests;
    }""")
    assert [len(set(digests)) for digests in (same, validated, seeded, reseeded)] == [1, 1, 1, 2]


async def test_calls_wait_for_each_other_and_report_their_progress(page: Page) -> None:
    before, epochs, after, progress, steps = await page.evaluate("""async () => {
      const progress = [], steps = [];
      const options = { epochs: 3, batchSize: 8, validation: [X.slice(0, 4), y.slice(0, 4)] };
      const listeners = { onProgress: one => progress.push(one), onStep: one => steps.push([one.step, one.steps]) };
      const calls = [model.evaluate(X, y), model.fit(X, y, { ...options, ...listeners }), model.evaluate(X, y)];
      return [...(await Promise.all(calls)), progress, steps];
    }""")
    assert after["loss"] < before["loss"] / 2
    assert [epoch["epoch"] for epoch in epochs] == [1, 2, 3]
    assert progress == [{"loaded": 22, "total": 26}, {"loaded": 26, "total": 26}]
    assert steps == [[step, 9] for step in range(1, 10)]


async def test_a_signal_or_a_throwing_callback_ends_a_call(page: Page) -> None:
    ended = await page.evaluate("""async () => {
      const [running, waiting, converting] = [0, 1, 2].map(() => new AbortController());
      const before = await digest(), ended = {};
      let onStep;
      const stepped = new Promise(resolve => (onStep = resolve));
      const endless = failure(model.fit(X, y, { epochs: 1e6, batchSize: 4, signal: running.signal, onStep }));
      const behind = failure(model.predict(X, { signal: waiting.signal }));
      const queued = digest();
      await stepped;
      // The page draws frames while the model trains.
      for (let frame = 0; frame < 3; frame++) await new Promise(requestAnimationFrame);
      waiting.abort('waiting');
      ended.behind = await behind;
      running.abort('running');
      ended.endless = await endless;
      const learned = await queued;
      ended.early = await failure(model.fit(X, y, { signal: AbortSignal.abort('early') }));
      ended.keepsSteps = learned !== before && learned === (await digest());
      ended.thrown = await failure(model.fit(X, y, { epochs: 1e6, onEpoch() { throw new Error('mine'); } }));
      // Converting these images would take minutes.
      const photos = Array(100_000).fill(new ImageData(2000, 2000));
      const many = failure(model.predict(photos, { signal: converting.signal }));
      setTimeout(() => converting.abort('converting'));
      return { ...ended, many: await many };
    }""")
    assert ended == {
        "behind": "waiting",
        "endless": "running",
        "early": "early",
        "keepsSteps": True,
        "thrown": "Error: mine",
        "many": "converting",
    }


async def test_closing_ends_running_waiting_and_later_calls(page: Page) -> None:
    errors = await page.evaluate("""async () => {
      const second = await Model.load(`${other}/perceptron`);
      const calls = [second.fit(X, y, { epochs: 1e6, onStep: () => second.close() }), second.save()].map(failure);
      return [...(await Promise.all(calls)), await failure(second.predict(X)), await failure(model.predict(X))];
    }""")
    assert errors == ["closed: The model was closed. Load the model again."] * 3 + ["no error"]


@pytest.mark.large
@pytest.mark.parametrize("count", [100_000, 1_000_000])
@pytest.mark.full
async def test_many_vectors_are_accepted_and_copied_when_the_call_begins(
    server: Server, page: Page, count: int
) -> None:
    server.build("vectors", Model(nn.Sequential(nn.Linear(2, 3)), Vectors(2), ["1", "2", "3"]))
    result = await page.evaluate(
        """async count => {
      const small = await Model.load('/vectors', { classes: new Proxy(['1', '2', '3'], {}) });
      const reused = Float32Array.of(1, 2), first = small.predict([reused]);
      reused.fill(-5);
      const predictions = [await first, await small.predict([new Proxy([1, 2], {})]), await small.predict([reused])];
      const many = Array.from({ length: count }, (_, at) => [at % 2, 1]), labels = many.map(([x]) => `${x + 1}`);
      const [epoch] = await small.fit(many, labels, { batchSize: 1000, learningRate: 1, validation: 0.001 });
      const vectors = [[1], [1, NaN], [1, '2'], [1, 1e39]];
      const wrong = [small.fit([[1, 2]], [1]), ...vectors.map(one => small.predict([one]))];
      return { predictions, epoch, errors: await Promise.all(wrong.map(failure)) };
    }""",
        count,
    )
    first, same, other = result["predictions"]
    assert first == same != other
    assert result["epoch"]["validation"]["accuracy"] == 1
    causes = ['the class "1" has the index 0', "has 1 values", *["Value 1 of example 0 is not a finite number"] * 3]
    assert all(cause in error for cause, error in zip(causes, result["errors"], strict=True)), result["errors"]


LOSE_GPU = """(step, read) => {
  const { requestDevice } = GPUAdapter.prototype, { mapAsync } = GPUBuffer.prototype, post = postMessage.bind(self);
  let device, reads = NaN;
  GPUAdapter.prototype.requestDevice = async function (...args) {
    return (device = await requestDevice.apply(this, args));
  };
  GPUBuffer.prototype.mapAsync = function (...args) {
    if (reads++ === read) device.destroy();
    return mapAsync.apply(this, args);
  };
  self.postMessage = message => (post(message), message.value?.step === step && (reads = 0));
}"""
"""Makes a worker destroy its GPU when it reads from it after a step. ``read`` counts from 0."""


@pytest.mark.large
@pytest.mark.parametrize(("step", "read"), [(5, 0), (6, 1)], ids=["in a step", "in a validation"])
@pytest.mark.full
async def test_the_cpu_continues_a_training_whose_gpu_is_lost(
    server: Server, chromium_with_gpu: Browser, client_page: Path, step: int, read: int
) -> None:
    # An epoch has three steps. After its last one, the worker reads the parameters, and then the validation's outputs.
    worker = f"({LOSE_GPU})({step}, {read});\n{(client_page / 'client-worker.js').read_text()}"
    async with server.page(chromium_with_gpu) as page:
        server.answers["package/client-worker.js"] = lambda: Response(
            worker, media_type="text/javascript", headers=CORS
        )
        await page.evaluate(PREPARE)
        first, last, epochs, expected = await page.evaluate("""async () => {
          const onGpu = await Model.load(`${other}/perceptron`, { device: 'webgpu', classes: model.about.classes });
          const first = onGpu.about, options = { epochs: 3, batchSize: 8, learningRate: 0.005, validation: [X, y] };
          const epochs = await onGpu.fit(X, y, options);
          return [first, onGpu.about, epochs, await model.fit(X, y, options)];
        }""")
    assert "webgpu" in first["engine"]
    assert "wasm" in last["engine"]
    assert "it failed" in last["reason"]
    for ours, theirs in zip(epochs, expected, strict=True):
        assert ours["loss"] == pytest.approx(theirs["loss"], rel=1e-2)
        assert ours["validation"] == pytest.approx(theirs["validation"], rel=1e-2)


async def test_a_device_that_refuses_to_reserve_4_gib_trains(
    server: Server, chromium: Browser, client_page: Path
) -> None:
    script = SMALL_DEVICE + (client_page / "client-worker.js").read_text()
    server.answers["package/client-worker.js"] = lambda: Response(script, headers=CORS, media_type="text/javascript")
    async with server.page(chromium) as page:
        await page.evaluate(PREPARE)
        assert await page.evaluate("failure(model.fit(X, y))") == "no error"
