"""Convert a run into tables of typed values, for data frames in Python and for the CSV and Parquet exports.

A table has only the columns that the run can fill. A run with masked updates, for example, has no figures of single
users, but noisy means over them.
"""

from __future__ import annotations

from collections.abc import Callable, Iterable, Sequence
from datetime import datetime
from operator import attrgetter, itemgetter
from types import NoneType
from typing import Any, Literal, NamedTuple, get_args, get_type_hints

from fedbus.agents.core.schemas.criterion import CLASS_MEASURES
from fedbus.agents.core.schemas.measures import ACCURACY, MEASURES, Measure, ModelFigures
from fedbus.agents.core.schemas.side_by_side import PHOTO_MEASURES, SideBySide
from fedbus.bus.errors import FedbusError
from fedbus.reports.build import build_report
from fedbus.reports.content import RoundReport
from fedbus.result_tables.typed import ResultTable
from fedbus.runs.views.doubts import result_warnings
from fedbus.runs.views.round import TaskView
from fedbus.runs.views.run import RunView
from fedbus.runs.views.side_by_side import site_counts
from fedbus.runs.views.user_results import NoUserResultsError
from fedbus.runs.views.user_statistics import UserResults
from fedbus.statistics.fit_tables import coefficients_table
from fedbus.statistics.paper.data_tables import StudyTableName, study_table

TableName = Literal["rounds", "users", "clients", "classes", "user_results", StudyTableName]
TABLES: tuple[TableName, ...] = ("rounds", "users", "clients", "classes")
"""The tables that follow from the view of a run. ``classes`` covers the rounds whose results by class are loaded."""
_BUDGET_COLUMNS = {
    "epsilon": "epsilon",
    "clip_norm": "clip_norm",
    "noisy_unclipped": "unclipped",
    "noisy_accuracy": "accuracy",
    "noisy_loss": "loss",
}
"""The columns of runs with a privacy budget, each with its field in ``RoundPrivacy``. The noisy ones are means over
the users, with the noise of differential privacy."""
_NOISY_MEANS = ("noisy_accuracy", "noisy_loss")
_REPORTED_COUNTS = ("new_examples", "corrections")
"""How many examples a website's visitors have added, and how many of these the model had predicted wrongly."""
_NEEDED_BY = {
    "user_figures": (
        "images",
        "mismatched_images",
        "trained_images",
        "predict_s",
        "train_s",
        "own_accuracy_before",
        *_REPORTED_COUNTS,
    ),
    "labels": ("images", "mismatched_images", "trained_images", "predict_s", "own_accuracy_before", *_NOISY_MEANS),
    "classes": ("own_accuracy_before", "noisy_accuracy", "corrections"),
    "places": _REPORTED_COUNTS,
    "shared_model": ("went_back_to",),
    "evaluations": (*ModelFigures.model_fields, "evaluation_seconds"),
    # Only the helpers of a masked run account for a privacy budget.
    "masks": tuple(_BUDGET_COLUMNS),
}
"""For each flag of ``view.has``, the columns that need it. A column that is listed twice needs both flags.

``MEASURES`` names further such flags in ``needs``.
"""
_ROUND_COLUMNS: dict[str, type] = {
    "round": int,
    # Accuracy and loss, which every run has, come first.
    **{key: float for key, measure in MEASURES.items() if measure.needs is None},
    **dict.fromkeys(("mismatched_images", "trained_images"), int),
    **dict.fromkeys(("updates_accepted", "updates_missing", "updates_rejected"), int),
    **dict.fromkeys(("seconds", "evaluation_seconds"), float),
    **dict.fromkeys(("model_sha256", "failed"), str),
    # These scores cannot select the best round. The remaining scores follow with ``ModelFigures``.
    **{key: float for key, measure in MEASURES.items() if not measure.is_criterion},
    **dict.fromkeys(("own_accuracy_before", *_BUDGET_COLUMNS, *ModelFigures.model_fields), float),
    **dict.fromkeys(("megabytes_up", "megabytes_down"), float),
    **dict.fromkeys((*_REPORTED_COUNTS, "went_back_to"), int),
}
"""The columns of ``rounds``. ``RoundReport`` describes most of them. A name that is repeated keeps its first position.

``own_accuracy_before`` is the accuracy of the model that the round starts from, on the users' own labelled examples.
"""


