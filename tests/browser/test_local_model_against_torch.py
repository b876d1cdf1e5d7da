"""``Model`` of fedbus-client trains and predicts as PyTorch does, and exchanges weights with it."""

from __future__ import annotations

import copy
from collections.abc import AsyncIterator, Callable, Mapping
from dataclasses import replace
from pathlib import Path
from typing import Any

import numpy as np
import pytest
import pytest_asyncio
import torch
from playwright.async_api import Browser, Page
from safetensors.torch import save
from torch import Tensor, nn
from torch.nn.functional import cross_entropy, mse_loss
from transformers import DistilBertConfig, DistilBertForSequenceClassification

from fedbus.agents.runtime.bundled_files import DEFAULT_ARTIFACTS
from fedbus.artifacts.lora_weights import merge_lora
from fedbus.artifacts.model_specs import TargetScale
from fedbus.artifacts.sources.declared_model import Images, Model, Text, Vectors, with_labels
from fedbus.artifacts.sources.image_classifier import load_base
from fedbus.artifacts.sources.text_models import load_text_classifier
from fedbus.data.tokens import BYTES, TOKENIZER_NAME, open_tokenizer
from tests.browser.local_models import Server, encoded, static_server, weights_in
from tests.browser.test_engine_agreement import SPLIT_TOLERANCE
from tests.unit.artifacts.optimizers import DecoupledSgd, OrtAdamW
from tests.unit.artifacts.test_text_classifier import SIZES, WORDS, with_tokenizer

pytestmark = pytest.mark.asyncio(loop_scope="session")

ADAMW_TOLERANCE = 1e-3
"""Largest relative norm of the difference of two updates, as in test_optimizers_against_torch.py."""
EPOCHS, BATCH, RATE = 3, 4, 0.05
FIT = """async ({ name, examples, labels, device, learningRate, epochs, batchSize }) => {
  const model = (window.model = await Model.load(`${other}/${name}`, { device }));
  const given = (window.given = model.about.input === 'images' ? examples.map(imageOf) : examples);
  const steps = [];
  const options = { epochs, batchSize, learningRate, shuffle: false, onStep: ({ loss }) => steps.push(loss) };
  return {
    epochs: await model.fit(given, labels, { ...options, validation: [given, labels] }),
    steps,
    evaluation: await model.evaluate(given, labels),
    predictions: await model.predict(given, { top: Infinity }),
    saved: await base64(await model.save()),
    about: model.about,
  };
}"""
TEXTS = ["You have won", "Shall we meet", "a prize", "we have won a prize You have won a prize", "meet Zoë", "You"]


@pytest_asyncio.fixture(scope="module", loop_scope="session")
async def server(tmp_path_factory: pytest.TempPathFactory, client_page: Path) -> AsyncIterator[Server]:
    async with static_server(tmp_path_factory.mktemp("models"), client_page) as started:
        yield started


async def fit(page: Page, name: str, examples: Any, labels: Any, device: str = "wasm", rate: float = RATE) -> Any:
    settings = {"device": device, "learningRate": rate, "epochs": EPOCHS, "batchSize": BATCH}
    return await page.evaluate(FIT, {"name": name, "examples": examples, "labels": labels, **settings})


def train(
    module: nn.Module, loss_of: Callable[[slice], Tensor], count: int, optimizer: Any = DecoupledSgd, rate: float = RATE
) -> list[float]:
    """Train as ``FIT`` does, and return the loss of each step."""
    steps, losses = optimizer([tensor for tensor in module.parameters() if tensor.requires_grad], rate, 0.0), []
    for start in [*range(0, count, BATCH)] * EPOCHS:
        steps.zero_grad()
        loss = loss_of(slice(start, start + BATCH))
        loss.backward()
        steps.step()
        losses.append(loss.item())
    return losses


def differences(saved: str, module: nn.Module, initial: Mapping[str, Tensor]) -> tuple[Tensor, Tensor]:
    """Return how the saved weights differ from the module's, and how those differ from the initial ones."""
    weights, trained = weights_in(saved), module.state_dict()
    assert {name for name, tensor in module.named_parameters() if tensor.requires_grad} <= weights.keys()
    assert all(weights[name].shape == trained[name].shape for name in weights)
    difference, change = (
        torch.cat([(of[name] - trained[name]).flatten() for name in weights]) for of in (weights, initial)
    )
    return difference, change


