"""The stream accepts the largest event of each type, with every field at its limit."""

from __future__ import annotations

from datetime import UTC, datetime
from typing import Any

import numpy as np
import pytest

from fedbus.agents.core.labels.labels import MAX_DATA_BYTES, MAX_DROPPED, fitting
from fedbus.agents.core.learning.label_weights import as_weights
from fedbus.agents.core.schemas import class_sums, events, fits, protection, results
from fedbus.agents.core.schemas.attacks import MAX_ATTACKERS
from fedbus.agents.core.schemas.photo_labels import MAX_WEIGHTS
from fedbus.agents.core.schemas.real_users import DOUBTS
from fedbus.agents.core.schemas.run_config import AugmentationSpec, LabellingSpec, RunConfig, TrainingSpec
from fedbus.agents.core.schemas.run_dataset import MAX_FINDING_LENGTH
from fedbus.bus.client import Bus
from fedbus.bus.schemas.envelope import MAX_EVENT_BYTES
from fedbus.bus.schemas.payload import Payload, payloads
from fedbus.bus.schemas.values import MAX_CLASS_NAME, MAX_EXAMPLES_PER_USER, MAX_SIMULATED_USERS, Ref
from fedbus.data.findings import MAX_FINDINGS
from fedbus.data.labeller_score import LabellerScore

NAME = "n" * 64
TEXT = "\x01" * 500
"""The character that takes most bytes in JSON, which is six."""
REF = Ref(bucket=NAME, name=f"sha256-{'f' * 64}", size=2**53, sha256="f" * 64, media_type="\x01" * 100)
LABEL = 9_999
"""The last class index of the largest possible dataset."""
LARGE = 1.2345678901234567e-300
MANY = 2**53
AT = datetime(2026, 12, 31, 23, 59, 59, 999_999, UTC)
SCORE = results.Score(
    accuracy=0.12345678901234567,
    loss=LARGE,
    precision=LARGE,
    recall=LARGE,
    f1=LARGE,
    auc=LARGE,
    of_class=LARGE,
    metrics={f"m{number:063}": LARGE for number in range(results.MAX_METRICS)},
)


def config() -> RunConfig:
    rotations = (-65_536,) * 361
    augmentation = AugmentationSpec(cos=rotations, sin=rotations, inverse_scale=rotations)
    return RunConfig(
        seed=2**32 - 1,
        users=MAX_SIMULATED_USERS,
        labelling=LabellingSpec(model=TEXT[:128]),
        training=TrainingSpec(augmentation=augmentation, encoding=TEXT[:32]),
        strategy=TEXT[:128],
        strategy_settings={f"{number:064}": TEXT[:64] for number in range(64)},
        max_update_norm=LARGE,
        protection={"helpers": [f"{number:064}" for number in range(protection.MAX_HELPERS)]},
    )


def labelled(answer: str = TEXT) -> events.ImagesLabelled:
    dropped = [events.DroppedImage(index=at, reason="not_a_class", answer=answer) for at in range(MAX_DROPPED)]
    return events.ImagesLabelled(
        run=NAME,
        user=NAME,
        shard=REF,
        labels=(None,) * MAX_EXAMPLES_PER_USER,
        dropped=tuple(dropped),
        provider=TEXT[:64],
        model=TEXT[:128],
        prompt_version=TEXT[:64],
        prompt_tokens=MANY,
        completion_tokens=MANY,
    )