_THREE_MODELS = ("teacher", "own", "shared")
_SHARE_COLUMNS: dict[str, type] = {"photos": int, **dict.fromkeys(_THREE_MODELS, float)}
_SIDE_BY_SIDE_COLUMNS = {
    f"{measure}_{name}": kind for measure in PHOTO_MEASURES for name, kind in _SHARE_COLUMNS.items()
}
"""These replace all other scores in ``rounds`` if a teacher labels the sites' photos."""


class TableUnknownError(FedbusError):
    """A run has the tables `rounds`, `users` and `clients`.

    Recordings and simulations also have `classes` and `user_results`. A finished linear or additive model has
    `coefficients`, and a finished study has [further tables](../sites/studies.md#the-report-of-a-study).
    """

    code = "table_unknown"


class UserRow(NamedTuple):
    """One user's task in one round, with the metrics of its update. Fields ending in ``_s`` are in seconds.

    ``state`` is ``assigned``, ``working``, ``submitted``, ``accepted``, ``rejected``, ``stale`` or ``excused``. A stale
    update came too late or was trained from another model. ``code`` and ``reason`` are those of the latest rejection,
    if there is one.
    """

    round: int
    user: str
    state: str
    client: str
    images: int
    mismatched_images: int | None
    trained_images: int
    predict_s: float
    train_s: float
    assigned_at: datetime | None
    submitted_at: datetime | None
    code: str | None
    reason: str


class ClientRow(NamedTuple):
    """One client. ``updates`` counts all its submitted updates.

    ``trained_images``, ``predict_s`` and ``train_s`` are sums over those that count for a round's model.
    """

    client: str
    kind: str
    engine: str
    updates: int
    trained_images: int
    predict_s: float
    train_s: float
    last_at: datetime | None


def round_rows(view: RunView) -> list[RoundReport]:
    """Return a row for the base model if it was evaluated, and a row for each round so far.

    Raises:
        NoSuchRunError: the run has not started.
    """
    # None leaves out the results by class, which these rows do not need.
    report = build_report(view, None)
    if report.base is None or view.started is None:
        return list(report.rounds)
    base = RoundReport(
        round=0,
        **report.base.figures(),
        mismatched_images=0 if view.has.predictions else None,
        megabytes_up=0,
        megabytes_down=0,
        model_sha256=view.started.base_model.sha256,
        scored_by=report.base_scored_by,
    )
    return [base, *report.rounds]


def rounds_table(view: RunView, rounds: Iterable[RoundReport]) -> ResultTable:
    """Return the table of these rounds. For a regression, the column ``accuracy`` is called ``r2``."""
    measures = _reported_measures(view)
    columns = _columns_of(view, _ROUND_COLUMNS)
    columns |= {measure.key: float for measure in measures}
    if view.has.side_by_side:
        columns |= _SIDE_BY_SIDE_COLUMNS | {"sites_in_model": int, "photos_in_model": int}
    if view.has.named_users:
        columns["scored_by"] = str
    select = itemgetter(*columns)
    rows = [select(_round_values(view, row, measures)) for row in rounds]
    renamed = {view.has.metric.key if name == ACCURACY.key else name: kind for name, kind in columns.items()}
    return ResultTable(renamed, rows)


def _reported_measures(view: RunView) -> list[Measure]:
    """Return the measures that sites or a researcher's training code have reported in any round.

    The run's main measure, ``view.has.metric``, already has a column. It is recognised by identity, and left out.
    """
    has_own_scores = view.started is not None and view.started.config.learning.has_own_scores
    if not (view.has.named_users or has_own_scores):
        return []
    measures = [measure for scored in view.scored.values() for measure in scored.score.measures()]
    return list(dict.fromkeys(measure for measure in measures if measure is not view.has.metric))


