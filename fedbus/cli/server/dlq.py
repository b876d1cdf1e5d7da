"""``fedbus dlq``: manage the dead letters.

A letter is named by the stream sequence of its event. To *settle* one is to remove it from the list for good.
"""

from __future__ import annotations

from typing import Annotated

import typer

from fedbus.agents.core.rounds.run_sentences import finished_run_sentence, unknown_run_sentence
from fedbus.agents.core.schemas.events import RoundPlanned, RoundStarted, RunStarted
from fedbus.bus.client import Bus
from fedbus.bus.errors import FedbusError
from fedbus.bus.schemas.subjects import events_of_type, filter_of
from fedbus.bus.stream.dead_letters import DeadLetter
from fedbus.bus.workers.retry_requests import DeadLetterMalformedError, DeadLetterUnclaimedError, Retry
from fedbus.cli.shared.async_commands import asynchronous
from fedbus.cli.shared.bus_commands import connected
from fedbus.cli.shared.console import console
from fedbus.result_tables.terminal import plain_table
from fedbus.runs.lookup import end_of

SHOWN_BYTES = 4_000
"""Bytes of an event that ``dlq show`` prints at most, so that a large event does not fill the terminal."""
FIRST_SHOWN, NEWEST_SHOWN = 20, 80
"""Numbers of the oldest and newest dead letters that ``dlq list`` shows without ``--all``."""
_SEQUENCE = typer.Argument(min=1, help="Stream sequence of the event, as fedbus dlq list shows it.")
app = typer.Typer(no_args_is_help=True, help="Inspect and retry dead letters: events that an agent could not process.")


class DeadLetterUnknownError(FedbusError):
    """No dead letter has this sequence. `fedbus dlq list` shows all."""

    code = "letter_unknown"


@app.command("list")
@asynchronous
async def dlq_list(
    all_: Annotated[
        bool,
        typer.Option(
            "--all", help=f"Show all dead letters, not only the oldest {FIRST_SHOWN} and newest {NEWEST_SHOWN}."
        ),
    ] = False,
) -> None:
    """List dead letters with the reasons why processing failed."""
    async with connected("dlq") as bus:
        if all_:
            letters = await bus.dead_letters()
            count = len(letters)
        else:
            letters, count = await bus.list_dead_letters(FIRST_SHOWN, NEWEST_SHOWN)
    table = plain_table(("sequence", "when", "agent", "event and reason"))
    for letter in letters:
        retried = f" (retried at {letter.retry_at.astimezone():%H:%M:%S})" if letter.retry_at else ""
        dropped = f" ({letter.unkept} similar ones before it were not kept)" if letter.unkept else ""
        about = f"{letter.subject}: {letter.reason}{retried}{dropped}"
        table.add_row(str(letter.sequence), f"{letter.time.astimezone():%m-%d %H:%M:%S}", letter.consumer, about)
    console.print(table if letters else "no dead letters")
    if count > len(letters):
        console.print(f"{count - len(letters)} more between the oldest and the newest (--all shows them)")


@app.command("show")
@asynchronous
async def dlq_show(sequence: Annotated[int, _SEQUENCE]) -> None:
    """Show a dead letter with its data."""
    async with connected("dlq") as bus:
        letters = await bus.dead_letters()
    for letter in _with_sequence(letters, sequence):
        console.print(f"{letter.subject}: {letter.reason}", soft_wrap=True)
        console.print(letter.body[:SHOWN_BYTES].decode(errors="replace"), soft_wrap=True)


