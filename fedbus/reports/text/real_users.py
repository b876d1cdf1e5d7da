"""Format the report of a run whose users keep their examples, for the terminal and for notebooks."""

from __future__ import annotations

from collections.abc import Iterator, Sequence

from fedbus.agents.core.schemas.criterion import Criterion
from fedbus.agents.core.schemas.measures import LOSS, Measure
from fedbus.agents.core.schemas.real_users import NO_NEW_SUMS, PROBLEMS
from fedbus.agents.core.schemas.results import LEFT_OUT, Score
from fedbus.agents.core.views.contents import RunContents
from fedbus.agents.core.views.metric import epsilon_text
from fedbus.data.wording import first_of, some_of
from fedbus.reports.content import RealUserReport, RoundReport, RunReport
from fedbus.reports.text.side_by_side import POOL_HEADINGS, count_cells, side_by_side_notes, side_by_side_table
from fedbus.reports.text.visitors import MAX_ROUNDS, visitor_rounds
from fedbus.result_tables.text import NONE, TextTable

MAX_MEASURES = 3
"""Most measures in the table of rounds. report.json has all."""
SHOWN_ABSENCES = 10
"""Most rounds that the line about an excused site names."""


def pooled_table(report: RunReport) -> TextTable:
    """Return the pooled scores of each model, with the numbers of users who have scored and trained it."""
    base = []
    if report.base:
        base.append(RoundReport(round=0, **report.base.figures(), scored_by=report.base_scored_by))
    if report.visitors:
        return visitor_rounds([*base, *report.rounds[-MAX_ROUNDS:]], report.metric, report.users)
    if report.side_by_side:
        return _side_by_side_rounds(report)
    return _site_rounds(report, [*base, *report.rounds])


def _side_by_side_rounds(report: RunReport) -> TextTable:
    """Return a row for each round and measure, because accuracy and agreement do not add up."""
    rows = []
    for model in report.rounds[-MAX_ROUNDS:]:
        first, *further = [count_cells(pool) for pool in model.side_by_side] or [(NONE,) * len(POOL_HEADINGS)]
        in_model = NONE if model.sites_in_model is None else f"{model.sites_in_model}/{report.users}"
        rows.append((str(model.round), *first, _updates_cell(model, report.users), in_model, _seconds_cell(model)))
        rows += [(str(model.round), *cells, "", "", "") for cells in further]
    headings = ("round", *POOL_HEADINGS, "updates", "in model", "seconds")
    return TextTable(f"{report.run}: {report.status}", headings, rows)


def _site_rounds(report: RunReport, models: Sequence[RoundReport]) -> TextTable:
    """Return a table with a row for each of these models. ``report.users`` is the number of sites."""
    marks = report.marks
    columns = [("round", [_round_cell(model, marks) for model in models])]
    criterion = Criterion.parse(report.best_by)
    if criterion.class_name:
        # The best round is selected by a single class, as in ``recall:fraud``. That score gets a column of its own.
        of_class = criterion.metric()
        columns.append((of_class.name, [of_class.text(criterion.value(model), NONE) for model in models]))
    for measure in _shown_measures(report, models):
        columns.append((measure.name, [measure.text(measure.of(model), NONE) for model in models]))
    columns.append(("scored by", [_scored_by_cell(model, report.users) for model in models]))
    columns.append(("updates", [_updates_cell(model, report.users) for model in models]))
    has_noise = report.privacy is not None and report.privacy.epsilon is not None
    if has_noise:
        columns.append(("ε", [epsilon_text(model.privacy.epsilon) if model.privacy else NONE for model in models]))
    columns.append(("seconds", [_seconds_cell(model) for model in models]))

    headings, cells = zip(*columns, strict=True)
    rows = list(zip(*cells, strict=True))
    return TextTable(f"{report.run}: {report.status}", headings, rows)


def _shown_measures(report: RunReport, models: Sequence[RoundReport]) -> list[Measure]:
    """Return the first ``MAX_MEASURES`` that any model has: the run's main measure, the loss, and then others."""
    others = list(dict.fromkeys(measure for model in models for measure in model.measures()))
    has_class_means = report.base is not None and report.base.recall is not None
    if has_class_means:
        # The report prints precision, recall and the other means over the classes in a line below the table.
        others = [measure for measure in others if not measure.is_per_class]
    # Measures with the same displayed name share one column.
    by_name = {measure.name: measure for measure in (report.metric, LOSS, *others)}

    def has_values(measure: Measure) -> bool:
        return any(measure.of(model) is not None for model in models)

    return list(filter(has_values, by_name.values()))[:MAX_MEASURES]


def _round_cell(model: RoundReport, marks: dict[int, str]) -> str:
    name = str(model.round) if model.round else "base"
    return marks.get(model.round, "") + name


def _scored_by_cell(model: RoundReport, sites: int) -> str:
    return f"{len(model.scored_by)}/{sites}" if model.scored_by else NONE


def _updates_cell(model: RoundReport, sites: int) -> str:
    if model.failed and model.failed != NO_NEW_SUMS:
        return "failed"
    return f"{model.updates_accepted}/{sites}" if model.round else NONE


