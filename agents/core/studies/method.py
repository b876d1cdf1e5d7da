"""Say how a study was run, in sentences for the methods of a paper."""

from __future__ import annotations

from collections.abc import Iterator

from fedbus.agents.core.studies.model import StudyModel
from fedbus.agents.core.studies.reasons import Circumstances
from fedbus.data.wording import number_of, one_line


def method_sentences(study: StudyModel, run: Circumstances) -> Iterator[str]:
    """Yield the sentences on the run itself: its sites, its protections and its criteria."""
    sites = number_of(len(study.plan.sites), "sites")
    rounds = number_of(study.progress.rounds, "rounds")
    if run.is_rehearsal:
        yield f"This study was rehearsed with fedbus on one machine, with files that stood for {sites}, in {rounds}."
    else:
        yield f"The data were analysed with fedbus at {sites}, in {rounds} of aggregates. No row left its site."
    if study.plan.is_masked and run.is_rehearsal:
        yield "The masking of the sites' sums (secure aggregation) was simulated."
    elif study.plan.is_masked:
        yield "The sites masked their sums (secure aggregation), so that the coordinator received only their totals."

    approving = sum(answer.has_approved_small_cells for answer in run.answers.values())
    minima = sorted({answer.min_count for answer in run.answers.values()})
    if shared := run.config.share_min_count:
        yield f"A minimum cell size of {shared} applied to the total of all sites."
    elif run.minimum > 1:
        size = minima[0] if len(minima) == 1 else f"{minima[0]} to {minima[-1]}"
        if approving == len(study.plan.sites):
            yield f"Every site waived its minimum cell size of {size} for the sums that it sent."
        else:
            exception = f", except at {number_of(approving, 'sites')} that waived it" if approving else ""
            yield f"A minimum cell size of {size} applied at each site{exception}."
    if run.minimum > 1:
        yield "Smaller counts, such as those of rows left out, can still appear in the results or follow from them."
    if approving and shared:
        yield f"Smaller cells were approved for this study at {number_of(approving, 'sites')}."
    criteria = "; ".join(criterion.label or criterion.text for criterion in study.plan.where)
    if criteria:
        yield one_line(f"Only rows that met these criteria were analysed: {criteria}.")
