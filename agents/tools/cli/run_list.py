"""``fedbus run list``, ``fedbus run show`` and ``fedbus run cancel``."""

from __future__ import annotations

import asyncio
from dataclasses import dataclass
from datetime import datetime
from typing import Annotated, Any

import typer
from rich.table import Table

from fedbus.agents.core.schemas.counting import number_of
from fedbus.agents.core.schemas.events import (
    ModelEvaluated,
    ModelPublished,
    RoundFailed,
    RoundPlanned,
    RoundStarted,
    RunFinished,
    RunStarted,
)
from fedbus.agents.core.schemas.measures import ACCURACY, MEAN_ERROR
from fedbus.agents.core.schemas.results import Score
from fedbus.agents.core.schemas.run_config import RunConfig, noun_for_examples
from fedbus.agents.core.schemas.setting_list import file_names, flat
from fedbus.agents.core.views.best import REPORT_HALF, name_of
from fedbus.agents.core.views.metric import (
    criterion_text,
    epsilon_text,
    further_criterion,
    list_heading,
    means_text,
    measures_text,
    metric_of,
)
from fedbus.agents.core.views.status import BEFORE_TRAINING, RunSummary
from fedbus.agents.runtime.run_control.run_lookup import events_so_far, find_run, users_at_edges
from fedbus.agents.tools.analysis.text_tables import plain_table
from fedbus.agents.tools.cli.bus_commands import asynchronous, reached
from fedbus.agents.tools.cli.console import console
from fedbus.agents.tools.cli.shared_options import RunArgument
from fedbus.agents.tools.cli.token_options import for_researchers
from fedbus.bus.client import Bus
from fedbus.bus.errors import NoStreamsError
from fedbus.bus.interface import stored_events
from fedbus.bus.schemas.envelope import Stored
from fedbus.bus.schemas.subjects import events_of_type

BEST_WIDTH = 79
"""Columns that a terminal needs to show the best round and the time of day. In a narrower one, names of runs would be
wrapped."""
SUMMARISED_EVENTS = (RunStarted, RoundStarted, RoundPlanned, RoundFailed, ModelPublished, ModelEvaluated, RunFinished)
"""Event types that ``update_summaries`` needs."""
_OTHER_ROWS: dict[str, Any] = {
    **dict.fromkeys(("seed", "rounds", "users", "images_per_user", "fraction", "kind", "strategy", "attack"), True),
    "quorum": {"fraction", "deadline_s"},
    "labelling": {"provider", "error_rate"},
    "asynchronous": {"buffer", "period_s"},
    "protection": {"enabled", "helpers", "min_users", "epsilon", "delta", "noise"},
    "training": {"epochs", "augmentations", "batch_size", "learning_rate", "augmentation", "encoding"},
}
"""Settings that other rows show, by their names in ``RunConfig``."""


@dataclass
class ListedRun(RunSummary):
    """The state of a run, for ``fedbus run list`` and ``fedbus run show``.

    ``code`` is the error code of its first failed round. ``epsilon`` is the ε so far of a protected run with noise. The
    status of an open run also needs the events ``BEFORE_TRAINING``.
    """

    started: RunStarted
    time: datetime
    rounds_started: int = 0
    code: str | None = None
    epsilon: float | None = None

    @property
    def accuracy(self) -> float | None:
        """Accuracy or R² of the newest evaluated model."""
        return self.score.value if self.score else None

    @property
    def quality(self) -> str:
        """Its main measure as text for a list of runs, such as "74.2%", or an empty string."""
        metric = self.score.metric if self.score else self.has.metric
        return (
            "" if self.score is None else (metric.text if metric is ACCURACY else metric.named)(metric.of(self.score))
        )

    @property
    def spent(self) -> str:
        """The ε so far as text for a list of runs. It is empty for a plain run, and before the first model."""
        return epsilon_text(self.epsilon) if self.has.budget and self.models else ""

    def of_rounds(self, count: int) -> str:
        """Return a text such as "3/10", or only the count if the run has no last round."""
        return f"{count}/{self.rounds}" if self.started.config.planned_rounds else str(count)


