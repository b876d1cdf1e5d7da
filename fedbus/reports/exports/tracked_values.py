"""Flatten a run's settings, and each of its rounds, into the named values that experiment trackers log.

The exports to MLflow, TensorBoard and Weights & Biases share these, so that a value has the same name in all of them.
"""

from __future__ import annotations

import re
from datetime import datetime

from fedbus.agents.core.schemas.criterion import CLASS_MEASURES
from fedbus.agents.core.schemas.setting_tables import flat
from fedbus.reports.content import RoundReport
from fedbus.reports.tables import classes_table, rounds_table, side_by_side_values
from fedbus.reports.text.classes import MAX_CLASSES
from fedbus.runs.views.run import RunView

Setting = bool | int | float | str
SKIPPED_SETTINGS = "training.augmentation"
"""Group of settings to leave out: the ranges of the random changes to augmented copies."""

LONGEST_CLASS_NAME = 100
"""Characters of a class's name that the name of a metric keeps."""


def round_metrics(row: RoundReport, view: RunView) -> dict[str, float]:
    """Return the known metrics of a round by name. The base model has only those of its evaluation.

    In a regression, "r2" takes the place of the accuracy. The measures of single classes have names such as
    "recall_by_class/fraud", for up to ``MAX_CLASSES`` classes. Those of a site are called "accuracy_by_user/lyon" and
    "accuracy_alone/lyon".
    """
    metrics = _table_metrics(row, view) | _site_metrics(row.round, view)
    metrics = {_accepted_name(name): value for name, value in metrics.items()}
    return metrics | _class_metrics(row.round, view)


def _accepted_name(name: str) -> str:
    """Return a name that MLflow accepts. It rejects one with @, as in top@5, and one that is not a normalised path."""
    return re.sub(r"/(?=[./]|$)", "_", name.replace("@", "_at_"))


def _table_metrics(row: RoundReport, view: RunView) -> dict[str, float]:
    """Return the numbers that the exported table of rounds has for this round, by the names of its columns."""
    columns, (values,), _ = rounds_table(view, [row])
    if row.round:
        wanted = columns.keys() - {"round"}
    else:
        # The base model has scores, but no counts or times.
        wanted = {"of_class", *(measure.key for measure in row.measures())} - {"backdoor"}
    cells = {name: value for name, value in zip(columns, values, strict=True) if name in wanted}
    return {name: float(value) for name, value in cells.items() if isinstance(value, int | float)}


def _site_metrics(number: int, view: RunView) -> dict[str, float]:
    """Return each site's score of the round's model, and of the model that it trains alone."""
    metrics: dict[str, float] = {}
    for user in view.real_users.values():
        evaluation = user.evaluations.get(number)
        if evaluation is None:
            continue
        if evaluation.side_by_side:
            values = side_by_side_values(evaluation.side_by_side)
            metrics |= {f"{name}_by_user/{user.user}": value for name, value in values.items()}
        for kind, score in (("by_user", evaluation.score), ("alone", evaluation.alone)):
            if score is None:
                continue
            main_measure = score.metric
            if (value := main_measure.of(score)) is not None:
                metrics[f"{main_measure.key}_{kind}/{user.user}"] = value
    return metrics


def _class_metrics(number: int, view: RunView) -> dict[str, float]:
    classes = classes_table(view, [number]).rows
    if len(classes) > MAX_CLASSES:
        return {}
    metrics: dict[str, float] = {}
    for index, (_round, class_name, _examples, *measured) in enumerate(classes):
        # Trackers reject many characters. The index keeps names apart that differ only in these.
        plain = re.sub(r"[^\w-]+", "_", class_name)[:LONGEST_CLASS_NAME]
        name = plain if plain == class_name else f"{plain}.{index}"
        cells = zip(CLASS_MEASURES, measured, strict=True)
        metrics |= {f"{measure}_by_class/{name}": value for measure, value in cells if value is not None}
    return metrics


def time_of(row: RoundReport, view: RunView) -> datetime:
    """Return the time of a round's latest milestone by the broker's clock, so that every export gives the same time."""
    assert view.started_at is not None
    round_view = view.rounds.get(row.round)
    if round_view is None:
        return view.started_at
    latest_first = (round_view.evaluated_at, round_view.published_at, round_view.ended_at, round_view.started_at)
    return next(filter(None, latest_first), view.started_at)


def settings(view: RunView) -> dict[str, Setting]:
    """Return the run's config with flat names such as ``training.epochs``, without null values and lists.

    The partition and the digests of dataset and artifacts are included, because two runs may differ only in these. So
    are the helpers of a run with secure aggregation.
    """
    assert view.started is not None
    started = view.started
    overrides = {"partition": started.partition, "data": started.dataset.sha256, "artifacts": started.artifacts.sha256}
    if view.has.helpers:
        overrides["protection.helper_names"] = " ".join(view.has.helpers)
        overrides["training.encoding"] = started.config.encoding
    # None removes a setting that does not apply to the run.
    if view.real_users:
        overrides["sites"] = " ".join(view.real_users)
        overrides["images_per_user"] = None
    if not view.has.labels:
        # Sites and the visitors of a website label their examples themselves.
        overrides["labelling"] = None
    if not view.has.pace and started.config.is_endless:
        # A run without a pace waits for visitors. If it is endless, its number of rounds is only a placeholder.
        overrides["rounds"] = None
    values = flat(started.config.model_dump(mode="json") | overrides)
    return {
        name: value
        for name, value in values
        if isinstance(value, Setting) and not name.startswith(f"{SKIPPED_SETTINGS}.")
    }
