"""Compare the sites' answers, for what only the coordinator can know: do they agree in value labels and in ids?"""

from __future__ import annotations

from collections import defaultdict
from collections.abc import Mapping
from itertools import chain

from fedbus.agents.core.schemas.fits import FitAnswer, Remark
from fedbus.data.tables.label_meanings import digest_of
from fedbus.data.tables.questions import WORDINGS
from fedbus.data.wording import quoted, some_of

_SHOWN_SITES = 5

_SHOWN_NAMES = 20
Answers = Mapping[str, FitAnswer | None]


def on_other_labels(answers: Answers, names: Mapping[str, Mapping[float, str]]) -> list[str]:
    """Return a warning if a code has other labels at two sites, or another one than its name in a plan.

    ``names`` has those names by column and value.
    """
    digests = defaultdict[tuple[str, float], set[str]](set)
    of_all_sites = chain.from_iterable(answer.labels for answer in answers.values() if answer)
    for labels in of_all_sites:
        for digest, value in labels.values.items():
            name = names.get(labels.column, {}).get(value)
            digests[labels.column, value] |= {digest, digest_of(name) if name else digest}
    columns = {column for (column, _), of_value in digests.items() if len(of_value) > 1}
    columns -= label_conflicts(answers, in_plan=False).keys()
    warning = (
        f"The value labels of {some_of([*map(quoted, sorted(columns))], _SHOWN_NAMES)} differ between the sites, or "
        "from the study's names for the codes. The rows were read by their codes, so the results are wrong if a code "
        "has another meaning at some site. To rule that out, list the labels among the categories."
    )
    return [warning] if columns else []


def label_conflicts(answers: Answers, *, in_plan: bool) -> dict[str, str]:
    """Return a reason for each column in which one value label counts as different values at two sites."""
    sites_by_value = defaultdict[tuple[str, str], dict[float, str]](dict)
    for site, answer in sorted(answers.items()):
        for labels in answer.labels if answer else ():
            for digest, value in labels.values.items():
                sites_by_value[labels.column, digest].setdefault(value, site)
    reasons = {}
    for (column, _), sites in sites_by_value.items():
        if len(sites) > 1:
            first, second, *_ = sites.values()
            remark = Remark(kind="unfit", column=column, question="labels")
            reasons[column] = f"At {first}, {remark.cause(0)} than at {second}. {remark.answer(in_plan=in_plan)}"
    return reasons


def missing_ids(answers: Mapping[str, FitAnswer], outcome: str, *, is_clustered: bool, in_plan: bool) -> str:
    """Return the refusal if a site may have persons with several rows but cannot tell them apart, or an empty text.

    ``is_clustered`` says that persons recur at some site, which makes them likely at the others. The analyst settles
    the doubt at the column ``outcome``.
    """
    doubtful = {"guessed"}
    if is_clustered:
        doubtful.add("none")
        # Beside the others' `patient_id`, a mere `id` may number the visits.
        if not any(answer.counts_persons and answer.ids == "plain" for answer in answers.values()):
            doubtful.add("plain")
    without_repeats = {site: answer.ids for site, answer in answers.items() if not answer.counts_persons}
    sites = sorted(site for site, ids in without_repeats.items() if ids in doubtful)
    return WORDINGS["single_rows"].in_full(outcome, some_of(sites, _SHOWN_SITES), in_plan=in_plan) if sites else ""