@for_researchers
def run_list(
    open_only: Annotated[bool, typer.Option("--open", help="List only unfinished runs.")] = False,
) -> None:
    """List the runs of this bus, oldest first."""
    try:
        summaries = [summary for summary in asyncio.run(_summaries("*")) if not (open_only and summary.finished)]
    except NoStreamsError:
        summaries = []
    heading = list_heading(summary.started.config.kind for summary in summaries)
    columns = ["run", "started", "status", "rounds", heading]
    has_epsilon = any(summary.spent for summary in summaries)
    columns += ["ε"] * has_epsilon
    is_wide = console.width >= BEST_WIDTH
    has_best = any(best_model_text(summary) for summary in summaries if summary.models)
    if is_wide and has_best:
        columns.append("best")
    table = plain_table(columns, sides=f"<<<>>{'>' * has_epsilon}<", padding=(0, 1, 0, 0))
    for summary in summaries:
        rounds = summary.of_rounds(summary.models)
        best = best_model_text(summary) if summary.models else ""
        cells = (summary.started.run, short_date(summary.time, is_wide), summary.status, rounds, summary.quality)
        table.add_row(*(*cells, *[summary.spent] * has_epsilon, best)[: len(columns)])
    console.print(table if summaries else "no runs; start one with: fedbus run start")


@for_researchers
def run_show(
    run: RunArgument,
    toml: Annotated[
        bool, typer.Option("--toml", help="Print a run file. With run start --config, it starts the same run again.")
    ] = False,
    as_json: Annotated[bool, typer.Option("--json", help="Print the event run.started as JSON.")] = False,
) -> None:
    """Show a run's settings and its progress."""
    (summary,) = asyncio.run(_summaries(run))
    if toml:
        # Import it here, because it takes long and the other commands do not need it.
        from fedbus.agents.runtime.run_control.run_toml import as_toml

        typer.echo(as_toml(summary.started), nl=False)
        return
    if as_json:
        typer.echo(summary.started.model_dump_json(indent=2, ensure_ascii=True))
        return
    config = summary.started.config
    _, size, augmentations = config.steps
    reason = f": {summary.finished.reason}" if summary.finished and summary.finished.reason else ""
    metric, score = metric_of(config.kind), summary.score
    wrong = config.labelling.error_rate if config.labelling.provider == "truth" else 0.0
    rows = {
        "status": f"{summary.status}{reason}{f' [{summary.code}]' if summary.code else ''}",
        "started": f"{summary.time.astimezone():%Y-%m-%d %H:%M:%S}",
        **({"started by": summary.started.by} if summary.started.by else {}),
        "models": f"{summary.models} of {number_of(config.rounds, 'rounds')}",
        **_criterion_row(config, score),
        metric.name: "not evaluated yet" if score is None else metric.text(score.value),
        **({MEAN_ERROR.name: error} if score and (error := MEAN_ERROR.text(score.mean_absolute_error)) else {}),
        **({"class means": means} if score and (means := means_text(score)) else {}),
        **best_row(summary),
        **(
            {"measured on": REPORT_HALF}
            if score and summary.has_stop_rule and (summary.has.held_out or (summary.best and summary.best.halves))
            else {}
        ),
        "users": f"{asyncio.run(_users_row(summary.started))}, {config.fraction:.0%} per round",
        **({"partition": summary.started.partition} if summary.started.partition else {}),
        **_closing(config),
        "labels": f"{config.labelling.provider}{f', {100 * wrong:.3g}% wrong on purpose' if wrong else ''}",
        "strategy": config.strategy,
        "training": f"{number_of(config.training.epochs, 'epochs')}, learning rate {config.training.learning_rate:g}, "
        f"{f'{augmentations} augmented copies' if size is None else f'batch size {size}'}, {config.encoding}",
        "seed": str(config.seed),
        **(asyncio.run(_privacy_rows(run)) if summary.has.budget else {}),
        **further_settings(config),
    }
    if summary.status == "running" and summary.has.labels:
        rows |= asyncio.run(_device_row(run))
    if config.sites:
        rows = _real_rows(summary, rows)
    elif config.visitors:
        rows = asyncio.run(_visitor_rows(summary, rows))
    if config.fit:
        rows = _fit_rows(summary, rows)
    if summary.has.sums:
        rows = {name: value for name, value in rows.items() if name.partition(".")[0] != "training"}
    table = Table(box=None, pad_edge=False, show_header=False, title=run, title_justify="left")
    table.add_column(style="dim")
    table.add_column(overflow="fold")
    for name, value in rows.items():
        table.add_row(name, value)
    console.print(table)


async def _device_row(run: str) -> dict[str, str]:
    """Return the status of a run that waits for a device, or no row."""
    # Import it here, because it takes long and finished runs do not need it.
    from fedbus.agents.tools.cli.stall_diagnosis import NO_CLIENT, NO_DEVICE_STATUS, lacks_client

    async with reached("cli") as bus:
        # A researcher's connection has no heartbeats.
        is_waiting = isinstance(bus, Bus) and await lacks_client(bus, run)
    return {"status": f"{NO_DEVICE_STATUS}: {NO_CLIENT}"} if is_waiting else {}


