"""Let a site's operator decide what it takes part in: ``fedbus site studies``, ``approve`` and ``refuse``.

The running site writes the coordinator's requests, for a run or for its summary, into the ``StudyBook`` in its folder.
It reads the decisions from there, so these commands need no connection. An approval holds for one exact content, so a
request whose content is replaced needs another.
"""

from __future__ import annotations

import re
import textwrap
from collections.abc import Iterator
from pathlib import Path
from typing import Annotated

import typer

from fedbus.agents.runtime.errors import WrongUsageError
from fedbus.cli.shared.console import console
from fedbus.data.wording import SHOWN_DIGEST, one_line
from fedbus.result_tables.terminal import plain_table
from fedbus.sites.process.folder import open_for_operator
from fedbus.sites.records.budget import Ledger
from fedbus.sites.records.study_book import INEXACT, SUMMARY, Decision, Request, StudyBook

Folder = Annotated[Path, typer.Option("--out", "-o", file_okay=False, help="The site's folder, as in site join.")]
StudyName = Annotated[
    str, typer.Argument(metavar="NAME", help=f"Name of a run, or {SUMMARY} for the summary of the data.")
]
_NOISY_COUNTS = re.compile(r'(?<="magnitudes":)\[[-\d,]*\]')
"""Finds the long lists in a summary with noise, which would fill the screen."""
_SMALL_CELLS = (
    "A linear model waits for these cells, and an additive model merges them. Sums over a small cell show what its "
    "rows have in every column of the study; those over a single row show that row. With secure aggregation, the "
    "coordinator sees only the total of all sites."
)
_SMALL_CELLS_OF_PLAN = (
    "Sums over a few rows show what these rows have, and so do two sums that are only a few rows apart. A sum over a "
    "single row shows it exactly."
)


def studies(name: StudyName = "", out: Folder = Path()) -> None:
    """At a site: list what it was asked, or show one study in full."""
    book = _book_in(out)
    if name:
        _print_study(book, book.named(name))
    else:
        _print_studies(book)
    _print_held_back(book)


def approve(
    name: StudyName,
    small_cells: Annotated[
        bool,
        typer.Option(
            "--small-cells",
            help="Also send sums of a plan or fit, and tables of scores, that describe fewer persons than --min-count.",
        ),
    ] = False,
    out: Folder = Path(),
) -> None:
    """At a site: take part in a study with exactly the content that it has now."""
    book = _book_in(out)
    request = book.named(name)
    if request.is_over:
        raise WrongUsageError(f"{name} is over ({request.progress})", hint="ask the coordinator for a new run")
    # The coordinator could replace a request after the site's operator has read it. ``_print_study`` records what was
    # shown.
    if book.may_be_mistaken(request):
        message = f"{name} has changed, and you have not seen it since then, so nothing was approved"
        raise WrongUsageError(message, hint=f"read it first: {book.command('studies', name)}")
    if small_cells:
        _check_small_cells(book, request)
    book.decide(request, approves=True, with_small_cells=small_cells)
    approved = f"{name} with its small cells" if small_cells else name
    content = request.digest[:SHOWN_DIGEST]
    still_waits = not small_cells and book.needs_small_cells(request)
    outcome = "still waits, and sends no sums" if still_waits else "goes on whenever it is running"
    typer.echo(f"approved {approved} (content {content}); the site {outcome}")
    if request.at_stake and not small_cells:
        typer.echo(f"this refuses {request.at_stake} for all sites, and for good once the site has answered a round")
    elif request.small_cells and not small_cells:
        typer.echo(f"this does not cover its small cells; to read them: {book.command('studies', name)}")
    if still_waits:
        typer.echo(f"to send their sums too: {book.command('approve', name)} --small-cells")
    purpose = "to send nothing more" if request.is_plan else "to take that back"
    typer.echo(f"{purpose}: {book.command('refuse', name)}")
    _print_held_back(book)


def refuse(name: StudyName, out: Folder = Path()) -> None:
    """At a site: send nothing more for a study, even if it is running."""
    book = _book_in(out)
    book.decide(book.named(name), approves=False)
    typer.echo(f"refused {name}; nothing more leaves for it, and the coordinator keeps what it already has")


def _check_small_cells(book: StudyBook, request: Request) -> None:
    name = request.name
    if request.has_sent_refusal:
        raise _too_late(request)
    if request.small_cells is None:
        message = f"{name} has no small cells to approve: with differential privacy, a study has none"
        raise WrongUsageError(message, hint="leave --small-cells out, or wait until the site has read its data")
    if not book.has_shown_small_cells(request):
        message = f"you have not seen the small cells of {name}, so nothing was approved"
        raise WrongUsageError(message, hint=f"read them first: {book.command('studies', name)}")


def _too_late(request: Request) -> WrongUsageError:
    return WrongUsageError(
        f"it is too late for --small-cells: the site has sent its refusal of {request.at_stake}",
        hint=f"ask the coordinator for a new run (fedbus run start --from {request.name}), "
        "and approve that with --small-cells",
    )


def _book_in(folder: Path) -> StudyBook:
    open_for_operator(folder)
    return StudyBook(folder)


