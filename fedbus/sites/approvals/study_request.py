"""Word the request that a site's operator approves or refuses: to send the summary of the data, or to join a run.

A request lists in plain words everything that would leave the site. Its digest covers the coordinator's settings and
the site's own options, so an approval ends when either changes.
"""

from __future__ import annotations

import math
from collections import defaultdict
from collections.abc import Iterable, Iterator
from dataclasses import asdict, dataclass

from fedbus.agents.core.privacy.client_rules import ClientPolicy
from fedbus.agents.core.privacy.row_budget import SUMMARY_SHARE
from fedbus.agents.core.schemas.run_config import RunConfig
from fedbus.agents.core.schemas.run_dataset import RunDataset
from fedbus.artifacts.manifest import ArtifactManifest
from fedbus.data.tables.schema import CategoryColumn, ClassLabel, NumberColumn, TableSchema
from fedbus.data.wording import number_of, one_line
from fedbus.sites.approvals.request_lines import (
    all_names,
    asker_line,
    asker_of,
    mask_line,
    noise_line,
    request_digest,
    run_content,
)
from fedbus.sites.approvals.run_description import data_lines, model_line, settings_line
from fedbus.sites.examples.doubts import names_classes
from fedbus.sites.learner import SiteRun, SiteSetup
from fedbus.sites.learners.opening import adds_noise
from fedbus.sites.photos.screen import group_lines, taught_lines
from fedbus.sites.records.study_book import SUMMARY, Request

_COLUMN_KINDS = {"number": "numbers", "yes-no": "yes or no", "date": "dates"}


@dataclass(frozen=True)
class SiteTerms:
    """The site's side of a request: the coordinator's address, and the site's own options."""

    coordinator: str
    setup: SiteSetup
    policy: ClientPolicy

    @property
    def choices(self) -> dict[str, object]:
        """The options that decide what leaves in a run. An approval does not outlast a change of these."""
        setup = self.setup
        choices = {
            "min_count": setup.min_count,
            "shares_min_count": setup.shares_min_count,
            "keeps_scores": setup.keeps_scores,
            "without": sorted(setup.without),
            "allowed": sorted(setup.allowed),
            "mapping": sorted(setup.mapping),
            "has_budget": setup.budget is not None,
            **asdict(self.policy),
        }
        # Unset options are left out, so that one which a later version adds changes no digest.
        return {name: value for name, value in choices.items() if value}


def summary_request(terms: SiteTerms, summary: bytes) -> Request:
    """Return the request to send a summary."""
    lines = [
        f"asked by: the coordinator at {terms.coordinator}, to agree with the other sites on the columns",
        *_summary_lines(terms.setup),
        *reading_lines(terms.setup),
    ]
    request = _request(SUMMARY, "the coordinator", lines, summary.decode(), terms)
    request.misfits = _invalid_values(terms.setup, None)
    return request


def reading_lines(setup: SiteSetup) -> list[str]:
    """Describe the formats that a site with a privacy budget has fixed for its files."""
    if setup.budget is None:
        return []
    # Imported here, because it loads the readers of data files.
    from fedbus.sites.examples.fixed_formats import format_lines

    return [*format_lines(setup.budget)]


def _invalid_values(setup: SiteSetup, schema: TableSchema | None) -> list[str]:
    """Describe what a site with a privacy budget cannot read, for its operator alone. An error would reveal it."""
    if setup.budget is None:
        return []
    from fedbus.sites.statistics.private.reading import invalid_values

    return [*map(one_line, invalid_values(setup, schema))]


