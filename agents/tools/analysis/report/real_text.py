"""Format the report of a run with real users: the tables of its rounds and of its users, and who was absent."""

from __future__ import annotations

from collections.abc import Iterator, Sequence

from fedbus.agents.core.schemas.counting import number_of
from fedbus.agents.core.schemas.criterion import Criterion
from fedbus.agents.core.schemas.measures import LOSS, Measure
from fedbus.agents.core.views.best import name_of
from fedbus.agents.core.views.metric import BEST_MARK, epsilon_text
from fedbus.agents.tools.analysis.report.build import RoundReport, RunReport, VisitorsReport
from fedbus.agents.tools.analysis.text_tables import NONE, TextTable
from fedbus.data.wording import first_of

MAX_MEASURES = 3
"""Most measures in the table of rounds. report.json has all."""
MAX_ROUNDS = 20
"""Most rounds in the table of a run with visitors."""


def pooled_table(report: RunReport) -> TextTable:
    """Return the pooled scores of each model, with the numbers of users who have scored and trained it."""
    base = [RoundReport(round=0, **report.base.figures(), scored_by=report.base_scored_by)] if report.base else []
    if report.visitors:
        return visitor_rounds([*base, *report.rounds[-MAX_ROUNDS:]], report.metric, report.users)
    criterion, models = Criterion.parse(report.best_by), [*base, *report.rounds]
    known = dict.fromkeys(each for row in models for each in row.measures())
    wanted = (each for each in known if not each.is_per_class or not report.base or report.base.recall is None)
    by_name = {each.name: each for each in (report.metric, LOSS, *wanted)}

    def has_values(measure: Measure) -> bool:
        return any(measure.of(row) is not None for row in models)

    shown = list(filter(has_values, by_name.values()))[:MAX_MEASURES]
    values = {criterion.metric(): criterion.value} if criterion.class_name else {}
    best = report.best.round if report.best and report.compared else None
    has_noise = report.privacy is not None and report.privacy.epsilon is not None
    rows = [
        (
            BEST_MARK * (row.round == best) + str(row.round or "base"),
            *(each.text(values.get(each, each.of)(row), NONE) for each in (*values, *shown)),
            f"{len(row.scored_by)}/{report.users}" if row.scored_by else NONE,
            "failed" if row.failed else f"{row.updates_accepted}/{report.users}" if row.round else NONE,
            *[epsilon_text(row.privacy.epsilon) if row.privacy else NONE] * has_noise,
            NONE if row.seconds is None else f"{row.seconds:.1f}",
        )
        for row in models
    ]
    headings = ("round", *(it.name for it in (*values, *shown)), "scored by", "updates", *["ε"] * has_noise, "seconds")
    return TextTable(f"{report.run}: {report.status}", headings, rows)


def visitor_rounds(rounds: Sequence[RoundReport], metric: Measure, places: int) -> TextTable:
    """Return a table of these rounds of a run with visitors, without empty columns."""
    columns: dict[str, list[object]] = {
        "round": [row.round or "base" for row in rounds],
        "back to": ["base" if row.went_back_to == 0 else row.went_back_to for row in rounds],
        f"held-out {metric.name}": [metric.text(metric.of(row)) or None for row in rounds],
        "visitors": [
            "dropped" if it.failed else f"{it.updates_accepted}/{places}" if it.round else None for it in rounds
        ],
        "new examples": [row.new_examples for row in rounds],
        "corrections": [row.corrections for row in rounds],
        "ε": [row.privacy and epsilon_text(row.privacy.epsilon) for row in rounds],
    }
    shown = {name: ["" if it is None else str(it) for it in cells] for name, cells in columns.items()}
    shown = {name: cells for name, cells in shown.items() if any(cells) or name == "round"}
    return TextTable("", list(shown), list(zip(*shown.values(), strict=True)))


