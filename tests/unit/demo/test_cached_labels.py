"""A demo says which labels are from earlier commands, and does not count those that it has computed itself."""

from __future__ import annotations

from pathlib import Path

import numpy as np
import pytest

from fedbus.agents.core.labels.labels import RawLabel
from fedbus.agents.core.labels.sources import image_digest
from fedbus.agents.core.schemas.run_config import LabellingSpec
from fedbus.agents.labeller.cache import open_cache
from fedbus.data.dataset import load_dataset
from fedbus.data.fashion_mnist import USERS
from fedbus.demo.cached_labels import EarlierLabels

PHOTOS = np.arange(5, dtype=np.uint8).reshape(5, 1, 1, 1)


def test_only_answers_of_earlier_commands_count(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    path = tmp_path / "labels.sqlite"
    monkeypatch.setenv("FEDBUS_LABELLER_CACHE", str(path))

    def reused_after_labelling(count: int, model: str = "teacher", classes: str = "fruit") -> int:
        earlier = EarlierLabels(LabellingSpec(provider="model", model=model))
        with open_cache(path, model=model, prompt=classes) as cache:
            cache.keep({image_digest(photo): RawLabel("pear") for photo in PHOTOS[:count]})
        return earlier.count_reused(PHOTOS[:count])

    assert reused_after_labelling(3) == 0
    assert reused_after_labelling(5) == 3
    assert reused_after_labelling(5, classes="trees") == 0
    assert reused_after_labelling(5, model="another") == 0


@pytest.mark.parametrize(("share", "expected"), [(0, False), (0.2, False), (0.8, True)])
def test_a_sample_shows_whether_most_photos_are_known(tmp_path, monkeypatch, share, expected):
    path = tmp_path / "labels.sqlite"
    monkeypatch.setenv("FEDBUS_LABELLER_CACHE", str(path))
    photos = load_dataset(USERS).images
    with open_cache(path, model="teacher", prompt="fruit") as cache:
        cache.keep({image_digest(photo): RawLabel("pear") for photo in photos[: int(share * len(photos))]})
    assert EarlierLabels(LabellingSpec(provider="model", model="teacher")).knows_most_of(USERS) is expected