def _seconds_cell(model: RoundReport) -> str:
    return NONE if model.seconds is None else f"{model.seconds:.1f}"


def sites_table(report: RunReport, has: RunContents) -> TextTable:
    """Return a row for each site.

    The rounds of a fit are only iterations towards one result, so its table mentions no rounds.
    """
    if report.side_by_side:
        return side_by_side_table(report.side_by_side)
    if has.side_by_side:
        return TextTable("", ("site", "photos", "test"), [_site_cells(site) for site in report.real_users])
    return real_users_table(report) if has.interim_models else fitting_sites_table(report)


def real_users_table(report: RunReport) -> TextTable:
    """Return a row for each site, with its scores of three models.

    These are the base model, the result that all sites have trained ``together``, and the best one that the site
    has trained ``alone`` for comparison.
    """
    sites = report.real_users
    measure = report.metric
    scored_rounds = {site.round or 0 for site in sites}
    number = max(scored_rounds)
    if report.result and report.result.round in scored_rounds - {0}:
        number = report.result.round
    rows = [(*_site_cells(site), *_score_cells(site, measure, number)) for site in sites]
    # ``is_criterion`` is false for a measure that the sites' own code invents. It is unknown whether more is better,
    # so the report has the newest model that was trained alone, instead of the best.
    which = "best" if measure.is_criterion else "newest"
    caption = ""
    if any(site.base or site.round for site in sites):
        caption += f"{measure.name} on each site's test examples."
    if number:
        caption += f" Together: the model of round {number}."
    if any(site.alone for site in sites):
        caption += f" Local-only: the site's own model, trained without the server's step, at its {which} round."
    return TextTable(caption, ("site", "examples", "test", "base", "together", f"{which} local-only"), rows)


def _site_cells(site: RealUserReport) -> list[str]:
    """Return a site's name, and its numbers of training and held-out examples."""
    counts = [NONE if count is None else f"{count:,}" for count in (site.examples, site.held_out)]
    return [site.user, *counts]


def _score_cells(site: RealUserReport, measure: Measure, number: int) -> list[str]:
    """Return a site's three scores. If it has not scored the round ``number``, name the one that it has."""
    base = measure.text(measure.of(site.base), NONE)
    together = measure.text(measure.of(site.together), NONE)
    if site.round and site.round != number:
        together += f" (round {site.round})"
    alone = NONE
    if site.alone:
        alone = f"{measure.text(measure.of(site.alone))} (round {site.alone_round})"
    return [base, together, alone]


def fitting_sites_table(report: RunReport) -> TextTable:
    """Return a row for each site of a statistical fit, with its score of the joint model and of its own one."""
    criterion = Criterion.parse(report.best_by)
    # Show the measure that the run's criterion names. The argument stands in for the default criterion.
    measure = criterion.metric(report.metric)

    def cell(score: Score | None) -> str:
        return measure.text(criterion.value(score), NONE) if score else NONE

    rows = []
    for site in report.real_users:
        # A site that has left has only scored an iteration on the way, and not the result.
        together = None if site.why_no_scores else site.together
        rows.append((*_site_cells(site), cell(together), cell(site.alone)))
    caption = f"{measure.name} on each site's test rows. Local-only: the same model from its own training rows."
    return TextTable(caption, ("site", "rows", "test", "together", "local-only"), rows)


def absences(report: RunReport) -> Iterator[str]:
    """Yield a line for each site that has a problem or no scores, and one for each reason for which it was excused.

    Scores side by side begin with their notes. The last lines name the tables that the scores lack.
    """
    compared = report.side_by_side
    if compared:
        yield from side_by_side_notes(compared)
    for site in report.real_users:
        in_notes = compared.without_scores.get(site.user) if compared else None
        if site.problem and site.problem != in_notes:
            yield f"{site.user} does not take part: {site.problem}"
        elif site.why_no_scores and not compared:
            yield f"{site.user} has no scores: {site.why_no_scores}"
        rounds_by_reason: dict[str, list[str]] = {}
        for number, reason in site.excused.items():
            # Owners who label photos are away in most rounds.
            is_routine = compared is not None and reason == PROBLEMS["away"]
            if reason != in_notes and not is_routine:
                rounds_by_reason.setdefault(reason, []).append(str(number))
        for reason, rounds in rounds_by_reason.items():
            noun = "rounds" if len(rounds) > 1 else "round"
            yield f"{site.user} was excused in {noun} {first_of(rounds, SHOWN_ABSENCES)}: {reason}"
    yield from _left_out_lines(report.real_users)


def _left_out_lines(sites: Sequence[RealUserReport]) -> Iterator[str]:
    """Yield a line for each table that sites have withheld from their newest scores, and then the remedy."""
    left_out = {site.user: site.together.left_out for site in sites if site.together}
    for table, words in LEFT_OUT.items():
        if names := [name for name, tables in left_out.items() if table in tables]:
            yield f"small cells at {some_of(names, SHOWN_ABSENCES)} hold back {words}"
    if any(left_out.values()):
        yield "for complete scores, these sites approve a run with --small-cells (in Python: approve_small_cells=True)"