def _print_studies(book: StudyBook) -> None:
    requests = book.requests()
    # Only a site with a privacy budget has a ledger.
    ledger = Ledger.of_site(book.folder)
    headings = ["study", "asked by", "on", "decision", "state"]
    if ledger:
        headings.append("budget spent")
    table = plain_table(headings)
    # The operator copies the name into a command. Only a very long one must leave room for the other columns.
    table.columns[0].no_wrap = all(len(request.name) <= console.width // 2 for request in requests)
    for request in requests:
        cells = [request.name, request.by, f"{request.time:%Y-%m-%d}", _decision(book, request), request.progress]
        if ledger:
            cells.append(f"{ledger.share_of(request.name):.0%}")
        table.add_row(*cells)
    console.print(table if requests else "no study has reached this site yet")
    if ledger:
        for line in ledger.in_words():
            _print(line)
    still_open = [request for request in requests if not request.is_over]
    waiting = [request for request in still_open if book.verdict(request) == "undecided"]
    waiting += [request for request in still_open if request.progress == INEXACT]
    if waiting:
        typer.echo(f"next: {book.command('studies', waiting[0].name)}")
    if not book.asks:
        typer.echo("this site takes part without asking; to approve each study first, start it without --no-ask")


def _decision(book: StudyBook, request: Request) -> str:
    """Describe the decision of the site's operator. With "unasked", the site takes part without an approval."""
    verdict = book.verdict(request)
    # A stored decision can be about earlier content, so it is shown only if the verdict rests on it.
    decision = book.load(request.name, Decision)
    if decision and verdict in ("approved", "declined"):
        cells = " with small cells" if decision.with_small_cells else ""
        return f"{'approved' if decision.approves else 'refused'}{cells} by {decision.by}"
    if request.progress == INEXACT:
        return "waits for you"
    if verdict == "unasked":
        return "not needed"
    return "none" if request.is_over else "waits for you"


def _print_study(book: StudyBook, request: Request) -> None:
    """Print a request in full, and record that the site's operator has seen this content."""
    state = "; ".join(filter(None, (f"decision: {_decision(book, request)}", request.progress)))
    _print(f"{request.name} of {request.time:%Y-%m-%d %H:%M} UTC (content {request.digest[:SHOWN_DIGEST]}); {state}")
    for line in (*_changes(request), *request.lines, *_own_findings(request)):
        _print(line)
    if request.name == SUMMARY:
        for line in book.content_file(request).read_text("utf-8").split("\n"):
            typer.echo(one_line(_NOISY_COUNTS.sub("[counts with noise]", line)))
    typer.echo(f"every detail: {book.content_file(request)}")
    book.note_shown(request)
    if request.has_sent_refusal:
        refusal = _too_late(request)
        _print(f"{refusal.message}; {refusal.hint}")
    if not request.is_over:
        _print_choices(book, request)


def _changes(request: Request) -> Iterator[str]:
    """Yield why the operator is asked again under this name."""
    if request.replaces:
        yield "note: it replaces other content of this name, or your site's options have changed"
    # An approval covers a limited number of messages from the site. A renewal asks for more. For the summary, that
    # means spending privacy budget on it a second time.
    if request.renewals and request.name == SUMMARY:
        yield "note: the site has paid for a summary before, and studies work without a new one"
    elif request.renewals:
        yield "note: it has had all the answers that you approved, and a new approval allows as many again"


def _own_findings(request: Request) -> Iterator[str]:
    """Yield what the site has found in its rows for this request. The coordinator sees none of it."""
    yield from (f"only you see this: {sentence}" for sentence in request.misfits)
    if not request.small_cells:
        return
    if request.is_plan:
        yield "small cells and nearly equal sets of rows; only you see these counts:"
        yield from (f"- {cell}" for cell in request.small_cells)
    else:
        yield from (f"small cell, only you see the count: {cell}" for cell in request.small_cells)


def _print_choices(book: StudyBook, request: Request) -> None:
    """Print the decisions that are open to the operator, each with its command."""
    approval = book.command("approve", request.name)
    refusal = book.command("refuse", request.name)
    if request.is_plan and request.small_cells and not request.has_sent_refusal:
        _print(_SMALL_CELLS_OF_PLAN)
        typer.echo(f"to answer these analyses too: {approval} --small-cells")
        typer.echo(f"to refuse them for good, and answer the others: {approval}")
        typer.echo(f"to answer none: {refusal}")
        return
    if book.verdict(request) == "approved":
        typer.echo(f"to send nothing more: {refusal}")
    else:
        typer.echo(f"to decide: {approval}, or {refusal}")
    is_exact_fit = request.small_cells is not None and not request.is_plan
    if is_exact_fit and request.small_cells:
        _print(_SMALL_CELLS)
        typer.echo(f"to allow that for this study only: {approval} --small-cells")
    elif is_exact_fit:
        typer.echo(f"to send exact tables of scores too: {approval} --small-cells")


def _print_held_back(book: StudyBook) -> None:
    """Print why the running site currently does not use its data, if it has noted a reason."""
    if book.held_back:
        typer.echo(one_line(f"the site holds back its data: {book.held_back}"))


def _print(line: str) -> None:
    """Indent the rest of a long line, so that no text of the coordinator can pose as a line of its own."""
    typer.echo(textwrap.fill(one_line(line), console.width, subsequent_indent="    ", break_on_hyphens=False))
