"""Convert a run into tables of its rounds, tasks, clients, classes and users' results: rows, data frames or CSV."""

from __future__ import annotations

import csv
import importlib.util
import io
from collections.abc import Callable, Iterable, Sequence
from datetime import datetime
from types import NoneType
from typing import Any, Literal, NamedTuple, get_args, get_type_hints

from fedbus.agents.core.schemas.criterion import CLASS_MEASURES
from fedbus.agents.core.views.metric import ACCURACY, metric_of
from fedbus.agents.core.views.round import TaskView
from fedbus.agents.core.views.run import RunView
from fedbus.agents.core.views.user_results import NoUserResultsError, UserResults
from fedbus.agents.tools.analysis.report import build_report
from fedbus.artifacts.task_type_names import DEFAULT_KIND
from fedbus.bus.errors import FedbusError
from fedbus.bus.process.installation import PackageMissingError, install_command, package

TableName = Literal["rounds", "users", "clients", "classes", "user_results"]
TABLES: tuple[TableName, ...] = ("rounds", "users", "clients", "classes")
"""The tables that follow from the view of a run. ``classes`` has the rounds whose details the view has noted."""
_FORMULA = ("=", "+", "-", "@", "\t", "\r")
"""First characters of texts that a spreadsheet would read as a formula."""
_PROTECTED_ONLY = {
    "epsilon": "epsilon",
    "clip_norm": "clip_norm",
    "noisy_unclipped": "unclipped",
    "noisy_accuracy": "accuracy",
    "noisy_loss": "loss",
}
"""The columns that only protected runs have, each with its field in ``RoundPrivacy``."""
_PLAIN_ONLY = ("images", "mismatched_images", "trained_images", "predict_s", "train_s", "own_accuracy_before")
"""The columns with the metrics of updates, which masked updates do not have."""


class TableUnknownError(FedbusError):
    """A run has the tables `rounds`, `users` and `clients`.

    Recordings and simulations also have `classes` and `user_results`.
    """

    code = "table_unknown"


class RoundRow(NamedTuple):
    """One round. Round 0 is the base model. ``failed`` is the reason if the round ended without a model.

    ``mismatched_images`` counts examples whose label differs from the prediction of the model that the round starts
    from. ``trained_images`` counts an example once for each epoch and augmented copy. Both are sums over the accepted
    updates. ``own_accuracy_before`` is that model's accuracy on the users' own labelled examples.

    In runs that estimate a quantity, ``accuracy`` is R². Only these runs have a ``mean_absolute_error``. Only runs
    with a backdoor have ``backdoor``, the fraction of images with its patch that the model takes for the target class.

    Protected runs have no numbers of examples. They have ``epsilon`` so far, if they add noise, and the round's
    ``clip_norm``. The fields ``noisy_…`` are noisy means over the users, if their noise is small: the fraction of the
    updates within ``clip_norm``, the accuracy on own examples before training, and the last loss of the training.

    ``precision``, ``recall``, ``f1`` and ``auc`` are unweighted means over the classes. ``of_class`` is the value of a
    criterion that names a class. The megabytes are those of all users together, as ``views/cost.py`` counts them.
    """

    round: int
    accuracy: float | None
    loss: float | None
    mismatched_images: int | None
    trained_images: int | None
    updates_accepted: int
    updates_missing: int
    updates_rejected: int
    seconds: float | None
    evaluation_seconds: float | None
    model_sha256: str | None
    failed: str | None
    mean_absolute_error: float | None = None
    backdoor: float | None = None
    own_accuracy_before: float | None = None
    epsilon: float | None = None
    clip_norm: float | None = None
    noisy_unclipped: float | None = None
    noisy_accuracy: float | None = None
    noisy_loss: float | None = None
    precision: float | None = None
    recall: float | None = None
    f1: float | None = None
    auc: float | None = None
    of_class: float | None = None
    megabytes_up: float | None = None
    megabytes_down: float | None = None


