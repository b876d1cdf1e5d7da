"""Say why a linear fit or a plan has stopped before its first step, and how to go on."""

from __future__ import annotations

from collections import defaultdict
from collections.abc import Iterator, Mapping, Sequence
from typing import NamedTuple

from fedbus.agents.core.schemas.events import UserJoined
from fedbus.agents.core.schemas.fits import BEYOND_APPROVAL, BEYOND_TOTAL, OBSTACLES, PLAN_ADVICE, FitAnswer, answers_to
from fedbus.agents.core.schemas.protection import FEWEST_MASKED_SITES
from fedbus.agents.core.schemas.run_config import RunConfig
from fedbus.data.wording import and_more, number_of, one_line, quoted, some_of
from fedbus.runs.views.run import RunView

_SHOWN_SITES = 8
_SHOWN_COLUMNS = 20
_SHOWN_ANALYSES = 10
_SHOWN_CAUSES = 25
_INSTEAD_OF_PLAN = (
    "an analysis plan has no differential privacy, so a site with --epsilon refuses it, and spends nothing. "
    "Leave it out with --sites, or run --model linear or --model additive with --row-epsilon"
)


class NextCommands(NamedTuple):
    """What to type for each way on. ``{run}``, ``{minimum}`` and ``{others}`` stand for the run's values."""

    approve: str
    share: str
    leave_out: str
    replace: str


LIVE = NextCommands(
    approve="each of these sites runs fedbus site studies {run}, and then fedbus site approve {run} --small-cells. "
    "This run then goes on",
    share="each of these sites joins again with --helper NAME:KEY --share-min-count (see docs/sites/statistics.md"
    "#small-sites). Then: fedbus run cancel {run} && fedbus run start --from {run} --masked --helper NAME "
    "--share-min-count {minimum} --start-round",
    leave_out="fedbus run cancel {run} && fedbus run start --from {run} --sites {others} --start-round",
    replace='the site joins again with --map "COLUMN:OLD=NEW", because it would hold back a file with only a few '
    "edited rows; its log names the cells",
)
IN_REHEARSAL = NextCommands(
    approve="pass approve_small_cells=True",
    share="pass masked=True, share_min_count={minimum}",
    leave_out="pass only the sites {others}",
    replace="correct the files",
)


def refusal_of(view: RunView) -> list[str]:
    """Return the lines for a live run, or none if no site has refused it."""
    if view.started is None:
        return []
    joins = [user.joined for user in view.real_users.values() if user.joined]
    return refusal_lines(joins, view.started.config, LIVE)


def refusal_lines(joins: Sequence[UserJoined], config: RunConfig, steps: NextCommands) -> list[str]:
    """Return each cause with its sites, and then the ways on. Return no line if no site has refused."""
    refusals = [joined for joined in joins if joined.problem == "inexact" and joined.fit]
    if config.is_study:
        lines = [*_plan_lines(refusals, config, steps)] if refusals else []
        if any(joined.problem == "needs_noise" for joined in joins):
            lines.append(_INSTEAD_OF_PLAN)
        return [*map(one_line, lines)]
    if not refusals:
        return []
    heading = (
        f"the model stops before its first step, because it would not be exact at {len(refusals)} of "
        f"{number_of(config.users, 'sites')}:"
    )
    causes = [f"- {cause}" for cause in _causes(refusals)]
    ways = [f"- {way}" for way in _ways_on(joins, refusals, config, steps)]
    return [*map(one_line, [heading, *causes, "ways on:", *ways])]


def _plan_lines(refusals: Sequence[UserJoined], config: RunConfig, steps: NextCommands) -> Iterator[str]:
    yield f"the study waits for the operators at {len(refusals)} of {number_of(config.users, 'sites')}:"
    answers = {joined.user: joined.fit for joined in refusals if joined.fit}
    yield from (f"- {line}" for line in _waiting_analyses(answers))
    yield "causes:"
    causes = [*_causes(refusals)]
    yield from (f"- {cause}" for cause in causes[:_SHOWN_CAUSES])
    if further := and_more(causes, _SHOWN_CAUSES):
        yield f"- {further}"
    run = refusals[0].run
    values = {"run": run, "minimum": max(answer.min_count for answer in answers.values())}
    remarks = [remark for answer in answers.values() for remark in answer.remarks]
    kinds = {remark.kind for remark in remarks if not remark.question}
    yield "ways on:"
    yield f"- to get these analyses too, {steps.approve.format_map(values)}"
    yield f"- to get only the other analyses, they run fedbus site approve {run}"
    if config.users >= FEWEST_MASKED_SITES and kinds.isdisjoint(BEYOND_TOTAL):
        yield f"- to apply the minimum to the total with secure aggregation, {steps.share.format_map(values)}"
    yield from (f"- {advice}" for kind, advice in PLAN_ADVICE.items() if kind in kinds)
    yield from (f"- {answer}" for answer in answers_to(remarks, in_plan=True))


