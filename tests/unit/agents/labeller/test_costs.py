from __future__ import annotations

from typing import Literal

import numpy as np
import pytest

from fedbus.agents.core.schemas.run_config import LabellingSpec
from fedbus.agents.labeller.cache_keys import open_raw_labels
from fedbus.agents.labeller.costs import NO_COST, UNKNOWN_MODEL, dollars, estimate, image_tokens, read_models
from fedbus.agents.labeller.openai_provider import estimate_new
from fedbus.agents.labeller.prompt import Prompt
from fedbus.agents.labeller.settings import LabellerSettings
from tests.unit.agents.labeller.conftest import CLASSES, images

GPT_4O = read_models().facts("gpt-4o")
LUNA = read_models().facts("gpt-6-luna")


@pytest.mark.parametrize(
    ("height", "width", "tokens"),
    [
        (28, 28, 85 + 170),
        (512, 512, 85 + 170),
        (513, 512, 85 + 2 * 170),
        (1024, 1024, 85 + 4 * 170),
        (2048, 4096, 85 + 6 * 170),
        (4096, 8192, 85 + 6 * 170),
    ],
)
def test_high_detail_counts_tiles_of_the_shrunk_image(height: int, width: int, tokens: int):
    assert image_tokens(height, width, "high", GPT_4O) == tokens


def test_low_detail_costs_the_same_whatever_the_size():
    assert image_tokens(28, 28, "low", GPT_4O) == image_tokens(4000, 3000, "low", GPT_4O) == 85


@pytest.mark.parametrize(
    ("side", "detail", "tokens"),
    [
        (28, "low", 2),
        (256, "high", 77),
        (512, "low", 308),
        (4000, "low", 308),
        (1024, "high", 1229),
        (4000, "high", 3000),
    ],
)
def test_newer_models_count_patches(side: int, detail: Literal["low", "high"], tokens: int):
    assert image_tokens(side, side, detail, LUNA) == tokens


def test_an_estimate_is_an_upper_bound():
    prompt = Prompt(("cat", "dog"))
    total = estimate(11, np.zeros((28, 28, 3), np.uint8), prompt=prompt, facts=GPT_4O, images_per_request=5)
    assert (total.images, total.requests) == (11, 3)
    text = 3 * (len(prompt.system) + len(prompt.schema_text(5)))
    assert total.prompt_tokens > 11 * 85 + text / 4
    assert total.completion_tokens > 11 * len('"image_1":"I don\'t know",') / 4
    assert total.cost == GPT_4O.cost(total.prompt_tokens, total.completion_tokens)


def test_larger_requests_repeat_the_prompt_less_often():
    prompt = Prompt(tuple(f"class {index}" for index in range(1000)))
    costs = [
        estimate(100, np.zeros((224, 224, 3), np.uint8), prompt=prompt, facts=GPT_4O, images_per_request=k).cost
        for k in (1, 5, 20)
    ]
    assert costs[0] > costs[1] > costs[2] > 0


@pytest.mark.parametrize(
    ("amount", "text"), [(0, "$0.00"), (0.000021, "$0.000021"), (0.0015, "$0.0015"), (0.5, "$0.50"), (12.345, "$12.35")]
)
def test_small_sums_keep_two_digits(amount: float, text: str):
    assert dollars(amount) == text


def test_no_images_cost_nothing():
    prompt = Prompt(("cat", "dog"))
    none = estimate(0, np.zeros((28, 28, 3), np.uint8), prompt=prompt, facts=GPT_4O, images_per_request=5)
    assert none == NO_COST
    unknown = estimate(1, np.zeros((28, 28, 3), np.uint8), prompt=prompt, facts=UNKNOWN_MODEL, images_per_request=5)
    assert (NO_COST + unknown).cost is None


def test_the_prompt_version_changes_with_classes_and_detail_only():
    version = Prompt(("cat", "dog")).version
    assert version == Prompt(("cat", "dog")).version
    assert len({version, Prompt(("cat", "dogs")).version, Prompt(("cat", "dog"), "high").version}) == 3
    assert len(version) <= 64


def test_a_long_prompt_costs_more_unless_it_comes_from_the_cache():
    assert LUNA.cost(1_023, 0) == pytest.approx(1_023 * 0.1e-6)
    assert LUNA.cost(1_024, 0) == pytest.approx(1_024 * 0.125e-6)
    assert LUNA.cost(3_000, 10, cached=2_000) == pytest.approx(1_000 * 0.125e-6 + 2_000 * 0.01e-6 + 10 * 0.5e-6)
    assert LUNA.cost(3_000, 0, cached=9_000) == pytest.approx(3_000 * 0.01e-6)
    assert LUNA.cost(3_000, 0, written=2_000) == pytest.approx(2_000 * 0.125e-6 + 1_000 * 0.1e-6)
    assert LUNA.cost(3_000, 0, cached=2_000, written=0) == pytest.approx(2_000 * 0.01e-6 + 1_000 * 0.1e-6)
    assert GPT_4O.cost(3_000, 0) == pytest.approx(3_000 * 2.5e-6)


@pytest.mark.parametrize(("side", "price"), [(28, 0.1e-6), (512, 0.125e-6)])
def test_an_estimate_has_the_price_of_cache_writes_only_for_long_requests(side: int, price: float):
    found = estimate(400, np.zeros((side, side, 3), np.uint8), Prompt(("a", "b"), "low"), LUNA, 4)
    assert found.cost == pytest.approx(found.prompt_tokens * price + found.completion_tokens * 0.5e-6)


def test_an_image_that_two_users_have_is_estimated_once(tmp_path):
    prompt, spec = Prompt(CLASSES), LabellingSpec(provider="openai")
    settings = LabellerSettings(cache=tmp_path / "labels.sqlite")
    seen = set()
    with open_raw_labels(prompt, spec.model, settings) as cache:
        first = estimate_new(images(1, 2), seen, cache, prompt, spec, settings)
        second = estimate_new(images(2, 3), seen, cache, prompt, spec, settings)
    assert (first.images, second.images) == (2, 1)