def run_request(terms: SiteTerms, run: SiteRun, start_id: str) -> Request:
    """Return the request to take part in a run. Its digest does not depend on the site's data.

    ``start_id`` is the ID of the run's first event, so that an approval does not cover a later run of the same name.
    """
    started = run.started
    by = asker_of(started)
    describe = _plan_lines if started.config.is_study else _model_lines
    lines = [
        asker_line(started, terms.coordinator),
        *describe(terms, run),
        mask_line(started, terms.policy.pins),
        settings_line(started.config),
    ]
    request = _request(started.run, by, lines, run_content(start_id, started, run.dataset, terms.choices), terms)
    request.is_plan = started.config.is_study
    if not (started.config.fit or started.config.teaches_sites or adds_noise(terms.setup, run)):
        # Only its scores can have small cells, and these are not known beforehand.
        request.small_cells = []
    if run.dataset.table:
        request.misfits = _invalid_values(terms.setup, run.dataset.table)
    return request


def _model_lines(terms: SiteTerms, run: SiteRun) -> list[str]:
    return [*_data_lines(run.dataset), *_map_lines(terms.setup), model_line(run), *_release_lines(terms, run)]


def _plan_lines(terms: SiteTerms, run: SiteRun) -> Iterator[str]:
    # Imported here, because only a plan needs its analyses.
    from fedbus.sites.statistics.studies.screen import plan_lines, requested_study, sent_lines

    plan = requested_study(run).plan
    yield from plan_lines(plan)
    yield from _map_lines(terms.setup)
    if adds_noise(terms.setup, run):
        yield "sends: nothing, because an analysis plan has no differential privacy"
        return
    yield from sent_lines(plan, terms.setup)
    yield from _minimum_lines(terms.setup, run.started.config)
    yield noise_line(run.started)


def _map_lines(setup: SiteSetup) -> list[str]:
    return [f"your --map: {all_names(setup.mapping)}"] if setup.mapping else []


def _request(name: str, by: str, lines: Iterable[str], content: str, terms: SiteTerms) -> Request:
    """Return a request. The operator reads its ``lines``, and the approval is bound to the digest of its ``content``.

    ``one_line`` keeps a text of the coordinator from posing as further lines.
    """
    digest = request_digest(name, terms.coordinator, content)
    return Request(name=name, by=one_line(by), digest=digest, lines=[*map(one_line, lines)], content=content)


def _data_lines(dataset: RunDataset) -> Iterator[str]:
    """Describe the label and the columns that the run reads.

    Every class, category and missing-value code is named in full, because a
    coordinator could use any of them to single out a person.
    """
    # Take the general description of the data. For a table, its lines on the columns are replaced by fuller ones.
    label_line, *column_lines = data_lines(dataset, all_names)
    yield label_line
    if dataset.table is None:
        yield from column_lines
        return
    label = dataset.table.label
    if isinstance(label, ClassLabel) and label.classes != dataset.classes:
        yield f"classes of the model: {all_names(dataset.classes)}"
    by_kind = defaultdict(list)
    for column in dataset.table.columns:
        if isinstance(column, CategoryColumn):
            yield f"column: {column.name!r}, with the categories {all_names(column.categories)}"
        elif isinstance(column, NumberColumn) and column.gap_codes:
            yield f"column: {column.name!r}, numbers, of which these count as missing: {all_names(column.gap_codes)}"
        else:
            by_kind[_COLUMN_KINDS[column.type]].append(column.name)
    for kind, names in by_kind.items():
        yield f"columns: {all_names(names)} ({kind})"


def _summary_lines(setup: SiteSetup) -> Iterator[str]:
    if setup.budget is None:
        yield (
            "sends once: for each column its name, type, counts, sum and sum of squares, and the values that at least "
            f"{setup.min_count} persons share; without secure aggregation"
        )
        yield "differential privacy: none"
        return
    yield (
        "sends once: for each column its name, type and unit; with noise, the number of rows, how many numbers have "
        "each order of magnitude, and the words whose counts stand out from the noise"
    )
    yield f"budget: it takes {SUMMARY_SHARE:.0%} of your ε = {setup.budget.epsilon:g}"


