"""``fedbus run show``: print the settings and the progress of one run, as rows with a label and a text.

The rows are first built for an ordinary run with simulated users. The flags in ``summary.has`` then adapt them to other
kinds of runs.

A row's label is also its key, by which the functions ``_for_…`` replace or drop it. So a new label must be changed
there too.
"""

from __future__ import annotations

from collections.abc import Iterator
from itertools import islice
from typing import Annotated, Any

import typer
from rich.table import Table

from fedbus.agents.core.schemas.events import ImagesLabelled, RunStarted
from fedbus.agents.core.schemas.measures import MEAN_ERROR
from fedbus.agents.core.schemas.obstacles import Obstacle
from fedbus.agents.core.schemas.results import Score
from fedbus.agents.core.schemas.run_config import RunConfig, noun_for_examples
from fedbus.agents.core.schemas.setting_list import all_settings
from fedbus.agents.core.views.best import REPORT_HALF, name_of
from fedbus.agents.core.views.metric import further_criterion, means_text, measures_text
from fedbus.agents.core.views.result import RunResult
from fedbus.bus.interface import EventBus, newest_data
from fedbus.cli.shared.async_commands import asynchronous
from fedbus.cli.shared.bus_commands import reached
from fedbus.cli.shared.console import console
from fedbus.cli.shared.listed_runs import ListedRun, read_summaries
from fedbus.cli.shared.shared_options import RunArgument
from fedbus.cli.shared.token_options import for_researchers
from fedbus.data.wording import first_of, number_of
from fedbus.requests.inheritance import without_derived
from fedbus.runs.lookup import events_so_far
from fedbus.runs.views.own_labeller import own_labeller_of

_SHOWN_VISITORS = 50
_SHOWN_ROUNDS = 8
_OTHER_ROWS: dict[str, Any] = {
    **dict.fromkeys(("seed", "rounds", "users", "images_per_user", "fraction", "kind", "strategy", "attack"), True),
    "quorum": {"fraction", "deadline_s"},
    "labelling": {"provider", "error_rate"},
    "asynchronous": {"buffer", "period_s"},
    "visitors": {"places", "has_held_out"},
    "protection": {"enabled", "helpers", "min_users", "epsilon", "delta", "noise"},
    "training": {"epochs", "augmentations", "batch_size", "learning_rate", "augmentation", "encoding"},
}
"""Settings that have rows of their own, so that ``further_settings`` omits them. This is a pydantic ``exclude``."""


@for_researchers  # The command also works through the gateway, without a login at the broker.
@asynchronous
async def run_show(
    run: RunArgument,
    toml: Annotated[
        bool, typer.Option("--toml", help="Print a run file. With run start --config, it starts the same run again.")
    ] = False,
    as_json: Annotated[bool, typer.Option("--json", help="Print the event run.started as JSON.")] = False,
) -> None:
    """Show a run's settings and its progress."""
    (summary,) = await read_summaries(run)
    if toml:
        # Import it here, because it takes long and the other commands do not need it.
        from fedbus.requests.run_toml import as_toml

        typer.echo(as_toml(summary.started), nl=False)
        return
    if as_json:
        typer.echo(summary.started.model_dump_json(indent=2, ensure_ascii=True))
        return
    obstacles: list[Obstacle] = []
    async with reached("cli") as bus:
        rows = await _rows(bus, summary)
        if summary.finished is None:
            # Import it here, because it takes long and finished runs do not need it.
            from fedbus.cli.watching.stall_diagnosis import present_obstacles, status_with

            obstacles = await present_obstacles(bus, run)
            rows["status"] = status_with(summary.status, obstacles)
    table = Table(box=None, pad_edge=False, show_header=False, title=run, title_justify="left")
    table.add_column(style="dim")
    table.add_column(overflow="fold")
    for name, value in rows.items():
        table.add_row(name, value)
        if name == "status":
            for obstacle in obstacles:
                table.add_row("", str(obstacle))
    console.print(table)


