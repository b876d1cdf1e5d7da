"""Say how a study was run, in sentences for the methods of a paper."""

from __future__ import annotations

from collections.abc import Iterator, Sequence

from fedbus.agents.core.schemas.site_limits import MIN_COUNT
from fedbus.data.wording import number_of, one_line
from fedbus.statistics.studies.model import StudyModel
from fedbus.statistics.studies.plan import CurvesEntry
from fedbus.statistics.studies.reasons import Circumstances

_SINGLE_PATIENTS = (
    "sums can describe single patients: through a rare category, a single event in a step of a curve, or the "
    "difference between two nearly equal sets of rows"
)


def method_sentences(study: StudyModel, run: Circumstances) -> Iterator[str]:
    """Yield the sentences on the run itself: its sites, its protections and its criteria."""
    yield from _on_run(study, run)
    yield from _on_minimum(study, run)
    yield from _on_rows(study, run)
    if run.minimum > 1:
        yield "Smaller counts, such as those of rows left out, can still appear in the results or follow from them."
    criteria = "; ".join(criterion.label or criterion.text for criterion in study.plan.where)
    if bounded := [column.name for column in study.plan.columns if column.bounds]:
        yield one_line(f"Values below or above a limit of measurement counted as that limit in {', '.join(bounded)}.")
    if criteria:
        yield one_line(f"Only rows that met these criteria were analysed: {criteria}.")


def without_false_claim(method: Sequence[str], minimum: int) -> list[str]:
    """Return stored sentences. Those of c3590a83f say that no row left its site, even if sites had no minimum."""
    # These are the words of that version, so they must not follow the sentences below.
    exceptions = "waived", "applied to the total", "size of 1 to"
    text = " ".join(method)
    has_exception = any(words in text for words in exceptions)
    had_minimum = minimum > 1 and not has_exception
    return [sentence if had_minimum else sentence.removesuffix(" No row left its site.") for sentence in method]


def _on_run(study: StudyModel, run: Circumstances) -> Iterator[str]:
    sites = number_of(len(study.plan.sites), "sites")
    rounds = number_of(study.progress.rounds, "rounds")
    if run.is_rehearsal:
        yield f"This study was rehearsed on one machine, with files that stood for {sites}, in {rounds}."
    else:
        yield f"The data were analysed from counts and sums that {sites} sent in {rounds}."
    if study.plan.is_masked and run.is_rehearsal:
        yield "The secure aggregation of the sites' sums was simulated."
    elif study.plan.is_masked:
        yield "The sites used secure aggregation, so that the coordinator could read only the totals of their sums."


def _approving_sites(run: Circumstances) -> int:
    return sum(answer.has_approved_small_cells for answer in run.answers.values())


def _on_minimum(study: StudyModel, run: Circumstances) -> Iterator[str]:
    approving = _approving_sites(run)
    if shared := run.config.share_min_count:
        yield f"A minimum cell size of {shared} applied to the total of all sites."
        if approving:
            yield f"Smaller cells were approved for this study at {number_of(approving, 'sites')}."
    elif run.minimum == 1:
        yield "No site had a minimum cell size."
    else:
        minima = sorted({answer.min_count for answer in run.answers.values()})
        size = minima[0] if len(minima) == 1 else f"{minima[0]} to {minima[-1]}"
        if approving == len(study.plan.sites):
            yield f"Every site waived its minimum cell size of {size} for the sums that it sent."
        else:
            exception = f", except at {number_of(approving, 'sites')} that waived it" if approving else ""
            yield f"A minimum cell size of {size} applied at each site{exception}."


def _on_rows(study: StudyModel, run: Circumstances) -> Iterator[str]:
    """Say what the sums can tell about single patients. The coordinator knows what sites allowed, not what they had."""
    answers = run.answers.values()
    least = min((1 if answer.has_approved_small_cells else answer.min_count for answer in answers), default=1)
    if run.config.share_min_count:
        yield (
            "A site's masked sums could cover single patients, and the coordinator saw the total's counts even if they "
            "were below the minimum."
        )
    elif least == 1 and study.plan.is_masked:
        yield f"Without a minimum, even the totals of masked {_SINGLE_PATIENTS}."
    elif least == 1:
        yield f"Without a minimum, {_SINGLE_PATIENTS}."
    elif least < MIN_COUNT:
        yield f"Sums over as few as {least} patients can come close to their rows."
    elif not run.is_rehearsal and not _has_curves(study):
        yield "No row left its site."
    elif not run.is_rehearsal:
        yield "No row left its site, but a curve's counts can show the step in which a single patient was censored."


def _has_curves(study: StudyModel) -> bool:
    return any(isinstance(entry, CurvesEntry) for entry in study.plan.entries)