def _round_values(view: RunView, row: RoundReport, measures: Iterable[Measure]) -> dict[str, Any]:
    """Return a round's value for each column that the table can have."""
    values = dict(vars(row))
    # ``row.privacy`` can be None, which leaves these cells empty.
    values |= {name: getattr(row.privacy, field, None) for name, field in _BUDGET_COLUMNS.items()}
    if not view.has.reported_accuracy:
        values["noisy_accuracy"] = None
    values |= {measure.key: measure.of(row) for measure in measures}
    values |= dict.fromkeys(_SIDE_BY_SIDE_COLUMNS)
    for pool in row.side_by_side:
        values |= side_by_side_values(pool)
    values["scored_by"] = " ".join(row.scored_by)
    values["own_accuracy_before"] = view.rounds[row.round].base_agreement if row.round else None
    return values


def side_by_side_values(counts: SideBySide) -> dict[str, float]:
    """Return the three models' scores and the number of photos, under names such as ``agreement_own``."""
    return {f"{counts.measure}_{name}": value for name, value in _shares(counts).items()}


def _shares(counts: SideBySide) -> dict[str, float]:
    return {"photos": counts.photos} | {model: getattr(counts, model) / counts.photos for model in _THREE_MODELS}


def classes_table(view: RunView, rounds: Iterable[int]) -> ResultTable:
    """Return a row for each round and each class with held-out examples. Skip rounds without results by class."""
    rows = []
    for number in rounds:
        results = view.by_class.get(number)
        if results is None:
            continue
        for index, (name, examples) in enumerate(zip(results.names, results.examples, strict=True)):
            if examples:
                values = [results.measures.of(key, index) for key in CLASS_MEASURES]
                rows.append((number, name, examples, *values))
    return ResultTable({"round": int, "name": str, "examples": int, **dict.fromkeys(CLASS_MEASURES, float)}, rows)


def user_rows(view: RunView) -> list[UserRow]:
    """Return a row for each task, sorted by round and then by assignment."""
    # The names of the columns are public, so they keep the word "images".
    field_by_column = {column: column.replace("images", "examples") for column in UserRow._fields if column != "round"}

    def row(number: int, task: TaskView) -> UserRow:
        full = UserRow(number, **{column: getattr(task, field) for column, field in field_by_column.items()})
        # If clients do not predict before they train, only the number of assigned examples is known.
        return full if view.has.predictions else full._replace(images=task.assigned_examples, mismatched_images=None)

    return [
        row(number, task) for number, round_view in sorted(view.rounds.items()) for task in round_view.tasks.values()
    ]


def client_rows(view: RunView) -> list[ClientRow]:
    """Return a row for each client, in the order in which they appeared in the run."""
    counted: dict[str, list[TaskView]] = {name: [] for name in view.clients}
    for round_view in view.rounds.values():
        for task in round_view.tasks.values():
            if task.counts:
                counted[task.client].append(task)
    return [
        ClientRow(
            client=client.client,
            kind=client.kind,
            engine=client.engine,
            updates=client.updates,
            trained_images=sum(task.trained_examples for task in counted[name]),
            predict_s=sum(task.predict_s for task in counted[name]),
            train_s=sum(task.train_s for task in counted[name]),
            last_at=client.last_at,
        )
        for name, client in view.clients.items()
    ]


def results_table(results: UserResults) -> ResultTable:
    """Return a row for each user, sorted by name: its labelled examples, and its accuracy before and after the run.

    Accuracies are fractions of 1. The column ``alone`` exists if models were trained on each user's examples alone.
    """
    types = {"user": str, "examples": int, "before": float, "after": float}
    columns = [results.users, results.examples.tolist(), results.before.tolist(), results.after.tolist()]
    if results.alone is not None:
        types["alone"] = float
        columns.append(results.alone.tolist())
    return ResultTable(types, list(zip(*columns, strict=True)))


def _site_results(view: RunView) -> ResultTable:
    """Return the table ``user_results`` of a run at sites.

    Each site has three scores: ``before`` for the base model, ``after`` for the shared model of ``round``, and
    ``alone`` for a model that the site trained by itself until ``alone_round``. ``measure`` names the kind of score.
    """
    report = build_report(view, None)
    measure = report.metric
    columns: dict[str, type] = {"user": str, "examples": int, "before": float, "after": float, "alone": float}
    columns |= {"round": int, "alone_round": int, "held_out": int, "measure": str}
    rows = []
    for user in report.real_users:
        scores = [measure.of(score) for score in (user.base, user.together, user.alone)]
        rows.append((user.user, user.examples, *scores, user.round, user.alone_round, user.held_out, measure.key))
    return ResultTable(columns, rows)


