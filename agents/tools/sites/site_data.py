"""Summarise a site's data, and turn them into the examples of a run. Explain at the site why they do not fit."""

from __future__ import annotations

import logging
import re
import shlex
from collections.abc import Iterator, Mapping, Sequence
from contextlib import contextmanager
from functools import cache
from typing import NamedTuple

from pydantic import ValidationError

from fedbus.agents.core.learning.scores import halves_of
from fedbus.agents.core.learning.task_type import DecodedDataset
from fedbus.agents.core.schemas.real_users import MAX_SITE_BYTES
from fedbus.agents.tools.sites.doubts import Reading
from fedbus.agents.tools.sites.encoder import Encoder
from fedbus.agents.tools.sites.learner import SiteProblemError, SiteRun, SiteSetup
from fedbus.agents.tools.sites.min_count import guarded
from fedbus.agents.tools.sites.split_history import keep_split, read_split
from fedbus.bus.errors import FedbusError
from fedbus.bus.process.files import write_atomically
from fedbus.data import errors
from fedbus.data.checks.check import check_examples
from fedbus.data.examples import Examples
from fedbus.data.findings import Finding
from fedbus.data.preparing.options import HELD_OUT_SHARE, SourceOptions
from fedbus.data.sites.known_sides import on_known_sides
from fedbus.data.sites.mapping import check_values, mapped
from fedbus.data.sites.merging import merge
from fedbus.data.sites.source import SiteSource, open_source
from fedbus.data.sites.split import Rows, halves_by_content
from fedbus.data.sites.summary import Summary, summarise
from fedbus.data.tables.table import Table
from fedbus.data.wording import Note, one_line

log = logging.getLogger(__name__)
_OTHER_OPTION = re.compile(r"(?<!\S)--(?!without|min-count|allow|map\b)[a-z]")
"""Finds advice of the readers that only `fedbus data prepare` can follow."""
_PLAIN_HINT = "save a table as CSV in UTF-8, with a header, numbers such as 1234.50 and dates such as 2024-05-31"


class SiteExamples(NamedTuple):
    """The examples of a site in a run.

    Attributes:
        halves: the indices of the held-out examples that select the best round, and of those that measure it. They
            are None if the site has too few to score a model.
        has_full_class: whether any class has `--min-count` examples. If not, the examples are blank.
    """

    training: DecodedDataset
    held_out: DecodedDataset
    halves: tuple[Rows, Rows] | None
    has_full_class: bool


def summary_of(setup: SiteSetup) -> bytes:
    """Return the counts and sums of the training data as readable JSON. Raise SiteProblemError if there are none."""
    with opened_data(setup) as (source, _):
        if isinstance(source.data, Table):
            for name in setup.allowed:
                source.data.column(name, "--allow")
        summary = summarise(source, setup.min_count, setup.allowed)
        if summary.data == "images" and not summary.columns[0].count:
            hint = "name a folder that has a folder for each class, or label them first: fedbus data labels run"
            raise errors.PreparationError(f"the images in {setup.data} have no labels", hint=hint)
    return summary_json(summary, setup)


def summary_json(summary: Summary, setup: SiteSetup) -> bytes:
    """Return a summary with a line for each column. Raise SiteProblemError if it is too large."""
    head = summary.model_dump_json(indent=1, exclude_unset=True, exclude={"columns"}).removesuffix("\n}")
    columns = ",\n  ".join(column.model_dump_json(exclude_unset=True) for column in summary.columns)
    content = f'{head},\n "columns": [\n  {columns}\n ]\n}}'.encode()
    if len(content) > MAX_SITE_BYTES:
        message = f"the summary of {setup.data} has more than {MAX_SITE_BYTES >> 20} MiB"
        raise SiteProblemError("unfit_data", message, hint="leave columns out with --without, or raise --min-count")
    return content


def check_mapping(setup: SiteSetup) -> None:
    """Raise SiteProblemError if ``--map`` names a value that the data lack."""
    with opened_data(setup) as (source, _):
        check_values(source, setup.mapping)


def merged_schema(
    summaries: Mapping[str, bytes], label: str | None, event: str | None = None, classes: Sequence[str] = ()
) -> tuple[bytes, list[str]]:
    """Return the content of ``schema.json`` and the conflicts. Raise PreparationError if the summaries allow none."""
    valid = {}
    conflicts = []
    for site, content in sorted(summaries.items()):
        try:
            summary = Summary.model_validate_json(content[:MAX_SITE_BYTES])
        except ValidationError:
            conflicts.append(f"the summary of {site} is invalid; it may have another version of fedbus")
            continue
        if summary.data == "prepared table":
            conflicts.append(f"{site} has a prepared table, which fits only if it was prepared --like this schema")
        else:
            valid[site] = summary
    if not valid:
        message = "; ".join(["no site has sent a usable summary of its data", *conflicts[:3]])
        raise errors.PreparationError(message, hint="each site sends one with fedbus site join --data FILE")
    try:
        schema = merge(valid, label, conflicts.append, event, classes)
    except errors.PreparationError as error:
        raise errors.PreparationError(one_line(error.message), hint=error.hint) from None
    return schema.model_dump_json(indent=1).encode() + b"\n", [*map(one_line, conflicts)]


