from __future__ import annotations

import math
from typing import Literal

import numpy as np
import pytest

from fedbus.agents.core.schemas.run_config import LabellingSpec
from fedbus.agents.labeller.cache_keys import open_raw_labels
from fedbus.agents.labeller.costs import (
    NO_COST,
    UNKNOWN_MODEL,
    Estimate,
    ModelFacts,
    dollars,
    estimate,
    image_tokens,
    read_models,
)
from fedbus.agents.labeller.openai_provider import estimate_new
from fedbus.agents.labeller.prompt import Prompt
from fedbus.agents.labeller.settings import LabellerSettings
from tests.unit.agents.labeller.conftest import CLASSES, images

GPT_4O = read_models().facts("gpt-4o")
LUNA = read_models().facts("gpt-6-luna")
PRICED = ModelFacts(input=2, output=7, cache_read=0.5, cache_write=3, image_base=11, image_patch=1.5)


@pytest.mark.parametrize(
    ("height", "width", "tokens"),
    [
        (28, 28, 85 + 170),
        (512, 512, 85 + 170),
        (513, 512, 85 + 2 * 170),
        (1024, 1024, 85 + 4 * 170),
        (2048, 4096, 85 + 6 * 170),
        (4096, 8192, 85 + 6 * 170),
        (600, 6000, 85 + 4 * 170),
        (6000, 600, 85 + 4 * 170),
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


@pytest.mark.parametrize(("count", "requests", "writes"), [(3, 1, 1), (11, 3, 2), (23, 5, 2)])
def test_an_estimate_counts_the_text_for_each_request_and_the_pixels_for_each_image(
    count: int, requests: int, writes: int
):
    prompt = Prompt(tuple(f"class {index}" for index in range(1000)))
    text = math.ceil(len(prompt.system + prompt.schema_text(min(count, 5))) / 3) + 24
    # At low detail, the image is shrunk to 128 x 512 pixels.
    pixels = count * (11 + 1.5 * 4 * 16 + 12)
    replies = count * prompt.reply_tokens + requests * 12
    found = estimate(count, np.zeros((256, 1024, 3), np.uint8), prompt, PRICED, 5, cache_writes=2)
    cost = 3 * (requests * text + pixels) + 7 * replies
    cost_with_cache = 3 * writes * text + 0.5 * (requests - writes) * text + 2 * pixels + 7 * replies
    costs = pytest.approx(cost / 1e6), pytest.approx(cost_with_cache / 1e6)
    assert found == Estimate(count, requests, requests * text + pixels, replies, *costs)


@pytest.mark.parametrize(("classes", "cache_writes"), [(100, 1), (1000, None)], ids=["short prompt", "no breakpoint"])
def test_an_estimate_expects_no_saving_that_is_not_sure(classes: int, cache_writes: int | None):
    prompt = Prompt(tuple(f"class {index}" for index in range(classes)))
    found = estimate(20, np.zeros((28, 28, 3), np.uint8), prompt, PRICED, 5, cache_writes=cache_writes)
    assert found.cost_with_cache == found.cost


def test_estimates_add_up():
    assert Estimate(9, 2, 700, 50, 0.5, 0.25) + Estimate(4, 1, 300, 20, 3, 1) == Estimate(13, 3, 1000, 70, 3.5, 1.25)
    assert Estimate(1, 1, 1, 1, None, None) + NO_COST == Estimate(1, 1, 1, 1, None, None)


def test_the_reply_gets_the_tokens_that_the_money_pays_for_after_the_prompt():
    tokens = PRICED.completion_tokens(0.01, 2_000)
    assert PRICED.cost(2_000, tokens) <= 0.01 < PRICED.cost(2_000, tokens + 1)


@pytest.mark.parametrize(
    ("prices", "cost"),
    [
        ({"input": 2, "output": 7}, 1_000 * 2 + 2_000 * 2.5 + 10 * 7),
        ({"input": 2, "output": 7, "cache_read": 0, "cache_write": 1}, 2_000 * 2 + 10 * 7),
        ({"input": 2}, None),
        ({"output": 7}, None),
    ],
)
def test_missing_prices_never_make_a_request_cheaper(prices: dict[str, float], cost: float | None):
    found = ModelFacts(**prices).cost(3_000, 10, cached=1_000, written=9_000)
    assert found == (cost and pytest.approx(cost / 1e6))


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
