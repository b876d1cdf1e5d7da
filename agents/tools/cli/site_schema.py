"""``fedbus site schema``: merge the sites' summaries into the schema of a run.

Sites are institutions that keep their data. Each sends only a *summary* with counts and sums. The *schema* says how all
sites encode their columns and classes for one model, and a *conflict* is a way in which their data disagree.

A site *withholds* its newest summary if its operator has declined it or not yet approved it, or if its data have
changed.
"""

from __future__ import annotations

import json
from pathlib import Path
from typing import TYPE_CHECKING, Annotated

import typer

from fedbus.agents.core.schemas.class_sums import CLASS_SUMS
from fedbus.agents.core.schemas.real_users import WITHHELD, SiteState
from fedbus.agents.runtime.run_control.site_lookup import invited_names, site_states
from fedbus.agents.tools.cli.async_commands import asynchronous
from fedbus.agents.tools.cli.bus_commands import reached
from fedbus.agents.tools.cli.token_options import for_researchers
from fedbus.artifacts.options import FEW_PHOTOS_MODEL, TEXT_MODEL
from fedbus.bus.process.files import write_atomically
from fedbus.bus.process.outputs import check_output
from fedbus.data.wording import listed, one_line, some_of

if TYPE_CHECKING:
    from fedbus.data.dataset import DatasetManifest

_SHOWN_CONFLICTS = 50
_SHOWN_NAMES = 20


@for_researchers
@asynchronous
async def schema(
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
        typer.Option("--classes", metavar="NAMES", help="The label's classes, if noise hides them in the summaries."),
    ] = "",
    sites: Annotated[
        list[str] | None,
        typer.Option("--sites", metavar="NAMES", help="Only these sites, with commas between them. Default: all."),
    ] = None,
    out: Annotated[Path, typer.Option("--out", "-o", dir_okay=False, help="File to write.")] = Path("schema.json"),
) -> None:
    """Agree on how the sites encode their data, from their counts and sums, and name conflicts."""
    # Imported here, because ``--help`` needs no reader of files.
    from fedbus.agents.runtime.run_control.site_budgets import SiteBudgets
    from fedbus.agents.tools.sites.common_schema import merged_schema
    from fedbus.data.sites.merged_label import REPAIR
    from fedbus.data.sites.schema_files import read_schema

    if classes and event:
        raise typer.BadParameter("with --event, the label is a time and has no --classes")
    # Refuse to overwrite a file that does not look like a schema.
    check_output(out, r'\{.*"(columns|classes)":')
    async with reached("cli") as bus:
        states = [state for state in await site_states(bus) if state.state != "revoked"]
        if sites:
            sites = list(await invited_names(bus, sites))
            states = [state for state in states if state.site in sites]
        # An earlier summary still counts while a newer one is withheld, unless the site has declined.
        offering = [state for state in states if state.withheld != "declined"]
        summaries = {state.site: await bus.objects.get(state.summary) for state in offering if state.summary}
        # Sites with a privacy budget add noise to all that they send, so the output ends with advice on that.
        budgets = await SiteBudgets.of(states, bus.objects) if any(state.budget for state in states) else None
    _print_withheld(states)
    class_names = [name.strip() for name in classes.split(",")] if classes else []
    content, conflicts = merged_schema(summaries, label, event, class_names)
    silent = [state.site for state in states if state.site not in summaries]
    if silent:
        conflicts.insert(0, f"no summary has come from {listed(silent, _SHOWN_NAMES)}, so the schema may not fit there")
    out.parent.mkdir(parents=True, exist_ok=True)
    write_atomically(out, content)
    dataset, _ = read_schema(out)
    lines = [
        f"wrote {out} for {listed(summaries, _SHOWN_NAMES)}: {dataset.form}",
        _label_in_words(dataset),
    ]
    left_out = [f"{column['name']} ({column['reason']})" for column in json.loads(content).get("left_out", ())]
    if left_out:
        lines.append(f"left out: {some_of(left_out, _SHOWN_NAMES)}")
    lines += [f"conflict: {conflict}" for conflict in conflicts[:_SHOWN_CONFLICTS]]
    if len(conflicts) > _SHOWN_CONFLICTS:
        lines.append(f"and {len(conflicts) - _SHOWN_CONFLICTS:,} more conflicts")
    model = _model_options(dataset)
    names = ",".join(sites) if sites else "all"
    start = f"fedbus run start --name NAME --sites {names} --like {out}{model} --start-round"
    if dataset.table and not event:
        lines.append("--model additive predicts; --model linear gives coefficients with intervals and p-values")
    if budgets:
        lines += budgets.advice(dataset)
    if conflicts:
        lines += [f"to settle a conflict: {REPAIR}", f"next, if the conflicts are harmless: {start}"]
    else:
        lines.append(f"next: {start}")
    typer.echo("\n".join(map(one_line, lines)))


def _print_withheld(states: list[SiteState]) -> None:
    for state in states:
        if state.withheld:
            typer.echo(f"the newest summary of {state.site} {WITHHELD[state.withheld]}")


def _model_options(dataset: DatasetManifest) -> str:
    """Return the options of ``run start`` for the model that suits these data, with a leading blank.

    A table gets an additive model, or a linear (Cox) model if it has survival times, which have an ``event``. Images
    and texts to classify, which have a ``vocabulary``, get a pretrained model whose head is solved from class sums.
    """
    if dataset.table:
        return f" --model {'linear' if dataset.table.event else 'additive'}"
    if dataset.image:
        return f" --model {FEW_PHOTOS_MODEL} --strategy {CLASS_SUMS}"
    return f" --model {TEXT_MODEL} --strategy {CLASS_SUMS}" if dataset.vocabulary else ""


def _label_in_words(dataset: DatasetManifest) -> str:
    if dataset.table and dataset.table.event:
        return f"the label is the time until the event {dataset.table.event}"
    return "the label is a quantity" if dataset.quantity else f"the classes are {listed(dataset.classes, _SHOWN_NAMES)}"