def assert_same_weights(saved: str, module: nn.Module, initial: Mapping[str, Tensor]) -> None:
    difference, change = differences(saved, module, initial)
    assert difference.abs().max() < SPLIT_TOLERANCE * change.abs().max()


def assert_same_outputs(result: Any, logits: Tensor, labels: list[int]) -> None:
    """Compare the predictions and scores of the trained model with torch's logits."""
    classes = result["about"]["classes"]
    # `predict` reads a long text in pieces. Like training and `evaluate`, torch has got only its beginning.
    whole = [index for index, row in enumerate(result["predictions"]) if "pieces" not in row[0]]
    assert whole
    rows = [result["predictions"][index] for index in whole]
    scores = [[{one["label"]: one["score"] for one in row}[name] for name in classes] for row in rows]
    np.testing.assert_allclose(scores, logits[whole].softmax(1).detach(), atol=1e-4)
    assert [classes.index(row[0]["label"]) for row in rows] == logits[whole].argmax(1).tolist()
    targets = torch.tensor(labels)
    accuracy = (logits.argmax(1) == targets).double().mean().item()
    expected = pytest.approx({"loss": cross_entropy(logits, targets).item(), "accuracy": accuracy}, rel=1e-4)
    assert result["evaluation"] == expected
    assert result["epochs"][-1]["validation"] == expected


def random_images(count: int, side: int) -> tuple[list[Any], Tensor, list[int]]:
    """Return grey images as rows, the same as a model's inputs, and labels."""
    images = np.random.default_rng(1).integers(0, 256, (count, side, side))
    inputs = torch.from_numpy((images[:, None] / 255 - 0.5) / 0.5).float()
    return images.tolist(), inputs, [index % 3 for index in range(count)]


@pytest.mark.large
@pytest.mark.parametrize("engine", ["wasm", "webgpu"])
@pytest.mark.parametrize("optimizer", ["sgd", "adamw"])
@pytest.mark.in_ci("sgd-wasm")
async def test_a_cnn_learns_as_in_torch(
    server: Server, chromium_for_engine: Browser, optimizer: str, engine: str
) -> None:
    torch.manual_seed(1)
    # The second convolution is large enough for Winograd's method.
    layers = nn.Conv2d(1, 16, 3), nn.ReLU(), nn.MaxPool2d(2), nn.Conv2d(16, 16, 3), nn.Tanh(), nn.Flatten()
    module = nn.Sequential(*layers, nn.Linear(400, 3))
    initial, name = copy.deepcopy(module.state_dict()), f"cnn-{optimizer}-{engine}"
    server.build(name, Model(module, Images(16, channels=1), ["a", "b", "c"]), optimizer=optimizer)
    images, inputs, labels = random_images(11, 16)
    reference, rate = (DecoupledSgd, RATE) if optimizer == "sgd" else (OrtAdamW, 0.003)
    losses = train(module, lambda at: cross_entropy(module(inputs[at]), torch.tensor(labels[at])), 11, reference, rate)
    async with server.page(chromium_for_engine) as page:
        result = await fit(page, name, images, labels, engine, rate)
    assert f" {engine}" in result["about"]["engine"]
    assert result["steps"] == pytest.approx(losses, rel=1e-4)
    means = np.reshape(losses, (EPOCHS, 3)) @ [4, 4, 3] / 11
    assert [epoch["loss"] for epoch in result["epochs"]] == pytest.approx(means.tolist(), rel=1e-4)
    difference, change = differences(result["saved"], module, initial)
    print(f"{name}: {difference.abs().max() / change.abs().max():.1e}, in norm {difference.norm() / change.norm():.1e}")
    if optimizer == "sgd":
        assert_same_weights(result["saved"], module, initial)
    assert difference.norm() < ADAMW_TOLERANCE * change.norm()
    assert_same_outputs(result, module(inputs), labels)
    module.load_state_dict(weights_in(result["saved"]))


