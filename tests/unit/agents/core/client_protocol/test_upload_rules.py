"""Checks of chunks, updates and metrics: each limit, from both sides."""

from __future__ import annotations

import dataclasses
import hashlib
from dataclasses import replace
from typing import Any

import numpy as np
import pytest

from fedbus.agents.core.client_protocol.messages import ProtocolError
from fedbus.agents.core.client_protocol.upload_rules import Progression, validate_upload
from fedbus.agents.core.learning.encodings import encode_update
from fedbus.agents.core.learning.limits import value_bound
from fedbus.agents.core.rounds.update_checks import (
    Expected,
    UpdateRefusedError,
    check_metrics,
    check_size,
    check_values,
)
from fedbus.agents.core.schemas.results import UpdateMetrics
from tests.support.builders import config

LABELS = (1, None, 0)
VALID: dict[str, Any] = {"predictions": (0, 1, 0), "examples": 2, "mismatched_images": 1, "trained_images": 7}


def expected(
    *, norm: float | None = None, over: str = "refuse", encoding: str = "float32", epochs: int = 1
) -> Expected:
    base = config()
    training = base.training.model_copy(update={"encoding": encoding, "epochs": epochs})
    run = base.model_copy(update={"training": training, "max_update_norm": norm, "over_norm": over})
    return Expected(config=run, parameters=4, base_model="0" * 64, classes=3, labels=LABELS)


def code_of(metrics: dict[str, Any], **how: Any) -> str:
    with pytest.raises(UpdateRefusedError) as caught:
        check_metrics(UpdateMetrics.model_validate(VALID | metrics), expected(**how))
    return caught.value.code


@pytest.mark.parametrize(
    ("offset", "length", "code"), [(9, 1, "bad_offset"), (11, 1, "bad_offset"), (10, 11, "too_large")]
)
def test_a_chunk_with_a_gap_an_overlap_or_past_the_end_is_rejected(offset: int, length: int, code: str) -> None:
    with pytest.raises(ProtocolError) as caught:
        Progression(size=20, offset=10).check(offset, length)
    assert caught.value.code == code


def test_a_chunk_may_end_exactly_at_the_announced_size() -> None:
    Progression(size=20, offset=10).check(10, 10)
    assert Progression(size=20, offset=20).complete
    assert not Progression(size=20, offset=19).complete


@pytest.mark.parametrize("size", [0, 15, 17])
def test_an_update_with_a_wrong_size_for_its_encoding_is_rejected(size: int) -> None:
    with pytest.raises(UpdateRefusedError, match="take 16 bytes"):
        check_size(size, expected(), 1000)


def test_the_gateways_limit_for_updates_applies() -> None:
    check_size(16, expected(), 16)
    with pytest.raises(UpdateRefusedError, match="at most 15 bytes"):
        check_size(16, expected(), 15)


def test_a_run_that_clips_accepts_any_finite_norm() -> None:
    check_values(np.full(4, 1e6, "<f4").tobytes(), expected(norm=1.0, over="clip"))
    with pytest.raises(UpdateRefusedError) as caught:
        check_values(np.full(4, np.inf, "<f4").tobytes(), expected(norm=1.0, over="clip"))
    assert caught.value.code == "nonfinite"


def test_an_update_may_have_the_maximum_norm_but_not_more() -> None:
    data = encode_update(np.array([3, 0, 0, 4], np.float32), "float32")
    check_values(data, expected(norm=5.0))
    with pytest.raises(UpdateRefusedError) as caught:
        check_values(data, expected(norm=4.999))
    assert caught.value.code == "norm"


def bounded(users: int, over: str = "refuse") -> Expected:
    return dataclasses.replace(expected(norm=None, over=over), largest_value=value_bound(users, 20))


@pytest.mark.parametrize("users", [1, 10, 100, 1000])
@pytest.mark.parametrize("value", [1e30, 1.07e8, 2.0**31, -(2.0**31), 1025])
@pytest.mark.parametrize("places", [slice(None), slice(2, 3)])
def test_an_update_with_a_huge_value_is_rejected(users: int, value: float, places: slice) -> None:
    delta = np.zeros(4, np.float32)
    delta[places] = value
    with pytest.raises(UpdateRefusedError) as caught:
        check_values(delta.tobytes(), bounded(users))
    assert caught.value.code == "magnitude"


@pytest.mark.parametrize("users", [1, 100, 100_000])
@pytest.mark.parametrize("sign", [1, -1])
def test_values_may_have_the_rounds_maximum_but_not_the_next_float(users: int, sign: int) -> None:
    limits = bounded(users)
    assert limits.largest_value is not None
    edge = np.full(4, sign * limits.largest_value, np.float32)
    assert check_values(edge.tobytes(), limits) == pytest.approx(2 * limits.largest_value)
    edge[3] = np.nextafter(edge[3], np.float32(sign * np.inf))
    with pytest.raises(UpdateRefusedError) as caught:
        check_values(edge.tobytes(), limits)
    assert caught.value.code == "magnitude"


@pytest.mark.parametrize(
    ("encoding", "data", "code"),
    [
        ("float32", bytes(15), "size"),
        ("float32", np.array([0, 0, 0, np.nan], "<f4").tobytes(), "nonfinite"),
        ("topk:0.5", np.array([1, 1], "<u4").tobytes() + bytes(8), "shape"),
    ],
)
def test_an_invalid_update_is_rejected_with_the_code_of_its_error(encoding: str, data: bytes, code: str) -> None:
    with pytest.raises(UpdateRefusedError) as caught:
        check_values(data, expected(encoding=encoding))
    assert caught.value.code == code


