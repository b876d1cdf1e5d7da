"""Which dead letters the status of a run reports."""

from dataclasses import replace
from datetime import timedelta

import pytest

from fedbus.bus.memory.bus import MemoryBus
from fedbus.bus.memory.log import EventLog
from fedbus.bus.memory.objects import MemoryObjects
from fedbus.bus.schemas.subjects import event_subject
from fedbus.bus.stream.dead_letters import DeadLetter
from fedbus.runs.views.run import RunView
from fedbus.status.advice import given_up
from fedbus.status.letters import BlockingLetters
from tests.support.builders import START, config, labelled, run_started

STARTED = run_started(config())
SECOND = timedelta(seconds=1)
OLDER = DeadLetter(1, event_subject(STARTED), START + SECOND, "no key", b"", consumer="labeller")


class BusWithLetters(MemoryBus):
    def __init__(self, letters):
        super().__init__(EventLog(lambda: START), MemoryObjects())
        self.letters = letters

    async def list_dead_letters(self, oldest, newest):
        return self.letters, 0


@pytest.mark.parametrize(
    ("change", "blocks"),
    [
        ({}, True),
        ({"retry_at": START + 2 * SECOND}, False),
        ({"consumer": "notifier"}, False),
        ({"subject": event_subject(STARTED.model_copy(update={"run": "other"}))}, False),
        # The labeller has published labels since.
        ({"time": START - SECOND}, False),
    ],
)
async def test_the_newest_letter_that_still_holds_up_the_run_is_reported(change, blocks):
    newer = replace(OLDER, sequence=2, **change)
    for letters, otherwise in (([newer], []), ([OLDER, newer], [given_up(OLDER)])):
        bus = BusWithLetters(letters)
        await bus.publish_many([STARTED, labelled("user-000")])
        found = await BlockingLetters(bus).obstacles(RunView.of(list(bus.log)))
        assert found == ([given_up(newer)] if blocks else otherwise)
