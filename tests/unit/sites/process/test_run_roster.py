"""A site returns to a run that it has left only if the server has gone back to an earlier state."""

import asyncio
from types import SimpleNamespace
from unittest.mock import AsyncMock, Mock

from fedbus.sites.following.run_feed import RunRewoundError
from fedbus.sites.process.run_roster import RunRoster


async def test_a_left_run_is_checked_whenever_it_is_listed_and_starts_over_after_a_restore(monkeypatch):
    check_history = AsyncMock(side_effect=[None, None, RunRewoundError("restored")])

    def ended_run(site, name):
        feed = SimpleNamespace(finished=None, check_history=check_history)
        return SimpleNamespace(follow=AsyncMock(), feed=feed, problem=None)

    monkeypatch.setattr("fedbus.sites.process.run_roster.FollowedRun", ended_run)
    tasks = []
    group = SimpleNamespace(create_task=lambda work: tasks.append(asyncio.create_task(work)))
    roster = RunRoster(Mock(only_run=None), group)

    async def after_lists(*lists):
        for open_runs in lists:
            roster.review(open_runs)
        while tasks:
            await tasks.pop()
        return check_history.await_count, roster.followed("trial") is first

    first = roster.followed("trial")
    assert await after_lists() == (0, True)
    assert await after_lists(["other"]) == (0, True)
    # The second list arrives during the check.
    assert await after_lists(["trial"], ["trial"]) == (1, True)
    assert await after_lists(["trial"]) == (2, True)
    assert await after_lists(["trial"]) == (3, False)
    roster.followed("trial").follow.assert_awaited_once()