def _side_by_side_results(view: RunView) -> ResultTable:
    """Return the table ``user_results`` with a row for each site that has scored the newest model."""
    columns: dict[str, type] = {"user": str, "round": int, "measure": str, **_SHARE_COLUMNS}
    number = view.newest_model_round
    sites = site_counts(view, number).items()
    return ResultTable(columns, [(site, number, counts.measure, *_shares(counts).values()) for site, counts in sites])


def table_of(view: RunView, name: str, results: Callable[[], UserResults] | None = None) -> ResultTable:
    """Return the table with one of the names in ``TableName``.

    ``results`` computes the results for each user, which do not follow from the view.

    Raises:
        TableUnknownError: there is no table of this name.
        NoUserResultsError: the results for each user cannot be computed.
    """
    table = _named_table(view, name, results)
    return table._replace(notes=table.notes or result_warnings(view))


def _named_table(view: RunView, name: str, results: Callable[[], UserResults] | None) -> ResultTable:
    if view.has.study and name in get_args(StudyTableName):
        if view.study_result is None:
            raise TableUnknownError("the study has no result", hint=f"fedbus watch {view.run} shows why")
        return study_table(view.study_result, name)
    match name:
        case "rounds":
            return rounds_table(view, round_rows(view))
        case "users":
            return _table(view, UserRow, user_rows(view))
        case "clients":
            return _table(view, ClientRow, client_rows(view))
        case "classes":
            return classes_table(view, sorted(view.by_class))
        case "coefficients":
            if view.fit_result is None:
                message = "only a linear or additive model that has converged has coefficients"
                raise TableUnknownError(message, hint="wait for the end of such a run")
            return coefficients_table(view.fit_result)
        case "user_results" if view.has.side_by_side:
            return _side_by_side_results(view)
        case "user_results" if view.has.named_users:
            # The users are sites, whose own scores are in the events.
            return _site_results(view)
        case "user_results":
            if results is None:
                raise NoUserResultsError(
                    "the results for each user need the run's recording",
                    hint='(await run.record("run.jsonl.gz")).table("user_results")',
                )
            return results_table(results())
    names = get_args(StudyTableName) if view.has.study else (*TABLES, "user_results", "coefficients")
    raise TableUnknownError(f"unknown table {name!r}", hint=f"choose from {', '.join(names)}")


def _columns_of(view: RunView, columns: dict[str, type]) -> dict[str, type]:
    """Return those of the columns that this run has."""
    lacking: set[str] = set()
    for capability, names in _NEEDED_BY.items():
        if not getattr(view.has, capability):
            lacking.update(names)
    for key, measure in MEASURES.items():
        if measure.needs and not getattr(view.has, measure.needs):
            lacking.add(key)
    # The flag ``labels`` may have removed this column. It stays if clients report the accuracy on their own labels.
    if view.has.reported_accuracy and view.has.masks and view.has.classes:
        lacking.discard("noisy_accuracy")
    if view.has.side_by_side:
        lacking.update(ModelFigures.model_fields)
    if not view.criterion.class_name:
        lacking.add("of_class")
    return {name: kind for name, kind in columns.items() if name not in lacking}


def _table(view: RunView, row: type[tuple[Any, ...]], rows: Sequence[tuple[Any, ...]]) -> ResultTable:
    """Convert named tuples of the type ``row`` into a table, without the columns that this run lacks."""
    columns = _columns_of(view, _field_types(row))
    return ResultTable(columns, list(map(attrgetter(*columns), rows)))


def _field_types(row: type[tuple[Any, ...]]) -> dict[str, type]:
    """Return the type of each field, without ``None`` for optional ones."""
    types = {}
    for name, hint in get_type_hints(row).items():
        alternatives = get_args(hint) or (hint,)
        types[name] = next(kind for kind in alternatives if kind is not NoneType)
    return types
