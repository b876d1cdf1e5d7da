"""Which runs and models class sums take, and how large their updates are."""

from types import SimpleNamespace

import pytest

from fedbus.agents.core.learning.class_sums import HeadShape
from fedbus.agents.core.schemas.protection import MAX_CLIP_NORM
from fedbus.agents.core.schemas.run_config import LabellingSpec
from fedbus.class_sums.linear_head import MAX_FEATURES, linear_head_of
from fedbus.class_sums.settings import NoLinearHeadError, class_sum_conflicts, head_shape, sums_in_update
from tests.support.builders import config

SITES = ("bern", "lyon", "oslo")


def config_with(**settings):
    return config().model_copy(update={"users": 20, "images_per_user": 20} | settings)


@pytest.mark.parametrize(
    ("settings", "key"),
    [
        ({"max_update_norm": MAX_CLIP_NORM}, None),
        ({"max_update_norm": 2}, "max_update_norm"),
        ({"code_digest": "a" * 64}, "sources.code"),
        ({"equal_weights": True}, "equal_weights"),
        ({"sites": SITES}, None),
        ({"sites": SITES, "fraction": 0.5}, "fraction"),
        ({"fraction": 0.3, "rounds": 4}, None),
        ({"fraction": 0.3, "rounds": 5}, "rounds"),
        ({"visitors": 20, "rounds": 5}, None),
    ],
)
def test_a_setting_conflicts_if_an_example_would_not_count_exactly_once(settings, key):
    assert [f"`{key}`" in reason for reason, _ in class_sum_conflicts(config_with(**settings))] == [True] * bool(key)


@pytest.mark.parametrize(
    ("settings", "with_gram"),
    [
        ({}, False),
        ({"images_per_user": 21}, True),
        ({"images_per_user": 21, "users": 21}, False),
        ({"images_per_user": 21, "visitors": 20}, False),
        ({"sites": SITES, "users": 21}, True),
        ({"labelling": LabellingSpec(provider="model", model="teacher"), "strategy": "class-sums"}, True),
    ],
)
def test_only_sites_and_few_users_like_them_send_a_gram_matrix(settings, with_gram):
    shape = HeadShape(3, 8)
    assert sums_in_update(config_with(**settings), shape) == shape.sums(with_gram=with_gram)


def manifest_of(features, *shapes):
    """Return as much of a manifest with three classes as decides about its head."""
    model, step = SimpleNamespace(classes="abc"), SimpleNamespace(features=features)
    return SimpleNamespace(name="m", model=model, step=step, trainable=[SimpleNamespace(shape=each) for each in shapes])


@pytest.mark.parametrize(
    ("features", "shapes", "is_linear"),
    [
        ((8,), [(3, 8)], True),
        ((8,), [(3, 8), (3,)], True),
        ((8,), [(8, 3)], False),
        ((8,), [(3, 8), (8,)], False),
        ((8,), [(3, 8), (3,), (3,)], False),
        ((2, 8), [(3, 2, 8)], False),
    ],
)
def test_a_head_is_one_matrix_on_flat_features_with_at_most_one_bias(features, shapes, is_linear):
    assert linear_head_of(manifest_of(features, *shapes)) == (HeadShape(3, 8) if is_linear else None)


def test_a_head_may_have_the_most_features_but_no_more():
    widest, too_wide = (manifest_of((size,), (3, size)) for size in (MAX_FEATURES, MAX_FEATURES + 1))
    assert head_shape(config_with(), widest).features == MAX_FEATURES
    with pytest.raises(NoLinearHeadError, match="2,561"):
        head_shape(config_with(), too_wide)
