"""Turn a site's files into the examples of a run.

The site divides its data into the two sides, encodes and checks them, and last *guards* them against rare values
(``min_count.py``).
"""

from __future__ import annotations

import logging
from collections.abc import Iterator, Mapping, Sequence
from typing import NamedTuple

from fedbus.agents.core.learning.scores import halves_of
from fedbus.agents.core.learning.task_type import DecodedDataset
from fedbus.bus.process.files import write_atomically
from fedbus.bus.process.server_features import with_server_note
from fedbus.bus.process.systems import shell_line
from fedbus.data.checks.check import check_examples, check_site_table
from fedbus.data.examples import Examples
from fedbus.data.findings import Finding
from fedbus.data.person_counts import Persons
from fedbus.data.preparing.options import SourceOptions
from fedbus.data.sites.known_sides import on_known_sides
from fedbus.data.sites.source import SiteSource
from fedbus.data.sites.split import Rows, halves_by_content, halves_by_person
from fedbus.data.split_defaults import HELD_OUT_SHARE
from fedbus.data.tables.content import Contents
from fedbus.data.wording import Note, number_of
from fedbus.sites.examples.data_files import OTHER_OPTION, opened_data
from fedbus.sites.examples.doubts import PersonCounts, Reading
from fedbus.sites.examples.encoder import Encoder
from fedbus.sites.examples.min_count import guarded
from fedbus.sites.examples.split_history import keep_split, read_split
from fedbus.sites.examples.table_fit import SCHEMA_HINT
from fedbus.sites.examples.unlabelled_photos import check_labelled
from fedbus.sites.learner import SiteRun, SiteSetup

log = logging.getLogger(__name__)


class SiteExamples(NamedTuple):
    """The examples of a site in a run.

    Attributes:
        halves: the indices of the held-out examples that select the best round, and of those that measure it. They
            are None if the site has too few to score a model.
        has_full_class: whether any class has `--min-count` persons. If not, the examples are blank.
        training_persons: the person of each training example.
        held_out_persons: the person of each held-out example.
    """

    training: DecodedDataset
    held_out: DecodedDataset
    halves: tuple[Rows, Rows] | None
    has_full_class: bool
    training_persons: Persons
    held_out_persons: Persons


def read_examples(setup: SiteSetup, run: SiteRun) -> tuple[DecodedDataset, DecodedDataset]:
    """Return all labelled examples for training, and the held-out ones. Raise SiteProblemError if they do not fit."""
    examples = read_site_examples(setup, run)
    return examples.training, examples.held_out


def read_site_examples(setup: SiteSetup, run: SiteRun) -> SiteExamples:
    """Divide, encode, check and guard the site's data. Raise SiteProblemError if they do not fit the run."""
    with opened_data(setup) as (source, note):
        check_labelled(source, setup)
        recorded_split = read_split(run)
        division = source.divided(recorded_split)
        encoder = Encoder(setup, run, source, note)
        # There is one part for each side: the training examples, and then the held-out ones if there are any.
        parts = [*map(encoder.examples, *division.scored_parts(note), strict=True)]
        findings = (
            *checked_findings(parts, source, setup, run, note),
            *_invalid_value_findings(encoder, setup),
        )
        split = division.split
        if len(parts) == 2 and _divides_examples(source):
            # The data may have been edited. Move each example back to the side on which the split has recorded it.
            training, held_out = parts
            parts, split = on_known_sides(training, held_out, split)
            if split.by_person and not isinstance(source.data, list):
                # The checks saw the copies before they were moved. Only photos can have inexact ones.
                findings = tuple(finding for finding in findings if finding.kind != "copies")
        # Moving examples back can leave a small site without held-out examples, so an empty part is dropped.
        examples = guarded([part for part in parts if len(part)], setup, run, note)
        fingerprint = division.fingerprint()
    keep_split(run, split)
    training_persons, held_out_persons = examples.persons
    if not examples.has_full_class:
        log.warning(
            "%s %d %s, so this site sends empty updates and no scores; to train on its data, "
            "join again with a lower --min-count",
            "a group of photos needs" if run.groups_photos else "no class has",
            setup.min_count,
            f"persons ({training_persons.column})" if training_persons.recur else "training examples",
        )

    # Two halves need at least two examples.
    keys = examples.held_out_keys
    if len(keys) < 2 or not examples.has_full_class:
        halves = None
    elif division.split.by_position:
        # Earlier versions divided by position. A run that began with such a version keeps its halves.
        halves = halves_of(len(keys), fewest=2)
    elif split.by_person:
        halves = halves_by_person(keys, held_out_persons, setup.min_count)
    else:
        halves = halves_by_content(keys, setup.min_count)
    if halves and not min(map(len, halves)):
        # All examples are those of one person.
        halves = None
    counts = None
    if training_persons.recur or held_out_persons.recur:
        counts = PersonCounts(
            training=training_persons.total(len(examples.training.examples)),
            held_out=held_out_persons.total(len(keys)),
            smaller_half=min(map(held_out_persons.count, halves or ()), default=0),
        )
    assert examples.training.labels is not None
    classes = tuple(sorted(set(examples.training.labels.tolist())))
    keep_findings(run, findings, fingerprint, trains=examples.has_full_class, persons=counts, classes=classes)
    return SiteExamples(examples.training, examples.held_out, halves, examples.has_full_class, *examples.persons)