@pytest.mark.large
async def test_frozen_layers_stay_and_a_whole_state_dict_is_restored(server: Server, chromium: Browser) -> None:
    torch.manual_seed(2)
    module = nn.Sequential(nn.Linear(5, 8), nn.Tanh(), nn.Linear(8, 3))
    initial, labels, inputs = copy.deepcopy(module.state_dict()), [0, 1, 2] * 3, torch.randn(9, 5)
    server.build("head", Model(module, Vectors(5), 3), "head")
    untrained = module(inputs).softmax(1).max(1).values.tolist()
    module[0].requires_grad_(False)
    train(module, lambda at: cross_entropy(module(inputs[at]), torch.tensor(labels[at])), 9)
    async with server.page(chromium) as page:
        result = await fit(page, "head", inputs.tolist(), labels)
        restore = "async file => (await model.restore(blobOf(file)), (await model.predict(given)).map(p => p[0].score))"
        assert await page.evaluate(restore, encoded(save(initial))) == pytest.approx(untrained, rel=1e-5)
    assert weights_in(result["saved"]).keys() == {"2.weight", "2.bias"}
    assert_same_weights(result["saved"], module, initial)
    assert_same_outputs(result, module(inputs), labels)


@pytest.mark.large
@pytest.mark.full
async def test_batch_norms_learn_their_statistics_as_in_torch(server: Server, chromium: Browser) -> None:
    torch.manual_seed(3)
    module = nn.Sequential(nn.Linear(5, 8), nn.BatchNorm1d(8), nn.ReLU(), nn.Linear(8, 3))
    initial, labels, inputs = copy.deepcopy(module.state_dict()), [0, 1, 2] * 4, torch.randn(12, 5)
    server.build("norms", Model(module, Vectors(5), 3))
    train(module.train(), lambda at: cross_entropy(module(inputs[at]), torch.tensor(labels[at])), 12)
    async with server.page(chromium) as page:
        result = await fit(page, "norms", inputs.tolist(), labels)
    assert initial.keys() - weights_in(result["saved"]).keys() == {"1.num_batches_tracked"}
    assert_same_weights(result["saved"], module, initial)
    assert_same_outputs(result, module.eval()(inputs), labels)
    module.load_state_dict(weights_in(result["saved"]))


@pytest.mark.large
async def test_saved_lora_matrices_merge_into_the_base_model(server: Server, chromium: Browser) -> None:
    images, inputs, labels = random_images(6, 28)
    async with server.page(chromium) as page:
        result = await fit(page, "default", images, labels)
    module, saved = load_base(str(DEFAULT_ARTIFACTS / "base")).module, weights_in(result["saved"])
    assert all(tensor.any() for tensor in saved.values())
    merged = merge_lora({name: tensor.numpy() for name, tensor in (module.state_dict() | saved).items()})
    module.load_state_dict({name: torch.from_numpy(values) for name, values in merged.items()})
    assert_same_outputs(result, module(inputs).logits, labels)


@pytest.mark.large
@pytest.mark.full
async def test_a_regression_target_is_learned_exactly_also_between_and_beyond_its_levels(
    server: Server, chromium: Browser
) -> None:
    torch.manual_seed(4)
    module = nn.Sequential(nn.Linear(3, 8), nn.Tanh(), nn.Linear(8, 1))
    initial, inputs = copy.deepcopy(module.state_dict()), torch.randn(10, 3)
    levels, target_scale = ["60", "90", "100", "105", "140"], TargetScale(mean=100, deviation=20)
    server.build("price", with_labels(Model(module, Vectors(3)), levels, target_scale))
    prices = 100 + 50 * inputs[:, :1]
    assert prices.min() < 60 or prices.max() > 140
    losses = train(module, lambda at: mse_loss(module(inputs[at]), (prices[at] - 100) / 20), 10)
    async with server.page(chromium) as page:
        result = await fit(page, "price", inputs.tolist(), prices.flatten().tolist())
        assert "Give numbers" in await page.evaluate("failure(model.fit([[1, 2, 3]], ['90']))")
    assert result["steps"] == pytest.approx(losses, rel=1e-4, abs=1e-5)
    assert_same_weights(result["saved"], module, initial)
    estimates = 100 + 20 * module(inputs).detach()
    assert [one["value"] for (one,) in result["predictions"]] == pytest.approx(estimates.flatten().tolist(), rel=1e-5)
    error = mse_loss(estimates, prices).item()
    expected = {"loss": error / 20**2, "accuracy": 1 - error / prices.var(correction=0).item()}
    assert result["evaluation"] == pytest.approx(expected, rel=1e-4)


