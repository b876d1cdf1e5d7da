"""``fedbus site schema``: merge the sites' summaries into the schema of a run.

A site *withholds* its newest summary if its operator has declined it or not yet approved it, or if its data have
changed.
"""

from __future__ import annotations

import json
from collections.abc import Iterator, Sequence
from pathlib import Path
from typing import TYPE_CHECKING, Annotated, Any, Literal, NamedTuple

import typer

from fedbus.agents.core.schemas.real_users import WITHHELD, SiteState
from fedbus.artifacts.options import FEW_PHOTOS_MODEL, TEXT_MODEL
from fedbus.bus.errors import FedbusError
from fedbus.bus.process.outputs import Output
from fedbus.bus.process.systems import shell_line
from fedbus.cli.shared.async_commands import asynchronous
from fedbus.cli.shared.bus_commands import reached
from fedbus.cli.shared.token_options import for_researchers
from fedbus.coordinator.site_lookup import (
    awaited_approvals,
    invited_names,
    sent_summaries,
    site_states,
    without_summaries,
)
from fedbus.data.wording import listed, number_of, one_line, quoted, some_of

_SCHEMAS = Output("schema")
if TYPE_CHECKING:
    from fedbus.data.dataset import DatasetManifest

_SHOWN_REMARKS = 50
_SHOWN_NAMES = 20


class _Offers(NamedTuple):
    """The summaries by site, and the states of all chosen sites. A rehearsal has no states."""

    summaries: dict[str, bytes]
    states: Sequence[SiteState] = ()

    @property
    def with_budget(self) -> list[str]:
        return [state.site for state in self.states if state.budget]


@for_researchers
@asynchronous
async def schema(
    files: Annotated[
        list[Path] | None,
        typer.Argument(
            metavar="[FILES]...",
            exists=True,
            help="For a rehearsal without a server: the data of each site. Default: the sites that have joined.",
        ),
    ] = None,
    label: Annotated[
        str | None,
        typer.Option("--label", metavar="COLUMN", help="Column to predict. Default: label, class, target or y."),
    ] = None,
    event: Annotated[
        str | None,
        typer.Option(
            "--event",
            metavar="COLUMN",
            help="For survival times: the column with 1 or yes for an event, and 0 or no for a censored row. The label "
            "is then the time.",
        ),
    ] = None,
    classes: Annotated[
        str,
        typer.Option(
            "--classes",
            metavar="NAMES",
            help="The label's classes, with commas between them and the reference first. Default: the frequent ones.",
        ),
    ] = "",
    predict: Annotated[
        Literal["classes", "quantity"] | None,
        typer.Option(
            "--predict", help="Whether the label's numbers are classes or a continuous outcome, such as a count."
        ),
    ] = None,
    sites: Annotated[
        list[str] | None,
        typer.Option("--sites", metavar="NAMES", help="Only these sites, with commas between them. Default: all."),
    ] = None,
    out: Annotated[Path, typer.Option("--out", "-o", dir_okay=False, help="File to write.")] = Path("schema.json"),
) -> None:
    """Agree on how the sites encode their data, from their counts and sums, and name conflicts.

    Unlabelled photos need no schema. Name their classes in fedbus run start --sites all --classes.
    """
    # Imported here, because ``--help`` needs no reader of files.
    from fedbus.coordinator.common_schema import merged_schema
    from fedbus.data.sites.merged_label import REPAIR
    from fedbus.data.sites.schema_files import read_schema

    if event and (classes or predict == "classes"):
        raise typer.BadParameter("with --event, the label is a time and has no --classes")
    if classes and predict == "quantity":
        raise typer.BadParameter("with --predict quantity, the label has no --classes")
    if files and sites:
        raise typer.BadParameter("name either files or --sites")
    _SCHEMAS.check(out)
    offers = _offers_in(files) if files else await _offers_of_sites(sites)
    class_names = [name.strip() for name in classes.split(",")] if classes else []
    checks: list[str] = []
    content, conflicts = merged_schema(offers.summaries, label, event, class_names, predict, check=checks.append)
    if silent := [state.site for state in offers.states if state.site not in offers.summaries]:
        checks.insert(0, f"no summary has come from {listed(silent, _SHOWN_NAMES)}, so the schema may not fit there")
    _SCHEMAS.write(out, content)

    written = json.loads(content)
    remarks = [*_left_out_lines(written), *_remark_lines("conflict", conflicts)]
    if conflicts:
        remarks.append(f"to settle a conflict: {REPAIR}")
    remarks += _remark_lines("check", checks)
    heading = f"wrote {out} for {listed(offers.summaries, _SHOWN_NAMES)}"
    if written.get("columns") == []:
        _print([f"{heading}, without any covariate", *remarks, f"next: add the columns to {out}"])
        return
    dataset, _ = read_schema(out)
    lines = [f"{heading}: {_form_in_words(dataset)}", _label_in_words(dataset), *remarks]
    if dataset.table and not event:
        lines.append("--model additive predicts; --model linear gives coefficients with intervals and p-values")
    if offers.with_budget:
        lines.append(
            f"noise hides rare values at {listed(offers.with_budget)}: check the classes (--classes names them), and "
            "add missing categories to the file"
        )
    step = "next, if the conflicts are harmless" if conflicts else "next"
    if files:
        lines.append(f'{step}: fedbus.simulate(sites={{"NAME": "FILE", ...}}, like="{out.as_posix()}") in Python')
    else:
        lines += _start_lines(step, dataset, out, offers.states, are_all=not sites)
    _print(lines)