def test_metrics_that_agree_with_the_labels_are_accepted() -> None:
    check_metrics(UpdateMetrics.model_validate(VALID), expected())
    check_metrics(UpdateMetrics.model_validate(VALID | {"trained_images": 21}), expected(epochs=3))


@pytest.mark.parametrize(
    "wrong",
    [
        {"predictions": (0, 1)},
        {"predictions": (0, 1, 0, 0)},
        {"predictions": (0, -1, 0)},
        {"predictions": (0, 3, 0)},
        {"examples": 3},
        {"mismatched_images": 2},
        {"trained_images": 6},
        {"trained_images": 0},
    ],
)
def test_metrics_that_contradict_the_labels_or_each_other_are_rejected(wrong: dict[str, Any]) -> None:
    assert code_of(wrong) == "metrics"


def test_training_on_all_examples_counts_every_labelled_one_in_each_epoch() -> None:
    base = expected(epochs=3)
    training = base.config.training.model_copy(update={"select": "all"})
    whole = replace(base, config=base.config.model_copy(update={"training": training}))
    check_metrics(UpdateMetrics.model_validate(VALID | {"trained_images": 6}), whole)
    for wrong in (3, 21):
        with pytest.raises(UpdateRefusedError, match="trained_images is 6"):
            check_metrics(UpdateMetrics.model_validate(VALID | {"trained_images": wrong}), whole)


def test_trained_images_must_include_all_epochs() -> None:
    assert code_of({}, epochs=2) == "metrics"


def test_only_runs_with_a_time_limit_accept_less_training_and_only_whole_steps() -> None:
    base = expected(epochs=3)
    training = base.config.training.model_copy(update={"time_limit_s": 1.0})
    limited = replace(base, config=base.config.model_copy(update={"training": training}))
    for trained in (7, 14, 21):
        check_metrics(UpdateMetrics.model_validate(VALID | {"trained_images": trained}), limited)
    for wrong in (0, 6, 8, 28):
        with pytest.raises(UpdateRefusedError, match="trained_images is 21"):
            check_metrics(UpdateMetrics.model_validate(VALID | {"trained_images": wrong}), limited)
    assert code_of({"trained_images": 14}, epochs=3) == "metrics"


def with_state(encoding: str = "float32") -> Expected:
    limits = expected(encoding=encoding)
    training = limits.config.training.model_copy(update={"ditto": 0.5})
    return replace(limits, config=limits.config.model_copy(update={"training": training}))


def upload_of(state: np.ndarray[Any, Any], encoding: str = "float32") -> bytes:
    return encode_update(np.ones(4, np.float32), encoding) + state.astype("<f4").tobytes()


@pytest.mark.parametrize("encoding", ["float32", "float16", "int8", "topk:0.5"])
def test_an_upload_with_a_state_is_divided_into_its_parts(encoding: str) -> None:
    data = upload_of(np.arange(4), encoding)
    check_size(len(data), with_state(encoding), 1000)
    parts = validate_upload(data, hashlib.sha256(data).hexdigest(), metrics(), with_state(encoding))
    assert bytes(parts.update) == encode_update(np.ones(4, np.float32), encoding)
    assert parts.state is not None
    assert np.frombuffer(parts.state, "<f4").tolist() == [0, 1, 2, 3]


@pytest.mark.parametrize(
    ("data", "digest", "code"),
    [
        (upload_of(np.array([0, np.nan, 0, 0])), None, "nonfinite"),
        (upload_of(np.zeros(4)), "0" * 64, "digest"),
        (upload_of(np.zeros(3)), None, "size"),
        (upload_of(np.zeros(5)), None, "size"),
        (b"", None, "size"),
    ],
)
def test_an_upload_with_an_invalid_state_is_rejected(data: bytes, digest: str | None, code: str) -> None:
    with pytest.raises(UpdateRefusedError) as caught:
        validate_upload(data, digest or hashlib.sha256(data).hexdigest(), metrics(), with_state())
    assert caught.value.code == code


def test_a_run_without_states_accepts_none() -> None:
    with pytest.raises(UpdateRefusedError, match="take 16 bytes"):
        check_size(32, expected(), 1000)
    with pytest.raises(UpdateRefusedError, match=r"state.* 32 bytes"):
        check_size(16, with_state(), 1000)


def metrics() -> UpdateMetrics:
    return UpdateMetrics.model_validate(VALID)


def test_the_fastest_corrections_may_skip_only_predictions_that_nobody_needs() -> None:
    def check(predictions: tuple[int, ...], held_back: float = 0.0) -> None:
        training = config().training.model_copy(update={"corrections": "fastest", "epochs": 1})
        run = config().model_copy(update={"training": training, "held_back": held_back})
        limits = Expected(config=run, parameters=4, base_model="0" * 64, classes=3, labels=LABELS)
        check_metrics(UpdateMetrics.model_validate(VALID | {"predictions": predictions}), limits)

    check((0, -1, 0))
    check((0, 1, 0))
    for predictions, held_back in [((-1, 1, 0), 0.0), ((0, -2, 0), 0.0), ((0, -1, 0), 0.2)]:
        with pytest.raises(UpdateRefusedError, match="must be a class"):
            check(predictions, held_back)