@pytest.mark.large
async def test_a_classifier_of_bytes_learns_as_in_torch(server: Server, chromium: Browser) -> None:
    torch.manual_seed(5)
    module = nn.Sequential(nn.Embedding(256, 4), nn.Flatten(), nn.Linear(48, 2))
    initial, texts, labels = copy.deepcopy(module.state_dict()), [*TEXTS, ""], [1, 0, 1, 1, 0, 0, 0]
    server.build("bytes", Model(module, Text(12, vocabulary=256), ["ham", "spam"]))
    ids = torch.from_numpy(open_tokenizer().encode_texts(texts, 12)).long().clamp(min=0)
    train(module, lambda at: cross_entropy(module(ids[at]), torch.tensor(labels[at])), len(texts))
    async with server.page(chromium) as page:
        result = await fit(page, "bytes", texts, [["ham", "spam"][label] for label in labels])
    assert_same_weights(result["saved"], module, initial)
    assert_same_outputs(result, module(ids), labels)


@pytest.mark.large
@pytest.mark.full
async def test_a_hugging_face_text_classifier_saves_the_names_of_its_module(
    server: Server, chromium: Browser, tmp_path: Path
) -> None:
    torch.manual_seed(6)
    config = DistilBertConfig(dim=16, n_layers=1, n_heads=2, hidden_dim=8, id2label={0: "ham", 1: "spam"}, **SIZES)
    module = DistilBertForSequenceClassification(config).eval()
    module.save_pretrained(tmp_path)
    server.build("bert", load_text_classifier(str(with_tokenizer(tmp_path)), tokens=8))
    initial, labels = copy.deepcopy(module.state_dict()), [1, 0, 1, 1, 0, 0]
    ids = torch.from_numpy(open_tokenizer(tmp_path).encode_texts(TEXTS, 8)).long().clamp(min=0)
    train(module, lambda at: cross_entropy(module(ids[at], ids[at] > 0).logits, torch.tensor(labels[at])), len(TEXTS))
    async with server.page(chromium) as page:
        result = await fit(page, "bert", TEXTS, labels)
        restore = "async file => (await model.restore(blobOf(file)), base64(await model.save()))"
        restored = weights_in(await page.evaluate(restore, encoded((tmp_path / "model.safetensors").read_bytes())))
        assert await page.evaluate(restore, result["saved"]) == result["saved"]
    assert all(torch.equal(restored[name], initial[name]) for name in initial)
    assert_same_weights(result["saved"], module, initial)
    assert_same_outputs(result, module(ids, ids > 0).logits, labels)
    module.load_state_dict(weights_in(result["saved"]))


@pytest.mark.large
@pytest.mark.parametrize("tokens", ["bytes", "tokenizer", "ids"])
@pytest.mark.in_ci("tokenizer")
async def test_a_language_model_learns_as_in_torch(
    server: Server, chromium: Browser, tmp_path: Path, tokens: str
) -> None:
    torch.manual_seed(7)
    classes = BYTES if tokens == "bytes" else WORDS
    module = nn.Sequential(nn.Embedding(len(classes), 6), nn.Tanh(), nn.Linear(6, len(classes)))
    initial, file = copy.deepcopy(module.state_dict()), with_tokenizer(tmp_path) / TOKENIZER_NAME
    described = replace(Text(2), tokenizer=file) if tokens == "tokenizer" else Text(2)
    server.build(f"next-{tokens}", Model(module, described, classes))
    texts, following = TEXTS[:5], [" ", "\n", "1", "a", "\\x09"] if tokens == "bytes" else [" a", "we", "won", "a", 4]
    labels = [32, 10, 49, 97, 9] if tokens == "bytes" else [10, 8, 6, 10, 4]
    encode = open_tokenizer(None if tokens == "bytes" else file).encode
    ids = torch.tensor([[*encode(text)[-2:], label] for text, label in zip(texts, labels, strict=True)]).long()
    train(module, lambda at: cross_entropy(module(ids[at, :2]).flatten(0, 1), ids[at, 1:].flatten()), 5)
    async with server.page(chromium) as page:
        given = ([encode(text).tolist() for text in texts], labels) if tokens == "ids" else (texts, following)
        result = await fit(page, f"next-{tokens}", *given)
        short = await page.evaluate("failure(model.predict(['a']))")
        assert ("has no tokenizer" if tokens == "ids" else "continues 2 tokens, and example 0 has 1") in short
        assert "not one token" in await page.evaluate("failure(model.fit([[1, 2]], ['You have']))")
        assert "not a token id" in await page.evaluate("failure(model.predict([[1, 256]]))")
    assert_same_weights(result["saved"], module, initial)
    assert_same_outputs(result, module(ids[:, :2])[:, -1], labels)