def visitor_lines(report: VisitorsReport | None) -> dict[str, str]:
    """Return lines by their labels: the counts, the first and the latest pooled score, and the shared model."""
    if report is None:
        return {}
    counts = {"new examples": report.new_examples, "corrections": report.corrections}
    reported = " and ".join(number_of(count, noun) for noun, count in counts.items() if count is not None)
    lines = {"visitors": f"{report.count}{f', who report {reported}' * bool(report.new_examples)}"}
    for label, pool in zip(("lately", "at first"), report.pools[-1:] + report.pools[:-1], strict=False):
        rounds = f"round {pool.last}" if pool.first == pool.last else f"rounds {pool.first} to {pool.last}"
        basis = number_of(pool.count, "new examples" if reported else "masked updates")
        basis = basis if reported else f"the examples of {basis}"
        lines[label] = f"{pool.right / pool.count:.0%} right on {basis} in {rounds}, as reported"
    return lines | {"shared": _shared_text(report)}


def _shared_text(report: VisitorsReport) -> str:
    text = f"the model of round {report.shared_round}" if report.shared_round else name_of(0)
    if head := report.head:
        text += f", from {number_of(head.answers, 'answers')}"
        if head.doubted:
            text += f", without {head.doubted} that the trusted examples contradict"
    if report.held_back is not None:
        text += f"; round {report.held_back} is clearly worse, and held back"
    return text


def real_users_table(report: RunReport) -> TextTable:
    """Return a row for each user, with its score of the base model, of the newest model, and of its best one alone."""
    measure, newest = report.metric, max(user.round or 0 for user in report.real_users)
    rows = [
        (
            user.user,
            *(NONE if count is None else f"{count:,}" for count in (user.examples, user.held_out)),
            measure.text(measure.of(user.base), NONE),
            measure.text(measure.of(user.together), NONE) + f" (round {user.round})" * (0 < (user.round or 0) < newest),
            f"{measure.text(measure.of(user.alone))} (round {user.alone_round})" if user.alone else NONE,
        )
        for user in report.real_users
    ]
    which = "best" if measure.is_criterion else "newest"
    caption = f"{measure.name} on each site's held-out examples." * any(it.base or it.round for it in report.real_users)
    caption += f" Together: the model of round {newest}." * bool(newest)
    if any(user.alone for user in report.real_users):
        caption += f" Alone: a model that the site trains by itself, without the server's step, at its {which} round."
    return TextTable(caption, ("site", "examples", "held out", "base", "together", f"{which} alone"), rows)


def fitting_sites_table(report: RunReport) -> TextTable:
    """Return a row for each site of a fit, with its score of the newest model and of the one that it fits alone."""
    criterion = Criterion.parse(report.best_by)
    measure = criterion.metric(report.metric)
    rows = []
    for site in report.real_users:
        counts = [NONE if count is None else f"{count:,}" for count in (site.examples, site.held_out)]
        # The last score of a site that has left is that of a mere step.
        together = None if site.why_no_scores else site.together
        scores = [measure.text(criterion.value(it) if it else None, NONE) for it in (together, site.alone)]
        rows.append((site.user, *counts, *scores))
    caption = f"{measure.name} on each site's held-out rows. Alone: the same model from the site's training rows only."
    return TextTable(caption, ("site", "rows", "held out", "together", "alone"), rows)


def absences(report: RunReport) -> Iterator[str]:
    """Yield a line for each user that has a problem, was excused, or has no scores."""
    for user in report.real_users:
        if user.problem:
            yield f"{user.user} does not take part: {user.problem}"
        elif user.why_no_scores:
            yield f"{user.user} has no scores: {user.why_no_scores}"
        for reason in dict.fromkeys(user.excused.values()):
            rounds = [str(number) for number, why in user.excused.items() if why == reason]
            yield f"{user.user} was excused in round{'s' * (len(rounds) > 1)} {first_of(rounds, 10)}: {reason}"