def _real_rows(summary: ListedRun, rows: dict[str, str]) -> dict[str, str]:
    """Return the rows of a run with real users, without the settings that it does not use."""
    config, quorum = summary.started.config, summary.started.config.quorum
    excuse = (
        f"; a site is excused after {quorum.deadline_s:g} s away" if quorum.fraction < 1 else ", without a deadline"
    )
    unused, rows["quorum"] = {"users", "labels"}, f"{quorum.fraction:.0%}{excuse}"
    if config.code_digest:
        unused |= {"class means", summary.has.metric.name, config.criterion.name}
        rows["training"] = f"the sites' own code, {config.encoding}"
        rows["scores"] = measures_text(summary.score) if summary.score else "none"
    return {name: value for name, value in rows.items() if name not in unused}


def _fit_rows(summary: ListedRun, rows: dict[str, str]) -> dict[str, str]:
    """Return the rows of a fit, without the settings that it does not use."""
    unused = {"best", "best_by", "strategy", "class means", summary.has.metric.name}
    rows["models"] = str(summary.models)
    rows["scores"] = measures_text(summary.score) if summary.score else "none"
    return {name: value for name, value in rows.items() if name not in unused}


async def _visitor_rows(summary: ListedRun, rows: dict[str, str]) -> dict[str, str]:
    """Return the rows of a run with visitors, without the settings that it does not use."""
    # Import them here, because they take long and other runs do not need them.
    from fedbus.agents.core.views.run import RunView
    from fedbus.agents.tools.analysis.report.build import visitors_report
    from fedbus.agents.tools.analysis.report.real_text import visitor_lines

    config = summary.started.config
    async with reached("cli") as bus:
        view = RunView.of(await events_so_far(bus, summary.started.run))
    rows["models"] = str(summary.models) if config.is_endless else rows["models"]
    rows["users"] = (
        f"{number_of(config.users, 'visitors')} in a round, each with up to {examples_per_user(summary.started)}"
    )
    rows["quorum"] = f"{config.quorum.fraction:.0%}, without a deadline"
    if summary.score:
        rows[view.has.metric.name] += f" on held-out examples, with {name_of(summary.evaluated)}"
    unused = {"labels", "partition", "visitors.places", *[view.has.metric.name] * (not view.has.held_out)}
    return {name: value for name, value in rows.items() if name not in unused} | visitor_lines(visitors_report(view))


async def _users_row(started: RunStarted) -> str:
    async with reached("cli") as bus:
        at_edges = await users_at_edges(bus, started)
    simulated = started.config.users - at_edges
    parts = [f"{simulated} with {examples_per_user(started)}"] if simulated else []
    return " and ".join(parts + [f"{at_edges} at edge sites"] * bool(at_edges))


async def _privacy_rows(run: str) -> dict[str, str]:
    """Return the rows of a protected run: its figures, what they promise, and the key of each helper."""
    # Import them here, because they take long and plain runs do not need them.
    from fedbus.agents.core.views.privacy import privacy_of
    from fedbus.agents.core.views.run import RunView

    async with reached("cli") as bus:
        privacy = privacy_of(RunView.of(await events_so_far(bus, run)))
    assert privacy is not None
    helpers = {f"helper {name}": key or "has not joined" for name, key in privacy.helpers.items()}
    return {"privacy": privacy.line, "promise": " ".join(privacy.notes), **helpers}


def _closing(config: RunConfig) -> dict[str, str]:
    """Return the row with the condition that closes a round."""
    if (spec := config.asynchronous) is None:
        return {"quorum": f"{config.quorum.fraction:.0%} within {config.quorum.deadline_s:g} s"}
    conditions = [f"{number_of(spec.buffer, 'updates')}"] if spec.buffer else []
    conditions += [f"{spec.period_s:g} s"] if spec.period_s else []
    return {"new model": f"after {' or '.join(conditions)}"}


@for_researchers
@asynchronous
async def run_cancel(
    run: RunArgument,
    reason: Annotated[str, typer.Option("--reason", help="Reason, shown with the cancelled run.")] = "",
) -> None:
    """Cancel a run. Agents and clients stop working on it. Its events and models are kept."""
    # Import it here, because it takes long and the other commands do not need it.
    from fedbus.agents.runtime.run_control.run_commands import cancel_run

    async with reached("cli", writes=True) as bus:
        ended = await cancel_run(bus, run, reason)
    if ended.status == "cancelled":
        console.print(f"{run} is cancelled")
    else:
        console.print(f"{run} has already ended: {ended.status}")
        raise typer.Exit(1)