async def _rows(bus: EventBus, summary: ListedRun) -> dict[str, str]:
    has = summary.has
    rows = _status_rows(summary) | _score_rows(summary) | await _setting_rows(bus, summary.started)
    if has.masks:
        rows |= await _privacy_rows(bus, summary.started.run)
    rows |= further_settings(summary.started.config, has_training=has.training_steps)
    if has.named_users:
        rows = _for_sites(summary, rows)
    if has.side_by_side:
        rows = await _for_teacher(bus, summary, rows)
    if has.places:
        rows = await _for_visitors(bus, summary, rows)
    if not has.interim_models:
        rows = _for_fit(summary, rows)
    if not has.training_steps:
        # Clients send sums over their examples, so no setting of the training applies.
        del rows["training"]
    return rows


def _status_rows(summary: ListedRun) -> dict[str, str]:
    status: str = summary.status
    if summary.finished and summary.finished.reason:
        status += f": {summary.finished.reason}"
    if summary.code:
        status += f" [{summary.code}]"
    rows = {"status": status, "started": f"{summary.time.astimezone():%Y-%m-%d %H:%M:%S}"}
    if summary.started.by:
        rows["started by"] = summary.started.by
    rows["models"] = f"{summary.models} of {number_of(summary.rounds, 'rounds', commas=False)}"
    return rows


def _score_rows(summary: ListedRun) -> dict[str, str]:
    metric = summary.has.worded(summary.has.metric)
    result = summary.result
    if result is None:
        return {metric.name: "not evaluated yet"}
    score = result.score
    rows = {"result": ", ".join(filter(None, (name_of(result.round), _why_result(summary, result))))}
    rows |= _criterion_row(summary.started.config, score)
    rows[metric.name] = ", ".join(filter(None, (metric.text(score.value), result.comparison)))
    if error := MEAN_ERROR.text(score.mean_absolute_error):
        rows[MEAN_ERROR.name] = error
    if means := means_text(score):
        rows["class means"] = means
    if result.is_independent:
        rows["measured on"] = REPORT_HALF
    if summary.evaluator:
        rows["evaluated by"] = f"{summary.evaluator}: {measures_text(score)}"
    return rows


def _why_result(summary: ListedRun, result: RunResult) -> str:
    if summary.has.shared_model:
        return "which pages get"
    if summary.finished is None:
        return "the newest so far"
    if summary.best is None or result.round == 0:
        return ""
    return "chosen on the validation split" if summary.best.halves else "the best that was trained"


async def _setting_rows(bus: EventBus, started: RunStarted) -> dict[str, str]:
    config = started.config
    rows = {"users": f"{config.users} with {examples_per_user(started)}, {config.fraction:.0%} per round"}
    if started.partition:
        rows["partition"] = started.partition
    rows |= _closing(config)
    rows["labels"] = await _labels_row(bus, started)
    rows["strategy"] = config.strategy
    # Without a batch size, each training step takes one image and its augmented copies.
    steps = config.steps
    batch = f"{steps.augmentations} augmented copies" if steps.batch_size is None else f"batch size {steps.batch_size}"
    epochs = number_of(config.training.epochs, "epochs")
    rows["training"] = f"{epochs}, learning rate {config.training.learning_rate:g}, {batch}, {config.encoding}"
    rows["seed"] = str(config.seed)
    return rows


def _for_sites(summary: ListedRun, rows: dict[str, str]) -> dict[str, str]:
    """Adapt the rows to a run at sites. With a quorum below 100 %, a round can excuse an absent site and go on."""
    config = summary.started.config
    quorum = config.quorum
    if config.rounds_on_request and config.protection:
        rows["quorum"] = f"at least {config.protection.min_users} sites, and all that are in the newest model"
    elif config.rounds_on_request:
        rows["quorum"] = f"{quorum.fraction:.0%}; a site that is away keeps its earlier sums"
    elif quorum.fraction < 1:
        rows["quorum"] = f"{quorum.fraction:.0%}; a site is excused after {quorum.deadline_s:g} s away"
    else:
        rows["quorum"] = f"{quorum.fraction:.0%}, without a deadline"
    unused = {"users", "labels"}
    if summary.has.rounds_on_request:
        rows["models"] = f"{summary.models}, of at most {config.rounds} on request"
    if config.learning.has_own_training:
        # The sites train with their own code, which reports its own measures.
        unused |= {"class means", summary.has.metric.name, config.criterion.name}
        rows["training"] = f"the sites' own code, {config.encoding}"
        rows["scores"] = measures_text(summary.result.score) if summary.result else "none"
    return {name: value for name, value in rows.items() if name not in unused}