def _invalid_value_findings(encoder: Encoder, setup: SiteSetup) -> Iterator[Finding]:
    """Yield a finding for each column in which many cells do not fit. The coordinator must not learn of rare ones."""
    for name, count in encoder.invalid_values.items():
        if encoder.persons_with_invalid_values(name) >= max(1, setup.min_count):
            evidence = f"the run's schema does not fit {number_of(count, 'cells')} of {name}, which count as missing"
            yield Finding(kind="misfits", evidence=evidence, advice=SCHEMA_HINT, column=name)


def keep_findings(
    run: SiteRun,
    findings: Sequence[Finding],
    fingerprint: int,
    *,
    trains: bool,
    persons: PersonCounts | None = None,
    classes: tuple[int, ...] | None = None,
) -> None:
    """Log the findings, and keep those that make scores doubtful in the run's folder.

    Args:
        fingerprint: a number that changes with the examples.
        trains: whether the site has enough examples of a class to train.
        persons: None if each example is a person.
        classes: the indices of the classes that it trains on.
    """
    for finding in findings:
        log.warning("%s", finding)
    doubtful = [finding for finding in findings if finding.doubtful]
    write_atomically(run.own_findings, "".join(f"{finding.evidence}\n" for finding in doubtful).encode())
    kinds = tuple(finding.kind for finding in doubtful)
    # The evidence stays at the site. When it joins the run, it reports only codes that follow from this record.
    Reading(fingerprint=fingerprint, findings=kinds, trains=trains, persons=persons, classes=classes).write(run)


def _divides_examples(source: SiteSource) -> bool:
    """Return whether the site chooses the side of each example.

    It does not if it has separate held-out data, or running texts (a mapping), which are divided before they are cut
    into examples.
    """
    return source.held_out is None and not isinstance(source.data, Mapping)


def checked_findings(
    parts: Sequence[Examples], source: SiteSource, setup: SiteSetup, run: SiteRun, note: Note
) -> tuple[Finding, ...]:
    """Check the examples for mistakes, and pass a sentence on their most predictive inputs to ``note``."""
    if isinstance(source.data, Examples):
        # These data come from ``fedbus data prepare``, which has checked them already.
        return source.findings
    # If the run's schema has chosen the columns, the advice must refer to that schema, and not to options.
    has_schema = run.dataset.table is not None
    if has_schema:
        contents = source.contents
        if source.whole_table is not None:
            contents = Contents(source.whole_table, contents.notation)
        found = check_site_table(parts, contents, source.persons[: len(source.data)], note)
    else:
        # Photos come as a list of files.
        found = check_examples(parts, SourceOptions(), are_files=isinstance(source.data, list), note=note)
    return tuple(_for_site(finding, setup, has_schema=has_schema) for finding in found)


def _for_site(finding: Finding, setup: SiteSetup, *, has_schema: bool) -> Finding:
    """Return the finding with advice that a site can follow.

    ``OTHER_OPTION`` searches the advice's text for an option that ``fedbus site join`` lacks. The operator is then told
    to pass it to ``fedbus data prepare``, and to join with the result.
    """
    if not OTHER_OPTION.search(finding.advice):
        return finding
    command = ["fedbus", "data", "prepare", str(setup.data)]
    command += ["--like", "schema.json"] if has_schema else ["--artifacts", "MODEL"]
    if "--held-out" not in finding.options:
        command += ["--held-out", str(setup.held_out or HELD_OUT_SHARE)]
    advice = f"{finding.advice} in `{shell_line(command)} -o prepared`, and join with --data prepared"
    return finding.model_copy(update={"advice": with_server_note(advice)})