class ClassRow(NamedTuple):
    """The results of one round's model for one class, on all its held-out examples. Round 0 is the base model."""

    round: int
    name: str
    examples: int
    precision: float | None
    recall: float | None
    f1: float | None
    auc: float | None


class UserRow(NamedTuple):
    """One user's task in one round, with the metrics of its update. Fields ending in ``_s`` are in seconds.

    ``state`` is ``assigned``, ``working``, ``submitted``, ``accepted``, ``rejected`` or ``stale``. A stale update came
    too late or was trained from another model. ``code`` and ``reason`` are those of the latest rejection, if there is
    one.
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


class ResultTable(NamedTuple):
    """Rows, and the Python type of each column. Any value may be ``None``."""

    columns: dict[str, type]
    rows: Sequence[tuple[Any, ...]]


def round_rows(view: RunView) -> list[RoundRow]:
    """Return a row for the base model if it was evaluated, and a row for each round so far.

    Raises:
        NoSuchRunError: the run has not started.
    """
    own, report, rows = view.own_accuracy, build_report(view, None), []
    for row in report.rounds:
        values = {name: value for name, value in row if name in RoundRow._fields}
        if row.privacy is not None:
            values |= {name: getattr(row.privacy, field) for name, field in _PROTECTED_ONLY.items()}
        if row.mean_absolute_error is not None or not view.has_predictions:
            # Such a run has no right predictions to count.
            values["noisy_accuracy"] = None
        rows.append(RoundRow(**values, own_accuracy_before=own.get(row.round - 1)))
    if (base := report.base) is None or view.started is None:
        return rows
    model, mismatched = view.started.base_model.sha256, 0 if view.has_predictions else None
    scores = base.model_dump(exclude={"accuracy", "loss", "negative_r2"}) | {"megabytes_up": 0.0, "megabytes_down": 0.0}
    return [RoundRow(0, base.value, base.loss, mismatched, 0, 0, 0, 0, None, None, model, None, **scores), *rows]


def class_rows(view: RunView, rounds: Iterable[int]) -> list[ClassRow]:
    """Return a row for each of these rounds whose details the view has noted, and each class with held-out examples."""
    return [
        ClassRow(number, name, examples, **results.values(at))
        for number in rounds
        if (results := view.by_class.get(number)) is not None
        for at, (name, examples) in enumerate(zip(results.names, results.examples, strict=True))
        if examples
    ]


def user_rows(view: RunView) -> list[UserRow]:
    """Return a row for each task, sorted by round and then by assignment."""

    def row(number: int, task: TaskView) -> UserRow:
        full = UserRow(number, **{name: getattr(task, name) for name in UserRow._fields[1:]})
        return full if view.has_predictions else full._replace(images=task.assigned_images, mismatched_images=None)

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
            trained_images=sum(task.trained_images for task in counted[name]),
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


def table_of(view: RunView, name: str, results: Callable[[], UserResults] | None = None) -> ResultTable:
    """Return the table ``rounds``, ``users``, ``clients``, ``classes`` or ``user_results``.

    ``results`` computes the results for each user, which do not follow from the view.

    In ``rounds``, runs that estimate a quantity have the columns ``r2`` and ``mean_absolute_error`` instead of
    ``accuracy``. The tables of a protected run have no columns with the metrics of single updates.

    Raises:
        TableUnknownError: there is no table of this name.
        NoUserResultsError: the results for each user cannot be computed.
    """
    match name:
        case "rounds":
            return _rounds_table(view)
        case "users":
            return _table(view, UserRow, user_rows(view))
        case "clients":
            return _table(view, ClientRow, client_rows(view))
        case "classes":
            return _table(view, ClassRow, class_rows(view, sorted(view.by_class)))
        case "user_results":
            if results is None:
                raise NoUserResultsError(
                    "the results for each user need the run's recording",
                    hint='(await run.record("run.jsonl.gz")).table("user_results")',
                )
            return results_table(results())
    raise TableUnknownError(f"unknown table {name!r}", hint=f"choose from {', '.join(get_args(TableName))}")


def _rounds_table(view: RunView) -> ResultTable:
    metric = metric_of(view.started.config.kind if view.started else DEFAULT_KIND)
    attack = view.started.config.attack if view.started else None
    unused = (
        {"mean_absolute_error"} if metric is ACCURACY else {"own_accuracy_before", "noisy_accuracy", *CLASS_MEASURES}
    )
    if not view.criterion.class_name:
        unused.add("of_class")
    if attack is None or attack.kind != "backdoor":
        unused.add("backdoor")
    columns, rows = _table(view, RoundRow, round_rows(view), unused)
    return ResultTable({metric.key if name == "accuracy" else name: kind for name, kind in columns.items()}, rows)


def _table(
    view: RunView, row: type[tuple[Any, ...]], rows: Sequence[tuple[Any, ...]], unused: Iterable[str] = ()
) -> ResultTable:
    """Return the rows without the unused columns, and without those that this run cannot have."""
    unused = {*unused, *(_PLAIN_ONLY if view.is_protected else _PROTECTED_ONLY)}
    columns = _columns(row)
    if unused.isdisjoint(columns):
        return ResultTable(columns, rows)
    shown = {name: kind for name, kind in columns.items() if name not in unused}
    return ResultTable(shown, [tuple(getattr(each, name) for name in shown) for each in rows])


def as_frame(table: ResultTable) -> Any:
    """Return the table as a data frame of pandas, or of polars if pandas is not installed.

    Raises:
        PackageMissingError: neither of them is installed.
    """
    for library, convert in (("pandas", as_pandas), ("polars", as_polars)):
        if importlib.util.find_spec(library) is not None:
            return convert(table)
    raise PackageMissingError("tables need pandas or polars", hint=install_command("pandas"))


def as_pandas(table: ResultTable) -> Any:
    """Return the table as a ``pandas.DataFrame``."""
    pandas = package("pandas", "pandas")
    types = {float: "float64", int: "int64", datetime: "datetime64[us, UTC]"}
    columns = zip(*table.rows, strict=True) if table.rows else [()] * len(table.columns)
    return pandas.DataFrame(
        {
            # Only the type with a capital letter can hold missing integers.
            name: pandas.Series(list(values), dtype="Int64" if kind is int and None in values else types.get(kind))
            for (name, kind), values in zip(table.columns.items(), columns, strict=True)
        }
    )


def as_polars(table: ResultTable) -> Any:
    """Return the table as a ``polars.DataFrame``."""
    polars = package("polars", "fedbus[parquet]")
    schema = {name: polars.Datetime("us", "UTC") if kind is datetime else kind for name, kind in table.columns.items()}
    return polars.DataFrame(table.rows, schema=schema, orient="row")


def as_csv(table: ResultTable) -> str:
    """Return the table as CSV with a header. Missing values are empty, and times are UTC in ISO 8601.

    An apostrophe precedes texts that a spreadsheet would read as a formula.
    """
    text = io.StringIO(newline="")
    writer = csv.writer(text, lineterminator="\n")
    writer.writerows(map(_csv_cell, row) for row in (table.columns, *table.rows))
    return text.getvalue()


def _csv_cell(cell: Any) -> Any:
    if isinstance(cell, datetime):
        return cell.isoformat()
    if isinstance(cell, str) and cell.startswith(_FORMULA):
        try:
            float(cell)
        except ValueError:
            return f"'{cell}"
    return cell


def _columns(row: type[tuple[Any, ...]]) -> dict[str, type]:
    """Return the type of each field, without ``None`` for optional ones."""
    hints = get_type_hints(row)
    return {
        name: next(part for part in get_args(hint) or (hint,) if part is not NoneType) for name, hint in hints.items()
    }