METRICS = results.UpdateMetrics(
    predictions=(LABEL,) * MAX_EXAMPLES_PER_USER,
    examples=results.LARGEST_COUNT,
    mismatched_images=results.LARGEST_COUNT,
    trained_images=results.LARGEST_COUNT,
    loss_first=LARGE,
    loss_last=LARGE,
    losses=(LARGE,) * results.MAX_LOSSES,
    fetch_s=LARGE,
    predict_s=LARGE,
    train_s=LARGE,
    platform="browser",
)
LINE = fits.Characteristic(column=TEXT[:200], level=TEXT[:200], rows=results.LARGEST_COUNT, mean=LARGE, deviation=LARGE)
REMARK = fits.Remark(kind="missing_misfits", column=TEXT[:200], rows=results.LARGEST_COUNT)
GROUP = fits.CalibrationGroup(outcome=49, rows=results.LARGEST_COUNT, predicted=LARGE, observed=LARGE)
CLASS_INDICES = (class_sums.MAX_LISTED_CLASSES - 1,) * class_sums.MAX_LISTED_CLASSES
HEAD = dict.fromkeys(("answers", "trusted", "doubted"), results.LARGEST_COUNT) | {"first_removable": 1_000_000}
FIRST_HEAD = class_sums.FirstHead(**HEAD, classes=results.LARGEST_COUNT, features=results.LARGEST_COUNT)
ALL_SITES = (NAME,) * events.MAX_SITES
SIDE_BY_SIDE = {"measure": "agreement"} | dict.fromkeys(("photos", "teacher", "own", "shared"), results.LARGEST_COUNT)
FIELDS: dict[str, Any] = {
    "fit": fits.FitProgress(
        sums=fits.MAX_SUMS,
        result=REF,
        begins_again=True,
        study=fits.StudyEnd(result=REF, whole=REF, analyses=100, refused=100),
    ),
    "sums": fits.MAX_SUMS,
    "head": class_sums.HeadCounts(**HEAD, unlearned=CLASS_INDICES, unconfirmed=CLASS_INDICES, sites=ALL_SITES),
    "drops_sums": True,
    "side_by_side": SIDE_BY_SIDE,
    "while_labelling": True,
    "new_head": True,
    "untrained": True,
    "usual_norm": 1.2345678901234567e30,
    "unlearned": CLASS_INDICES,
    "has_learned_nothing": True,
    "without": class_sums.Removal(
        rounds=(1_000_000,) * class_sums.MAX_REMOVED, visitors=(NAME,) * class_sums.MAX_REMOVED, fallback=1_000_000
    ),
    "calibration": (GROUP,) * (fits.CALIBRATION_GROUPS * fits.MAX_FIT_CLASSES),
    "description": fits.RowsDescription(
        rows=1, incomplete=1, lines=(LINE,) * (1 + fits.MAX_ROWS_DESCRIPTION_BYTES // len(LINE.model_dump_json()))
    ),
    "round": 1_000_000,
    "evaluator": NAME,
    "user": NAME,
    "users": MAX_SIMULATED_USERS,
    "carried": MAX_SIMULATED_USERS,
    "simulated": events.Simulated(devices=TEXT),
    "shard": REF,
    "spec": REF,
    "dataset": REF,
    "artifacts": REF,
    "update": REF,
    "parent": REF,
    "details": REF,
    "server_state": REF,
    "final_model": REF,
    "config_digest": "f" * 64,
    "inputs_digest": "f" * 64,
    "labels": (LABEL,) * MAX_EXAMPLES_PER_USER,
    "fraction": LARGE,
    "quorum": 1,
    "deadline": AT,
    "deadline_s": LARGE,
    "progress": True,
    "largest_value": LARGE,
    "norm": LARGE,
    "times": results.UploadTimings(upload_s=LARGE, complete_s=LARGE, submitted_s=LARGE),
    "clip_norm": LARGE,
    "learning_rate": LARGE,
    "seed": 2**32 - 1,
    "encoding": TEXT[:32],
    "partition": TEXT[:128],
    "metrics": METRICS,
    "client": NAME,
    "engine": TEXT[:64],
    "runtime": TEXT,
    "attempt": NAME,
    "code": "unknown_task",
    "extension": 1_000,
    "accepted": MAX_SIMULATED_USERS,
    "missing": MAX_SIMULATED_USERS,
    "rejected": MAX_SIMULATED_USERS,
    "through": MANY,
    "outliers": (10**12 - 1,) * events.MAX_OUTLIERS,
    "batch_norms": (10**9,) * events.MAX_BATCH_NORMS,
    "findings": (TEXT[0] * MAX_FINDING_LENGTH,) * MAX_FINDINGS,
    "negative_variances": MANY,
    "strategy": TEXT[:128],
    "updates": MAX_SIMULATED_USERS,
    "examples": MANY,
    "images": MANY,
    "by_code": True,
    "true_classes": True,
    "labeller_score": LabellerScore(
        labeller=TEXT[0] * 1_000, images=MANY, right=MANY, labelled=MANY, labelled_right=MANY
    ),
    "best_by": f"precision:{TEXT[:MAX_CLASS_NAME]}",
    "base": SCORE,
    "updated": SCORE,
    "rounds": MANY,
    "status": "completed",
    "reason": TEXT,
    "attackers": (NAME,) * MAX_ATTACKERS,
    "classes": 10_000,
    "forked_from": events.ForkedFrom(run=NAME, round=10_000, earlier_rounds=1_000_000, server_state=REF),
    "epochs": 100,
    "weights": (),
    "state": REF,
    "holder": NAME,
    "by": TEXT[:64],
    "owner": NAME,
    "unseen": results.UnseenCounts(**dict.fromkeys(("images", "base", "updated"), results.LARGEST_COUNT)),
    "base_halves": results.Halves(selection=SCORE, report=SCORE),
    "updated_halves": results.Halves(selection=SCORE, report=SCORE),
    "helper": NAME,
    "signed": protection.SignedStatement(key="k" * 43, statement=TEXT * 2, signature="s" * 86),
    "protection": protection.RoundProtection(clip_norm=SCORE.accuracy, participations=MANY),
    "seals": ("s" * 107,) * protection.MAX_HELPERS,
    "bad": (NAME,) * protection.MAX_BAD_SEALS,
    "refusal": TEXT,
    "sum": REF,
    "inputs": "f" * 64,
    "privacy": protection.RoundPrivacy(**dict.fromkeys(protection.RoundPrivacy.model_fields, SCORE.accuracy)),
}
OUTLINE = fits.ColumnOutline(column=9_999, codes=(-9,) * 19, spread="constant", usual=-9, size=-2_000)
LABELS = fits.CodedLabels(column=TEXT[:200], values={f"{code:08}": LARGE for code in range(fits.MAX_CODED_LABELS)})
FIT_ANSWER = fits.FitAnswer(
    labels=(LABELS,),
    min_count=results.LARGEST_COUNT,
    remarks=(REMARK,) * fits.MAX_REMARKS,
    outlines=(OUTLINE,) * fits.MAX_OUTLINES,
    trends=(fits.Trend(outcome=9_999, column=9_999, rises=False),) * fits.MAX_TRENDS,
)
REAL_USER = {"examples": results.LARGEST_COUNT, "problem": "unreadable_column"}
SPECIAL: dict[str, dict[str, Any]] = {
    "run.started": {"base_model": REF, "head": FIRST_HEAD},
    "round.started": {"base_model": REF, "by": ALL_SITES[0], "sites": ALL_SITES},
    "round.planned": {"base_model": REF},
    "update.submitted": {"base_model": "f" * 64},
    "model.published": {"model": REF},
    "model.evaluated": {
        "model": "f" * 64,
        "users": ALL_SITES,
        "side_by_side": (SIDE_BY_SIDE | {"users": ALL_SITES},) * 2,
    },
    "user.joined": REAL_USER
    | {"classes": CLASS_INDICES}
    | {"attempt": events.MAX_JOINS, "held_out": results.LARGEST_COUNT, "column": TEXT[:200], "doubts": tuple(DOUBTS)}
    | {"fit": FIT_ANSWER},
    "user.evaluated": REAL_USER | {"model": "f" * 64, "score": SCORE, "alone": SCORE, "sums": REF},
    "evaluation.failed": {"model": "f" * 64},
    "round.closed": {"reason": "deadline"},
    "round.failed": {"code": "strategy_failed"},
    "site.withdrawn": {"first_round": 1_000_000},
    "run.deleted": dict.fromkeys(("continued_by", "sites", "withdrawn"), (NAME,) * events.MAX_HEIRS),
    "runs.settled": {"sequence": MANY, "open": ({"run": NAME, "sequence": MANY},) * events.MAX_OPEN_RUNS},
}


def largest(payload_class: type[Payload], run: str) -> Payload:
    """Return an event with every field at its limit. New fields need a value in ``FIELDS`` first."""
    if payload_class is events.ImagesLabelled:
        return fitting(labelled().model_copy(update={"run": run}))
    values = FIELDS | {"config": config()} | SPECIAL.get(payload_class.TYPE, {}) | {"run": run}
    missing = set(payload_class.model_fields) - set(values)
    assert not missing, f"add the largest values of {missing} of {payload_class.TYPE} to FIELDS"
    return payload_class.model_validate({name: values[name] for name in payload_class.model_fields})


@pytest.mark.parametrize("payload_class", payloads(), ids=lambda payload_class: payload_class.TYPE)
async def test_the_largest_event_of_each_type_is_published(
    bus: Bus, payload_class: type[Payload], unique_run: str
) -> None:
    data = largest(payload_class, f"{unique_run}-{'x' * (63 - len(unique_run))}")
    published = await bus.publish(data)
    assert published.event.data == data
    assert len(published.event.to_json()) < MAX_EVENT_BYTES


@pytest.mark.parametrize("payload_class", [events.ImagesLabelled, events.TaskAssigned])
def test_the_most_weights_fit_beside_the_labels(payload_class: type[Payload]) -> None:
    weights = as_weights(np.tile([0.5, 0.5], (MAX_WEIGHTS, 1)))
    largest_pairs = tuple(tuple((LABEL, weight) for _, weight in pairs) for pairs in weights)
    changes = {"labels": (LABEL,) * MAX_WEIGHTS, "weights": largest_pairs}
    assert len(largest(payload_class, NAME).model_copy(update=changes).model_dump_json().encode()) < MAX_DATA_BYTES


@pytest.mark.parametrize("character", ["a", "é", "木", "🛩", "\x01"])
@pytest.mark.parametrize("dropped", [600, MAX_DROPPED])
def test_answers_are_cut_as_little_as_needed_and_all_alike(dropped: int, character: str) -> None:
    whole = labelled(character * 500)
    whole = whole.model_copy(update={"dropped": whole.dropped[:dropped]})
    fitted = fitting(whole)
    assert fitted.labels == whole.labels
    assert [image.reason for image in fitted.dropped] == [image.reason for image in whole.dropped]
    assert fitting(fitted) == fitted
    (length,) = {len(image.answer) for image in fitted.dropped}
    assert fitted.dropped[0].answer == character * length
    if length < 500:
        longer = tuple(image.model_copy(update={"answer": character * (length + 1)}) for image in fitted.dropped)
        assert len(fitted.model_copy(update={"dropped": longer}).model_dump_json().encode()) > MAX_DATA_BYTES


def test_only_the_first_of_many_dropped_images_are_listed() -> None:
    whole = labelled("no such thing")
    more = events.DroppedImage(index=MAX_DROPPED, reason="unknown")
    assert fitting(whole.model_copy(update={"dropped": (*whole.dropped, more)})) == whole


def test_labels_of_normal_size_are_not_changed() -> None:
    fitted = labelled("no such thing").model_copy(update={"dropped": labelled("no such thing").dropped[:20]})
    assert fitting(fitted) is fitted