def _waiting_analyses(answers: Mapping[str, FitAnswer]) -> Iterator[str]:
    """Yield a line for each group of analyses that wait at the same sites, or that these refuse in any case."""
    sites_by_state = defaultdict[tuple[int, str, str], list[str]](list)
    for site, answer in answers.items():
        for index, name in enumerate(answer.analyses):
            kinds = {remark.kind for remark in answer.remarks if index in remark.analyses}
            if not kinds.isdisjoint(OBSTACLES):
                sites_by_state[index, name, "refused" if kinds & BEYOND_APPROVAL else "waiting"].append(site)
    names_by_state = defaultdict[tuple[str, tuple[str, ...]], list[str]](list)
    for (_, name, state), sites in sorted(sites_by_state.items()):
        names_by_state[state, tuple(sites)].append(name)
    for (state, same_sites), names in names_by_state.items():
        yield f"{some_of(names, _SHOWN_ANALYSES)}: {state} at {some_of(same_sites, _SHOWN_SITES)}"


def _causes(refusals: Sequence[UserJoined]) -> Iterator[str]:
    sites_by_cause = defaultdict[str, list[str]](list)
    for joined in refusals:
        assert joined.fit is not None
        for remark in joined.fit.remarks:
            if remark.kind in OBSTACLES:
                cause = remark.cause(joined.fit.min_count, counts_persons=joined.fit.counts_persons)
                rows = f" ({number_of(remark.rows, 'rows')})" if remark.rows else ""
                sites_by_cause[cause].append(joined.user + rows)
    for cause, sites in sites_by_cause.items():
        yield f"{cause} at {some_of(sites, _SHOWN_SITES)}"


def _ways_on(
    joins: Sequence[UserJoined], refusals: Sequence[UserJoined], config: RunConfig, steps: NextCommands
) -> Iterator[str]:
    said = [joined.fit for joined in refusals if joined.fit]
    remarks = [remark for fit in said for remark in fit.remarks]
    yield from answers_to(remarks, in_plan=False)
    kinds = {remark.kind for remark in remarks if not remark.question} & {*OBSTACLES}
    without_rows = {joined.user for joined in refusals}
    without_rows |= {joined.user for joined in joins if joined.examples == 0}
    others = [site for site in config.sites if site not in without_rows]
    sparse = dict.fromkeys(remark.column for remark in remarks if remark.kind == "mostly_gaps")
    values = {"run": refusals[0].run, "minimum": max(fit.min_count for fit in said), "others": ",".join(others)}
    if sparse:
        names = some_of([*map(quoted, sparse)], _SHOWN_COLUMNS)
        yield f"first consider deleting {names} from the schema: a site lacks it in most rows, which are left out"
    if "misfits" in kinds:
        yield (
            f"for invalid values, {steps.replace}. Or list a missing class in the schema. Or add "
            '"misfits": "missing" to the column there, which leaves these rows out and can bias the estimates'
        )
    if "rare_class" in kinds:
        yield (
            'check first that the label\'s "classes" in the schema has every class. A summary names no rare one, so '
            "ask these sites, or write the schema again with --classes"
        )
    if kinds - {"misfits"}:
        yield f"to approve the small cells for this study, {steps.approve.format_map(values)}"
        if config.users >= FEWEST_MASKED_SITES and kinds.isdisjoint(BEYOND_TOTAL):
            yield f"to apply the minimum to the total with secure aggregation, {steps.share.format_map(values)}"
    if "outliers" in kinds:
        yield "if a far number means 'missing', add it to the column's gap_codes in the schema; the site's log names it"
    if "rare_values" in kinds:
        yield (
            "in the schema, merge rare categories for all sites by deleting them, or delete their columns. For the "
            'ways above, list every category instead, because all others share the category "other"'
        )
    if others and not config.share_min_count:
        yield f"to leave these sites out, which can bias the estimates: {steps.leave_out.format_map(values)}"