def short_date(time: datetime, with_time: bool) -> str:
    """Return the local date without the year, such as ``12-21 18:03``. For another year, return ``2025-12-21``."""
    local = time.astimezone()
    if local.year != datetime.now().year:
        return f"{local:%Y-%m-%d}"
    return f"{local:%m-%d %H:%M}" if with_time else f"{local:%m-%d}"


def examples_per_user(started: RunStarted) -> str:
    """Return how many examples each user has, such as ``20 images`` or ``up to 300 examples``."""
    examples = number_of(started.config.images_per_user, noun_for_examples(started.config.kind))
    scheme = started.partition or ""
    if scheme.startswith("by-"):
        return f"up to {examples}"
    has_average = "+" in scheme or scheme.startswith(("dirichlet-split", "niid-dirichlet", "label-quantity"))
    return f"an average of {examples}" if has_average else examples


def best_model_text(summary: RunSummary) -> str:
    """Return the value of the criterion and the round of the best model, such as ``74.2%, round 2``."""
    # With visitors, only the model of the pages counts.
    if (best := summary.best) is None or summary.has.visitors:
        return ""
    value = criterion_text(best.criterion, best.reported if summary.has_stop_rule else best.score)
    return f"{value}, {best.name if best.round else 'base'}"


def best_row(summary: RunSummary) -> dict[str, str]:
    """Return a row for the best model, or no row. If the newest model looks better, the row says why."""
    best, text = summary.best, best_model_text(summary)
    if best is None or not text:
        return {}
    shown = best.reported if summary.has_stop_rule else best.score
    if best.halves and summary.score and best.criterion.merit(summary.score) > best.criterion.merit(shown):
        selected = criterion_text(best.criterion, best.halves.selection)
        return {"chosen": f"{text}: the best on the half of the held-out examples that chooses a model ({selected})"}
    return {"best": text}


def _criterion_row(config: RunConfig, score: Score | None) -> dict[str, str]:
    """Return a row with the value of ``further_criterion``, or no row."""
    if score is None or not (further := further_criterion(config.criterion, config.kind, score.accuracy, score.recall)):
        return {}
    return {} if (value := further.value(score)) is None else {further.name: further.metric().text(value)}


async def _summaries(run: str) -> list[ListedRun]:
    """Return the summary of the run with this name, or for ``*`` those of all runs, oldest first.

    Raises:
        RunUnknownError: the bus has no run of this name.
    """
    summaries: dict[str, ListedRun] = {}
    async with reached("cli") as bus:
        if run != "*":
            await find_run(bus, run)
        async for stored in stored_events(bus, [events_of_type(event.TYPE, run) for event in SUMMARISED_EVENTS]):
            update_summaries(summaries, stored)
        for name in [name for name, summary in summaries.items() if summary.finished is None]:
            async for stored in stored_events(bus, [events_of_type(event.TYPE, name) for event in BEFORE_TRAINING]):
                update_summaries(summaries, stored)
    return list(summaries.values())


def update_summaries(summaries: dict[str, ListedRun], stored: Stored) -> None:
    """Apply an event to the summaries, which are stored by the name of the run."""
    data = stored.event.data
    if isinstance(data, RunStarted):
        summaries.setdefault(data.run, ListedRun(data, stored.time))
    if (summary := summaries.get(data.run)) is None:
        return
    summary.fold(stored)
    match data:
        case RoundStarted():
            summary.rounds_started += 1
        case ModelPublished():
            summary.epsilon = data.privacy.epsilon if data.privacy else None
        case RoundFailed() if not summary.has.survives(data.code):
            summary.code = summary.code or data.code


def further_settings(config: RunConfig) -> dict[str, str]:
    """Return the attack, and the other settings that differ from their defaults, by their names in run files."""
    content = config.model_dump(mode="json", exclude=_OTHER_ROWS, exclude_defaults=True, exclude_none=True)
    rows = {key: _text(value) for key, value in flat(file_names(content))}
    if (attack := config.attack) is not None:
        strength = "" if attack.strength is None else f", strength {attack.strength:g}"
        target = f", target {attack.target}" if attack.kind == "backdoor" else ""
        rows = {"attack": f"{attack.kind} by {100 * attack.users:.3g}% of the users{strength}{target}", **rows}
    return rows


def _text(value: object) -> str:
    if isinstance(value, list):
        return ", ".join(map(str, value))
    return f"{value:g}" if isinstance(value, float) else str(value)