async def _for_teacher(bus: EventBus, summary: ListedRun, rows: dict[str, str]) -> dict[str, str]:
    """Adapt the rows to sites that score the newest model beside the teacher and their own models."""
    # Import them here, because they take long and other runs do not need them.
    from fedbus.agents.core.views.side_by_side import pooled_text
    from fedbus.runs.views.run import RunView

    view = RunView.of(await events_so_far(bus, summary.started.run))
    # Nobody may have been there to score the newest model.
    scored = [round_.evaluation for _, round_ in sorted(view.rounds.items()) if round_.evaluation]
    scores = ""
    if scored:
        of_round = "" if scored[-1].round == view.newest_model_round else f"round {scored[-1].round}: "
        scores = "\n".join(of_round + pooled_text(pool) for pool in scored[-1].side_by_side)
    del rows[summary.has.metric.name]
    return rows | {"scores": scores or "none yet"}


def _for_fit(summary: ListedRun, rows: dict[str, str]) -> dict[str, str]:
    """Adapt the rows to a run that goes on until it has converged, so that no round is the best."""
    unused = {"result", "best by", "strategy", "class means", summary.has.metric.name}
    rows["models"] = str(summary.models)
    if summary.has.evaluations:
        rows["scores"] = measures_text(summary.result.score) if summary.result else "none"
    else:
        # In a plan, a model is one of its analyses.
        rows["rounds"] = rows.pop("models")
    return {name: value for name, value in rows.items() if name not in unused}


async def _for_visitors(bus: EventBus, summary: ListedRun, rows: dict[str, str]) -> dict[str, str]:
    """Adapt the rows to a run with visitors, whose rounds have no deadline, and add what the visitors report."""
    # Import them here, because they take long and other runs do not need them.
    from fedbus.reports.build import visitors_report
    from fedbus.reports.text.visitors import visitor_lines
    from fedbus.runs.undo import removable_visitors
    from fedbus.runs.views.run import RunView

    config = summary.started.config
    events = await events_so_far(bus, summary.started.run)
    view = RunView.of(events)
    if config.is_endless:
        rows["models"] = str(summary.models)
    users = number_of(config.users, summary.wording.users)
    rows["users"] = f"{users} in a round, each with up to {examples_per_user(summary.started)}"
    rows["quorum"] = f"{config.quorum.fraction:.0%}, without a deadline"
    unused = {"labels", "partition"}
    if not view.has.held_out:
        unused.add(view.has.metric.name)
    rows = {name: value for name, value in rows.items() if name not in unused} | visitor_lines(visitors_report(view))
    if visitors := removable_visitors(summary.started, events):
        rows["pseudonyms"] = _pseudonyms_row(summary.started.run, visitors)
    return rows


def _pseudonyms_row(run: str, visitors: dict[str, list[int]]) -> str:
    """List the latest visitors that ``round start --without`` can take out, with their rounds."""
    lines = [
        f"{visitor} in {'round' if len(rounds) == 1 else 'rounds'} {first_of(list(map(str, rounds)), _SHOWN_ROUNDS)}"
        for visitor, rounds in islice(visitors.items(), _SHOWN_VISITORS)
    ]
    if further := len(visitors) - len(lines):
        lines.append(f"and {further:,} earlier ones, which fedbus watch {run} --json has in update.submitted")
    return "\n".join(lines)