def read_examples(setup: SiteSetup, run: SiteRun) -> tuple[DecodedDataset, DecodedDataset]:
    """Return all labelled examples for training, and the held-out ones. Raise SiteProblemError if they do not fit."""
    examples = read_site_examples(setup, run)
    return examples.training, examples.held_out


def read_site_examples(setup: SiteSetup, run: SiteRun) -> SiteExamples:
    """Divide, encode, check and guard the site's data. Raise SiteProblemError if they do not fit the run."""
    with opened_data(setup) as (source, note):
        division = source.divided(read_split(run))
        encoder = Encoder(setup, run, source, note)
        parts = [encoder.examples(part) for part in division.parts()]
        findings = checked_findings(parts, source, setup, run, note)
        split = division.split
        if len(parts) == 2 and _divides_examples(source):
            parts, split = on_known_sides(parts[0], parts[1], split)
        # All held-out examples of a small site may have moved back.
        examples = guarded([part for part in parts if len(part)], setup, run, note)
        fingerprint = division.fingerprint()
    keep_split(run, split)
    keep_findings(run, findings, fingerprint, trains=examples.has_full_class)
    if not examples.has_full_class:
        log.warning(
            "no class has %d training examples, so this site sends empty updates and no scores; to train on its data, "
            "join again with a lower --min-count",
            setup.min_count,
        )

    keys = examples.held_out_keys
    if len(keys) < 2 or not examples.has_full_class:
        halves = None
    elif division.split.by_position:
        halves = halves_of(len(keys), fewest=2)
    else:
        halves = halves_by_content(keys, setup.min_count)
    return SiteExamples(examples.training, examples.held_out, halves, examples.has_full_class)


def keep_findings(run: SiteRun, findings: Sequence[Finding], fingerprint: int, *, trains: bool) -> None:
    """Log the findings, and keep the doubtful ones in the run's folder. ``Reading`` explains the other arguments."""
    for finding in findings:
        log.warning("%s", finding)
    doubtful = [finding for finding in findings if finding.doubtful]
    write_atomically(run.own_findings, "".join(f"{finding.evidence}\n" for finding in doubtful).encode())
    kinds = tuple(finding.kind for finding in doubtful)
    Reading(fingerprint=fingerprint, findings=kinds, trains=trains).write(run)


def _divides_examples(source: SiteSource) -> bool:
    """Return whether the site chooses the side of each example. Running text is divided before it has examples."""
    return source.held_out is None and not isinstance(source.data, Mapping)


def checked_findings(
    parts: Sequence[Examples], source: SiteSource, setup: SiteSetup, run: SiteRun, note: Note
) -> tuple[Finding, ...]:
    """Check the examples, and note their strongest inputs. Prepared data were checked when they were prepared."""
    if isinstance(source.data, Examples):
        return source.findings
    are_files = isinstance(source.data, list)
    has_schema = run.dataset.table is not None
    found = check_examples(parts, SourceOptions(gaps="fill"), are_files=are_files, has_schema=has_schema, note=note)
    return tuple(_for_site(finding, setup, has_schema=has_schema) for finding in found)


def _for_site(finding: Finding, setup: SiteSetup, *, has_schema: bool) -> Finding:
    """Tell how a site passes options that `fedbus site join` does not have."""
    if not _OTHER_OPTION.search(finding.advice):
        return finding
    command = ["fedbus", "data", "prepare", str(setup.data)]
    command += ["--like", "schema.json"] if has_schema else ["--artifacts", "MODEL"]
    if "--held-out" not in finding.options:
        command += ["--held-out", str(setup.held_out or HELD_OUT_SHARE)]
    advice = f"{finding.advice} in `{shlex.join(command)} -o prepared`, and join with --data prepared"
    return finding.model_copy(update={"advice": advice})


@contextmanager
def opened_data(setup: SiteSetup) -> Iterator[tuple[SiteSource, Note]]:
    """Yield the site's data, and a function that logs each note once. Turn the readers' errors into problems."""

    @cache
    def note(sentence: str) -> None:
        # The ranges of a merged schema are estimates, so values outside them are normal.
        if re.search(r"values? outside ", sentence):
            return
        clauses = [clause for clause in sentence.split("; ") if not _OTHER_OPTION.search(clause)]
        log.info("%s", "; ".join(clauses) or sentence)

    try:
        with open_source(setup.data, setup.held_out, setup.without, note) as source:
            yield mapped(source, setup.mapping, setup.allowed), note
    except FedbusError as error:
        if type(error).__module__ != errors.__name__:
            raise
        hint = _PLAIN_HINT if _OTHER_OPTION.search(error.hint) else error.hint
        raise SiteProblemError("unfit_data", error.message, hint=hint) from error