@app.command("retry")
@asynchronous
async def dlq_retry(
    sequence: Annotated[int | None, _SEQUENCE] = None,
    all_: Annotated[bool, typer.Option("--all", help="Retry all dead letters that are valid events.")] = False,
) -> None:
    """Send a dead letter to its agent again. It leaves the list once the agent has processed it.

    A round request that the dispatcher rejected is removed instead if its run has ended or does not exist, or if the
    round has started since.
    """
    if (sequence is None) != all_:
        raise typer.BadParameter("give a sequence or --all")
    async with connected("dlq", writes=True) as bus:
        letters = await bus.dead_letters()
        if sequence is not None:
            for letter in _with_sequence(letters, sequence):
                if not await _remove_if_obsolete(bus, letter):
                    _print_retry(letter, await bus.retry(letter))
            return
        removed = failed = 0
        for letter in letters:
            if await _remove_if_obsolete(bus, letter):
                removed += 1
                continue
            try:
                _print_retry(letter, await bus.retry(letter))
            except (DeadLetterMalformedError, DeadLetterUnclaimedError) as error:
                console.print(f"{error.with_hint} [{error.code}]", soft_wrap=True)
                failed += 1
        obsolete = f" {removed} removed," if removed else ""
        console.print(f"{len(letters) - removed - failed} dead letters retried,{obsolete} {failed} cannot be retried")


@app.command("remove")
@asynchronous
async def dlq_remove(
    sequence: Annotated[int | None, _SEQUENCE] = None,
    reason: Annotated[str, typer.Option("--reason", help="Reason why the event need not be processed.")] = "",
    malformed: Annotated[
        bool,
        typer.Option("--malformed", help="Remove all messages that an agent could not read."),
    ] = False,
) -> None:
    """Remove a dead letter from the list without processing its event, such as an invalid message."""
    if (sequence is None) != malformed:
        raise typer.BadParameter("give a sequence or --malformed")
    reason = reason or "removed by an operator"
    async with connected("dlq", writes=True) as bus:
        letters = await bus.dead_letters()
        if sequence is not None:
            for letter in _with_sequence(letters, sequence):
                await bus.settle(letter, reason)
                console.print(f"{sequence} removed: {letter.subject}", soft_wrap=True)
            return
        # A letter names no consumer if its message is not a valid event.
        unreadable = [letter for letter in letters if not letter.consumer]
        for letter in unreadable:
            await bus.settle(letter, reason)
        console.print(f"{len(unreadable)} removed, {len(letters) - len(unreadable)} other dead letters stay")


async def _remove_if_obsolete(bus: Bus, letter: DeadLetter) -> bool:
    """Remove a dead letter if a retry would be pointless, and print why. Return whether it was removed."""
    if (reason := await _why_obsolete(bus, letter)) is None:
        return False
    await bus.settle(letter, reason)
    console.print(f"{letter.sequence} is obsolete and was removed: {reason}", soft_wrap=True)
    return True


def _print_retry(letter: DeadLetter, retry: Retry) -> None:
    """Print which agents get the event again now, and which still have it from an earlier retry."""
    if retry.asked:
        console.print(f"{letter.sequence} sent to {', '.join(retry.asked)} again")
    if retry.asked_before:
        console.print(
            f"{letter.sequence} was already sent to {', '.join(retry.asked_before)} again and is not processed yet"
        )


def _with_sequence(letters: list[DeadLetter], sequence: int) -> list[DeadLetter]:
    """Return the dead letters of an event, one for each agent that could not process it.

    Raises:
        DeadLetterUnknownError: the event has no dead letter.
    """
    matching = [letter for letter in letters if letter.sequence == sequence]
    if matching:
        return matching
    raise DeadLetterUnknownError(f"there is no dead letter {sequence}", hint="fedbus dlq list shows all")


async def _why_obsolete(bus: Bus, letter: DeadLetter) -> str | None:
    """Return why a retry of this round request is pointless, or ``None`` if it may help.

    A retry is pointless if the run has ended or does not exist, or if the dispatcher has planned the round since. The
    result is also ``None`` for a dead letter of any other event.
    """
    stored = await bus.find(letter.subject) if letter.consumer == "dispatcher" else None
    request = stored.event.data if stored else None
    if not isinstance(request, RoundStarted):
        return None
    if (ended := await end_of(bus, request.run)) is not None:
        return finished_run_sentence(request.run, ended)
    if await bus.find(filter_of(RoundPlanned, run=request.run, round=str(request.round))) is not None:
        return f"round {request.round} of run {request.run} has started since"
    # If the broker has lost events, the run may exist although its ``run.started`` is missing.
    if await bus.find(events_of_type(RunStarted.TYPE, request.run)) is None and not bus.unreadable:
        return unknown_run_sentence(request.run)
    return None