async def _labels_row(bus: EventBus, started: RunStarted) -> str:
    """Name the source of the labels. A labeller of the user's own replaces the one in the run's settings."""
    labelled = await newest_data(bus, ImagesLabelled, run=started.run)
    if labelled and (name := own_labeller_of(labelled)):
        return f"your labeller {name}"
    labelling = started.config.labelling
    if labelling.provider == "truth" and labelling.error_rate:
        return f"truth, {100 * labelling.error_rate:.3g}% wrong on purpose"
    return labelling.provider


async def _privacy_rows(bus: EventBus, run: str) -> dict[str, str]:
    """Return the run's privacy figures, what they promise, and the key of each helper."""
    # Import them here, because they take long and plain runs do not need them.
    from fedbus.runs.views.privacy import privacy_of
    from fedbus.runs.views.run import RunView

    privacy = privacy_of(RunView.of(await events_so_far(bus, run)))
    assert privacy is not None
    helpers = {f"helper {name}": key or "has not joined" for name, key in privacy.helpers.items()}
    return {"privacy": privacy.line, "promise": " ".join(privacy.notes), **helpers}


def _closing(config: RunConfig) -> dict[str, str]:
    """Return the row with the condition that closes a round."""
    if (spec := config.asynchronous) is None:
        return {"quorum": f"{config.quorum.fraction:.0%} within {config.quorum.deadline_s:g} s"}
    conditions = []
    if spec.buffer:
        conditions.append(number_of(spec.buffer, "updates"))
    if spec.period_s:
        conditions.append(f"{spec.period_s:g} s")
    return {"new model": f"after {' or '.join(conditions)}"}


def examples_per_user(started: RunStarted) -> str:
    """Return how many examples each user has, such as ``20 images`` or ``up to 300 examples``."""
    examples = number_of(started.config.images_per_user, noun_for_examples(started.config.kind), commas=False)
    scheme = started.partition or ""
    # A partition such as by-user keeps the dataset's own users, and the setting only caps their examples.
    if scheme.startswith("by-"):
        return f"up to {examples}"
    # These partitions give the users unequal numbers of examples. So does any with a second scheme after a "+".
    has_average = "+" in scheme or scheme.startswith(("dirichlet-split", "niid-dirichlet", "label-quantity"))
    return f"an average of {examples}" if has_average else examples


def _criterion_row(config: RunConfig, score: Score) -> dict[str, str]:
    """Return a row with the run's criterion, or with the mean recall if the accuracy hides failing classes, or none."""
    further = further_criterion(config.criterion, config.kind, score.accuracy, score.recall)
    if further is None:
        return {}
    value = further.value(score)
    return {} if value is None else {further.name: further.metric().text(value)}


def further_settings(config: RunConfig, *, has_training: bool = True) -> dict[str, str]:
    """Return the attack, and the other settings that differ from their defaults, by their labels."""
    omitted = _OTHER_ROWS if has_training else _OTHER_ROWS | {"training": True}
    content = config.model_dump(mode="json", exclude=omitted, exclude_defaults=True, exclude_none=True)
    rows = dict(_labelled_settings(without_derived(config, content)))
    if (attack := config.attack) is not None:
        strength = "" if attack.strength is None else f", strength {attack.strength:g}"
        target = f", target {attack.target}" if attack.kind == "backdoor" else ""
        rows = {"attack": f"{attack.kind} by {100 * attack.users:.3g}% of the users{strength}{target}", **rows}
    return rows


def _labelled_settings(table: dict[str, Any], prefix: str = "") -> Iterator[tuple[str, str]]:
    for name, value in table.items():
        setting = all_settings()[prefix + name]
        if setting.is_table:
            yield from _labelled_settings(value, f"{setting.path}.")
            continue
        unit = " s" if name.endswith("_s") else ""
        yield setting.label.lower().removesuffix(unit), _text(setting.written(value)) + unit


def _text(value: object) -> str:
    if isinstance(value, bool):
        return "yes" if value else "no"
    if isinstance(value, dict):
        # The user has chosen these names, and gives them in this form.
        return ", ".join(f"{name}={entry}" for name, entry in value.items())
    if isinstance(value, list):
        return ", ".join(map(str, value))
    return f"{value:g}" if isinstance(value, float) else str(value)