def _start_lines(
    step: str, dataset: DatasetManifest, out: Path, states: Sequence[SiteState], *, are_all: bool
) -> Iterator[str]:
    """Yield what the sites' privacy budgets mean for a run, and then the command that starts it."""
    from fedbus.coordinator.budget_advice import suggested_epsilon

    options = _model_options(dataset)
    sites = [state.site for state in states]
    if with_budget := [state.site for state in states if state.budget]:
        names = listed(with_budget, _SHOWN_NAMES)
        allows_noise = dataset.table is not None and not dataset.table.event
        if allows_noise and (epsilon := suggested_epsilon(states)):
            options += f" --row-epsilon {epsilon:g}"
            yield f"--row-epsilon {epsilon:g} spends up to half of the privacy budget that is left at {names}, for good"
        elif allows_noise:
            yield f"little of the privacy budget is free at {names}; the start says what is possible"
        else:
            yield f"the privacy budget of {names} allows no model of these data"
            sites = [site for site in sites if site not in with_budget]
    if sites:
        chosen = "all" if are_all and len(sites) == len(states) else ",".join(sites)
        like = shell_line(["--like", str(out)])
        yield f"{step}: fedbus run start --name NAME --sites {chosen} {like}{options} --start-round"


async def _offers_of_sites(sites: list[str] | None) -> _Offers:
    """Fetch the summaries of these sites, or of all. Print which of them withhold their newest one."""
    async with reached("cli") as bus:
        states = [state for state in await site_states(bus) if state.state != "revoked"]
        if sites:
            invited = await invited_names(bus, sites)
            states = [state for state in states if state.site in invited]
        # An earlier summary still counts while a newer one is withheld, unless the site has declined.
        summaries = await sent_summaries(states, bus.objects)
    _print_withheld(states)
    return _Offers(summaries, states)


def _offers_in(files: Sequence[Path]) -> _Offers:
    """Summarise each file as a site with the default options would. The site gets the file's name."""
    from fedbus.sites.examples.summaries import summary_of
    from fedbus.sites.learner import SiteSetup

    are_distinct = len({file.stem for file in files}) == len(files)
    summaries = {}
    for file in files:
        site = file.stem if are_distinct else str(file)
        try:
            summaries[site] = summary_of(SiteSetup(file))
        except FedbusError as error:
            error.args = (f"{site}: {error.message}",)
            raise
    return _Offers(summaries)


def _print(lines: Sequence[str]) -> None:
    typer.echo("\n".join(map(one_line, lines)))


def _print_withheld(states: list[SiteState]) -> None:
    for state in states:
        if state.withheld and state.withheld != "undecided":
            typer.echo(f"the newest summary of {state.site} {WITHHELD[state.withheld]}")
    for line in (*awaited_approvals(states), *without_summaries(states)):
        typer.echo(line)


def _left_out_lines(written: dict[str, Any]) -> list[str]:
    left_out = [f"{column['name']} ({column['reason']})" for column in written.get("left_out", ())]
    return [f"left out: {some_of(left_out, _SHOWN_NAMES)}"] if left_out else []


def _remark_lines(kind: str, remarks: Sequence[str]) -> list[str]:
    lines = [f"{kind}: {remark}" for remark in remarks[:_SHOWN_REMARKS]]
    if len(remarks) > _SHOWN_REMARKS:
        lines.append(f"and {number_of(len(remarks) - _SHOWN_REMARKS, f'more {kind}s')}")
    return lines


def _model_options(dataset: DatasetManifest) -> str:
    """Return the options of ``run start`` for the model that suits these data, with a leading blank.

    A table gets an additive model, or a linear (Cox) model if it has survival times, which have an ``event``. Images
    and texts to classify, which have a ``vocabulary``, get a pretrained model whose head is solved from class sums.
    """
    if dataset.table:
        return f" --model {'linear' if dataset.table.event else 'additive'}"
    if dataset.image:
        return f" --model {FEW_PHOTOS_MODEL}"
    return f" --model {TEXT_MODEL}" if dataset.vocabulary else ""


def _form_in_words(dataset: DatasetManifest) -> str:
    if dataset.image is None:
        return str(dataset.form)
    return f"photos, which each site scales for the run's --model, or else to {dataset.form}"


def _label_in_words(dataset: DatasetManifest) -> str:
    """Say what a model of this schema predicts, and for two classes or an event, which value."""
    if dataset.table and dataset.table.event:
        return f"the label is the time until the event {dataset.table.event}, which has happened where that is 1 or yes"
    if dataset.continuous_label:
        return "the label is a continuous outcome"
    words = f"the classes are {listed(dataset.classes, _SHOWN_NAMES)}"
    if dataset.table is None:
        return words
    reference, *others = dataset.classes
    if len(others) == 1:
        reverse = shell_line(["--classes", f"{others[0]},{reference}"])
        return f"{words}; a fit models {quoted(others[0])} against {quoted(reference)}, and {reverse} reverses that"
    words += f"; a fit compares each with {quoted(reference)}"
    if all(name.lstrip("-").isdigit() for name in dataset.classes):
        words += ". If they are counts or amounts, add --predict quantity"
    return words
