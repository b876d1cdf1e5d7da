"""Describe a run for the operator of a site: what its model predicts, from which columns, and with which settings."""

from __future__ import annotations

import json
from collections.abc import Callable, Iterator, Sequence

from fedbus.agents.core.schemas.events import UserJoined
from fedbus.agents.core.schemas.run_config import RunConfig
from fedbus.agents.core.schemas.run_dataset import RunDataset
from fedbus.agents.core.schemas.setting_tables import flat
from fedbus.agents.core.schemas.written_settings import file_names
from fedbus.data.tables.schema import CategoryColumn, Column
from fedbus.data.wording import SHOWN_DIGEST, number_of, one_line, quoted, some_of
from fedbus.sites.approvals.request_lines import model_in_words
from fedbus.sites.learner import SiteRun
from fedbus.sites.photos.screen import class_lines, sites_line, taught_model_line
from fedbus.statistics.fits.families import family_named

SHOWN_NAMES = 20
"""Most classes of a label, or categories of a column, that the log names. It counts the others."""
_DESCRIBED_ELSEWHERE = frozenset({"code_digest", "images_per_user", "kind", "labelling", "users"})
"""Settings that the line about the model covers, or that have no effect at sites."""
_UNUSED_OR_LONG = ("training.augmentation.", "quorum.grace_s", "quorum.extensions")
"""Prefixes of settings to leave out: the long tables for augmented photos, and deadlines that sites do not have."""
_OF_FITS = ("sites", "quorum.", "protection.", "skip_alone", "row_epsilon", "share_")
"""Prefixes of the only settings that apply if sites send sums over their examples, instead of trained weights."""


def describe_study(run: SiteRun) -> list[str]:
    """Return a line each for the label, the columns, the model and the settings.

    The texts come from the coordinator. ``one_line`` keeps them from forging further lines in the site's log.
    """
    if run.started.config.is_study:
        # Imported here, because only a plan needs its analyses.
        from fedbus.sites.statistics.studies.screen import plan_lines, requested_study

        lines = [*plan_lines(requested_study(run).plan)]
    else:
        lines = [*data_lines(run.dataset, _names), model_line(run)]
    return [one_line(line) for line in (*lines, settings_line(run.started.config))]


def data_lines(dataset: RunDataset, names: Callable[[Sequence[str]], str]) -> Iterator[str]:
    """Yield the line about the label, and that about the columns. ``names`` formats a list of classes."""
    # A run has the schema of a table, or a description of other examples, or neither if own code reads the data.
    table = dataset.table
    examples = dataset.examples
    if table is not None:
        values = family_named(table.family).label_in_words(table, names)
        yield f"label: {table.label.name!r} ({values})"
        yield f"columns: {', '.join(_column_text(column) for column in table.columns)}"
    elif dataset.teacher:
        yield from class_lines(names(dataset.classes))
    elif examples is None:
        yield "label and columns: the site's own code chooses them"
    elif examples.kind == "images":
        yield f"label: the class of each photo ({names(dataset.classes)})"
        yield "columns: none; the model reads the photos"
    elif examples.kind == "texts":
        yield f"label: {examples.label!r} ({names(dataset.classes)})"
        yield f"columns: {examples.text!r} (text)"
    else:
        yield "label: the next token of each text"
        yield f"columns: {examples.text!r} (text), if the texts are in a table"


def _column_text(column: Column) -> str:
    values = _names(column.categories) if isinstance(column, CategoryColumn) else column.type
    return f"{quoted(column.name)} ({values})"


def _names(names: Sequence[str]) -> str:
    return some_of([quoted(name) for name in names], SHOWN_NAMES)


def model_line(run: SiteRun) -> str:
    """Return a line that names the model, and tells the operator whose program will run on the site's data."""
    started = run.started
    if fit := started.config.fit:
        rows = "all complete rows, also the test rows" if started.config.uses_all_rows else "the training rows"
        return f"model: {fit}, solved from sums over {rows}; the site runs nothing from the coordinator"
    model = model_in_words(started, run.manifest)
    if code_digest := started.config.code_digest:
        return f"model: {model}, trained by the site's own code (digest {code_digest[:SHOWN_DIGEST]})"
    if started.config.teaches_sites:
        return taught_model_line(model)
    if started.config.has_class_sums:
        return f"model: {model}, solved from class sums; the site runs an encoder from the coordinator"
    return f"model: {model}, trained by a graph from the coordinator"


def joined_line(joined: UserJoined, config: RunConfig) -> str:
    """Return the log's line on the numbers of examples with which the site has joined."""
    if not joined.examples:
        return "joined"
    examples = number_of(joined.examples, "examples")
    held_out = joined.held_out or 0
    if config.uses_all_rows:
        return f"joined with {examples}, including {held_out:,} for scores"
    return f"joined with {examples}, and {held_out:,} for testing"


def settings_line(config: RunConfig) -> str:
    """Return the settings under their names in run files. ``params``, the values for own code, come first."""
    if config.is_study:
        # Its other settings are fixed, or are in the request's lines on masks and the minimum.
        return f"sites: {', '.join(config.sites)}; each round waits for all of them"
    if config.teaches_sites:
        return sites_line(config)
    values = config.model_dump(mode="json", exclude=set(_DESCRIBED_ELSEWHERE))
    settings = dict(flat(file_names(values)))
    if not config.code_digest:
        # The task type decides the batch size if the settings leave it open.
        settings["training.batch_size"] = config.steps.batch_size
    if config.sends_sums:
        settings = {name: value for name, value in settings.items() if name.startswith(_OF_FITS)}
    with_values = [name for name, value in settings.items() if value is not None]
    names = [name for name in with_values if not name.startswith(_UNUSED_OR_LONG)]
    names.sort(key=lambda name: not name.startswith("params."))
    return "settings: " + ", ".join(f"{name}={json.dumps(settings[name], ensure_ascii=False)}" for name in names)
