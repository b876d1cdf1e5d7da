"""Word the longer texts of ``fedbus demo``: the expected time, what the model has learned, and what to open next."""

from __future__ import annotations

from collections.abc import Mapping
from pathlib import Path

from fedbus.agents.core.schemas.run_config import RunConfig, noun_for_examples
from fedbus.agents.core.views.metric import further_criterion
from fedbus.artifacts.exported.pretrained import CARD
from fedbus.bus.process.systems import shell_line
from fedbus.cli.results.report import baseline_line, classes_line, timing_in_words
from fedbus.cli.watching.run_phrases import noun_of
from fedbus.data.wording import number_of
from fedbus.models.export import INFERENCE
from fedbus.reports.content import RunReport
from fedbus.reports.saved_report import SavedReport
from fedbus.reports.text.agreement import agreement_in_words
from fedbus.reports.text.results import choice_line, left_out_line, privacy_in_words
from fedbus.reports.text.rounds import duration
from fedbus.runs.lookup import RECORDING
from fedbus.runs.views.comparison import shortfall_of
from fedbus.runs.views.doubts import advice_on_rounds
from fedbus.runs.views.pace import about
from fedbus.system.client_mix import ClientMix


def time_in_words(parts: dict[str, float], config: RunConfig, mix: ClientMix) -> str:
    """Describe the total time, and the seconds of each part of the run."""
    times = ", ".join(f"{name} {about(seconds).removeprefix('about ')}" for name, seconds in parts.items() if seconds)
    waiting = ", and the time of the API that labels" if config.labelling.provider == "openai" else ""
    total = f"on this machine, the run takes {about(sum(parts.values()))}{waiting}: {times}"
    if config.rounds == 1 or config.selected_users < config.users:
        return total
    later = "later rounds reuse the results"
    if mix.browser and mix.native:
        later = "later rounds may take as long, because browser and native clients share no results"
    return f"{total}. Round 1 runs the backbone for all {noun_for_examples(config.kind)}; {later}"


def closing_lines(saved: SavedReport, out: Path, models: Mapping[Path, int]) -> list[str]:
    """Return the summary. ``models`` has the round of each exported model, by its folder below ``out``."""
    report = saved.report
    learned = agreement_in_words(report) if report.agreement else _learned(saved)
    notes = [left_out_line(report), timing_in_words(saved.view), *privacy_in_words(report)]
    next_steps = [f"  {line}" for line in _next_steps(saved, out, models)]
    return [_outcome(report), "", *filter(None, (*learned, *notes)), "", "Open next:", *next_steps]


def _outcome(report: RunReport) -> str:
    rounds = sum(row.model_sha256 is not None for row in report.rounds)
    line = f"{report.run}: {report.status}, {number_of(rounds, 'rounds')} in {duration(report.wall_seconds)}"
    labelling_s = report.time.labelling or 0
    # A short time would mislead, because the demo may have labelled the photos before the run began.
    if report.agreement and 2 * labelling_s > report.wall_seconds:
        line += f", with {duration(labelling_s)} of labelling"
    if report.status == "completed" and (shortfall := shortfall_of(report.comparison)):
        line += f", but {shortfall}"
    return f"{line}: {report.reason}" if report.reason else line


def _learned(saved: SavedReport) -> list[str]:
    report = saved.report
    view = saved.view
    result = report.result
    if result is None or result.round == 0:
        return ["No trained model has a score."]
    further = further_criterion(view.criterion, report.kind, result.score.accuracy, result.score.recall)
    details = (
        result.comparison,
        classes_line(saved),
        baseline_line(saved),
        *agreement_in_words(report),
        choice_line(report),
        advice_on_rounds(view, report.warnings),
    )
    headline = result.headline(further or view.criterion, noun_of(view))
    return [f"Result: {headline}", *(f"  {line}" for line in details if line)]


def _next_steps(saved: SavedReport, out: Path, models: Mapping[Path, int]) -> list[str]:
    # For people, report.html replaces report.json.
    lines = saved.lines[1:] if saved.paths[-1].suffix == ".html" else saved.lines
    for folder, number in models.items():
        remark = f"{CARD} beside it shows its use" if folder == Path() else "the newest"
        lines.append(f"{out / folder / INFERENCE}: round {number}, {remark}")
    if models and saved.view.has.images:
        command = shell_line(["fedbus", "model", "predict", str(out), "FOLDER", "-o", "predictions.csv"])
        lines.append(f"{command}: its classes for new images")
    if not models:
        lines.append(f"no round produced a model, so {INFERENCE} was not written")
    return [*lines, f"{out / RECORDING}: the run's events, for fedbus report and fedbus replay"]
