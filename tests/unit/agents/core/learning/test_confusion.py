"""Confusion matrices in JSON are dense for few classes and sparse for many. Both forms are read."""

from __future__ import annotations

import json
from pathlib import Path
from typing import Any

import numpy as np
import pytest
from pydantic import ValidationError

from fedbus.agents.core.learning.confusion import MAX_DENSE_CLASSES
from fedbus.agents.core.learning.evaluation import EvaluationDetails
from fedbus.agents.core.learning.scores import ClassScores
from fedbus.agents.core.schemas.events import ModelEvaluated
from fedbus.bus.recording.files import load_recording
from fedbus.reports.build import build_report
from fedbus.reports.write import json_file, replace_report
from fedbus.runs.views.run import RunView
from tests.conftest import SMALL_RUN
from tests.support.imagenet_names import imagenet_like_names
from tests.unit.reports.runs import a_run


def scores(classes: int, images: int, seed: int = 0) -> ClassScores:
    """Return the scores of a model that is often correct."""
    generator = np.random.default_rng(seed)
    true = generator.integers(0, classes, images)
    predicted = np.where(generator.random(images) < 0.8, true, generator.integers(0, classes, images))
    counts = np.bincount(true * classes + predicted, minlength=classes**2).reshape(classes, classes)
    return ClassScores(per_class=(None,) * classes, confusion=tuple(map(tuple, counts.tolist())))


def details(classes: int, images: int) -> EvaluationDetails:
    names = tuple(f"class {index}" for index in range(classes))
    return EvaluationDetails(classes=names, base=scores(classes, images), updated=scores(classes, images, 1))


def in_full(content: EvaluationDetails) -> str:
    """Return the JSON of versions without the sparse form."""
    return json.dumps(content.model_dump(), separators=(",", ":"))


@pytest.mark.parametrize("classes", [2, 3, 10, MAX_DENSE_CLASSES])
def test_few_classes_are_written_as_rows(classes: int):
    content = details(classes, 200)
    assert content.model_dump_json() == in_full(content)
    assert EvaluationDetails.model_validate_json(content.model_dump_json()) == content


@pytest.mark.parametrize("classes", [MAX_DENSE_CLASSES + 1, 1_000])
def test_many_classes_are_written_as_cells_and_read_in_both_forms(classes: int):
    content = details(classes, 2_000)
    written = content.model_dump_json()
    cells = json.loads(written)["base"]["confusion"]["cells"]
    assert sum(count for _, _, count in cells) == 2_000
    assert all(content.base.confusion[true][predicted] == count > 0 for true, predicted, count in cells)
    assert EvaluationDetails.model_validate_json(written) == content
    assert EvaluationDetails.model_validate_json(in_full(content)) == content
    assert EvaluationDetails.model_validate(json.loads(written)) == content


def test_the_details_of_a_recorded_run_are_written_with_the_same_bytes():
    recording = load_recording(SMALL_RUN)
    evaluated = [stored.event.data for stored in recording.events if isinstance(stored.event.data, ModelEvaluated)]
    assert evaluated
    for evaluation in evaluated:
        content = recording.objects[evaluation.details.sha256]
        assert EvaluationDetails.model_validate_json(content).model_dump_json().encode() == content


@pytest.mark.parametrize(
    "cells",
    [
        *(
            {"classes": 2, "cells": [[0, 2, 1]]},
            {"classes": 2, "cells": [[-1, 0, 1]]},
            {"classes": 2, "cells": [[0, 1]]},
        ),
        *({"classes": 2, "cells": [[0, 1, "x"]]}, {"classes": 0, "cells": []}, {"classes": 10**9, "cells": []}),
        *({"classes": 2}, {"classes": 2, "cells": 3}, {"classes": 2, "cells": [3]}, "x"),
    ],
)
def test_invalid_cells_are_rejected(cells: Any):
    with pytest.raises(ValidationError):
        ClassScores.model_validate({"per_class": [None, None], "confusion": cells})


def test_the_report_of_a_thousand_classes_is_small(tmp_path: Path):
    many = EvaluationDetails(
        classes=imagenet_like_names(), base=scores(1_000, 20_000), updated=scores(1_000, 20_000, 1)
    )
    stored = EvaluationDetails.model_validate_json(many.model_dump_json())
    report = build_report(RunView.of(a_run()[0].events), stored)
    path, *_ = replace_report(tmp_path, json_file(report))
    assert report.confusion is not None
    assert report.confusion.final == many.updated.confusion
    assert path.stat().st_size < 2_000_000
    assert len(json.loads(path.read_text())["per_class"]) == 1_000
