"""The labeller's events are replayed from the true labels if these are known, otherwise from the recorded answers."""

from __future__ import annotations

import pytest

from fedbus.agents.core.labels.labels import UserLabels, images_labelled
from fedbus.agents.core.labels.simulated import SimulatedLabeller
from fedbus.agents.core.schemas.events import ImagesLabelled
from fedbus.agents.core.schemas.results import DroppedImage
from fedbus.agents.core.schemas.run_config import LabellingSpec
from fedbus.agents.core.schemas.run_dataset import RunDataset, UserShard
from fedbus.replays.labelling import LabellerReplay
from fedbus.replays.outcome import Replay
from tests.support.builders import ANY_REF, RUN, Stream, config, ref_of, run_started

TRUTH = b'{"u0": [0, 1, 2, 1]}'
USER = UserShard(user="u0", shard=ANY_REF)


def differences(recorded: ImagesLabelled, spec: LabellingSpec, truth: bytes | None = None) -> list[str]:
    """Return the differences found by the replay of an event. ``truth`` is the recorded object with the true labels."""
    started = run_started(config().model_copy(update={"labelling": spec}))
    dataset = RunDataset(
        classes=("cat", "dog", "cot"), users=(USER,), held_out=ANY_REF, truth=ref_of(truth) if truth else None
    )
    outcome, stream = Replay(RUN), Stream()
    objects = {ref_of(truth).sha256: truth} if truth else {}
    LabellerReplay(started, dataset, objects).check(stream.add(recorded), outcome)
    assert outcome.checked["labeller"] == 1
    return [difference.what for difference in outcome.differences]


def event_with(spec: LabellingSpec, labels: UserLabels, **changes: object) -> ImagesLabelled:
    started = run_started(config().model_copy(update={"labelling": spec}))
    return images_labelled(started, USER, labels, prompt_version="v3").model_copy(update=changes)


@pytest.mark.parametrize("rate", [0.0, 0.5])
def test_the_simulated_labels_are_computed_again(rate: float) -> None:
    spec = LabellingSpec(error_rate=rate)
    labels = SimulatedLabeller(TRUTH, classes=3, error_rate=rate, seed=0).label("u0")
    assert differences(event_with(spec, labels), spec, TRUTH) == []
    other = UserLabels((*labels.labels[:3], None))
    assert differences(event_with(spec, other), spec, TRUTH) == ["the labels of u0 (labels)"]


@pytest.mark.parametrize("truth", [b'{"u0": [7]}', b"{}", b"nothing"])
def test_malformed_true_labels_are_reported(truth: bytes) -> None:
    spec = LabellingSpec()
    assert differences(event_with(spec, UserLabels((0,))), spec, truth) == ["the labels of u0"]


@pytest.mark.parametrize("provider", ["openai", "recorded", "truth"])
def test_labels_are_derived_again_from_the_recorded_answers(provider: str) -> None:
    spec = LabellingSpec.model_validate({"provider": provider})
    dropped = (DroppedImage(index=1, reason="ambiguous", answer="cat or dog"),)
    event = event_with(spec, UserLabels((2, None), dropped, prompt_tokens=9, completion_tokens=4))
    assert differences(event, spec) == []
    for changes, fields in (
        ({"labels": (3, None)}, ["labels", "dropped"]),
        ({"dropped": ()}, ["dropped"]),
        ({"labels": (2, 1)}, ["dropped"]),
        ({"shard": ref_of(b"other")}, ["shard"]),
        ({"provider": "somebody"}, ["provider"]),
        ({"model": "gpt-0"}, ["model"]),
    ):
        found = differences(event.model_copy(update=changes), spec)
        assert found == [f"the labels of u0 ({field})" for field in fields]


def test_labels_of_an_unknown_user_are_reported() -> None:
    spec = LabellingSpec()
    assert differences(event_with(spec, UserLabels((0,)), user="u9"), spec, TRUTH) == ["the labels of u9"]