def _release_lines(terms: SiteTerms, run: SiteRun) -> Iterable[str]:
    """Describe what the site would send in a run, and which noise protects it."""
    if run.started.config.teaches_sites:
        return [*taught_lines(terms.setup, run.started.config), noise_line(run.started)]
    if not adds_noise(terms.setup, run):
        return [*_sent_lines(terms, run), noise_line(run.started)]
    # Imported here, because it loads the readers of data files, which a site with own code does not need.
    from fedbus.sites.statistics.private.terms import noisy_lines

    return noisy_lines(terms.setup, run)


def _sent_lines(terms: SiteTerms, run: SiteRun) -> Iterator[str]:
    """Describe what leaves in a run without noise from the site, and how often."""
    config = run.started.config
    yield "sends on joining: its numbers of examples, and the kinds of any problems or doubts"
    if names_classes(terms.setup, run):
        yield "sends on joining: which of the model's classes it trains on"
    if config.fit:
        update = "counts, sums and histograms of these columns, and the model's gradient and Hessian over all rows"
        if config.table_fit == "linear" and not config.row_epsilon:
            update += "; if persons recur at any site, their number and the summed products of their gradients"
    elif run.groups_photos:
        update = (
            "for each class, the number of its photos and the sum of their vectors from the encoder; over all vectors, "
            "the total length and the sums of products (the Gram matrix)"
        )
    elif config.has_class_sums:
        update = (
            f"for each class with at least {number_of(terms.setup.min_count, 'examples')}, their number and the sum of "
            "their vectors from the encoder; over all these vectors, the total length and the sums of products (the "
            "Gram matrix)"
        )
    elif config.has_control:
        update = "the change of all trained parameters, and its control variate"
    else:
        update = "the change of all trained parameters"
    times = "once" if config.rounds == 1 else f"up to {config.rounds:,} times"
    yield f"sends {times}: {update}"
    if config.fit:
        yield from _minimum_lines(terms.setup, config)
        yield "sends on joining: the names of columns with small cells, or with invalid values"
    if run.groups_photos:
        yield from group_lines(terms.setup.min_count)
    elif config.has_class_sums:
        yield _revealed_line(run)
    if terms.setup.keeps_scores:
        yield "scores: stay at the site"
        return
    scores = "mean loss, accuracy, and tables of counts"
    if config.code_digest:
        scores += ", or the means that your code returns"
    alone = "" if config.skip_alone else ", also for its local-only baseline"
    # The base model is scored too, so there is one more score than there are rounds.
    yield f"sends up to {config.rounds + 1:,} times: a model's scores on its test examples ({scores}){alone}"
    if config.fit:
        yield "sends with the last scores: predicted and observed means in groups of test rows"
    yield (
        f"scores: their tables have no count below {terms.setup.min_count}, so they are coarser or left out. With "
        "--small-cells, the confusion matrix and histograms of the outputs are exact, and can show single examples"
    )


def _minimum_lines(setup: SiteSetup, config: RunConfig) -> Iterator[str]:
    if setup.shares_min_count_in(config):
        yield (
            f"minimum: {config.share_min_count} persons in the total of all {config.users} sites, instead of your own "
            "(--share-min-count). The coordinator first gets that total's counts, also those below the minimum"
        )


def _revealed_line(run: SiteRun) -> str:
    """Describe what class sums reveal. The Gram matrix of fewer vectors than features spans exactly these vectors."""
    # ``step.features`` is the shape of the encoder's vector for one example.
    step = run.manifest.step if isinstance(run.manifest, ArtifactManifest) else None
    few = f"fewer than about {math.prod(step.features):,}" if step else "few"
    return (
        f"reveals: how frequent each class is, and its average content. If a Gram matrix has {few} "
        "examples, it exposes their vectors: whoever has it can test whether a given example is among "
        "them, find its class, and may reconstruct content. With more, unusual examples can still stand out, and a "
        "crafted encoder can single out any"
    )
