"""A site sends each summary once, after its approval and payment, and tells the gateway why it withholds one."""

import hashlib
from dataclasses import replace
from pathlib import Path
from types import SimpleNamespace
from unittest.mock import Mock

import pytest

from fedbus.agents.core.privacy.client_rules import ClientPolicy
from fedbus.agents.core.schemas.real_users import SiteRuns, SiteStatus
from fedbus.agents.runtime.gateway_connection import RequestRefusedError
from fedbus.sites.approvals.study_request import SiteTerms
from fedbus.sites.examples.data_watch import DataVersion
from fedbus.sites.learner import SiteSetup
from fedbus.sites.process.summary_offer import SummaryOffer
from fedbus.sites.records.budget import RowBudget
from fedbus.sites.records.study_book import SUMMARY, StudyBook
from fedbus.sites.statistics.private.summary import private_summary
from tests.unit.sites.examples.test_site_data import own_folder, patients, site

__all__ = ["own_folder"]
BOOK = StudyBook(Path())
FIRST, SECOND = b'{"rows": 200}', b'{"rows": 230}'
PLAIN = SiteSetup(Path("bern.csv"))


class Running:
    """One start of a site, whose gateway has the summary ``stored``."""

    def __init__(self, summary: bytes | None, stored: bytes | None = None, setup: SiteSetup = PLAIN) -> None:
        self.refusal: int | None = None
        self._steps: list[object] = []
        self.data = SimpleNamespace(usable=DataVersion(summary, rows=None))
        terms = SiteTerms("https://fl.example", setup, ClientPolicy())
        context = SimpleNamespace(book=BOOK, setup=setup, terms=terms, data=self.data, gateway=self)
        self.offer = SummaryOffer(context, listed(stored))

    async def send_summary(self, summary: bytes, check) -> None:
        check()
        self._steps.append(summary)
        if self.refusal:
            raise RequestRefusedError(self.refusal, "refused")

    async def send_status(self, status: SiteStatus) -> None:
        self._steps.append(status.withheld)

    async def sends(self) -> list[object]:
        """Return the summaries, and the reasons to withhold them, that leave in two updates."""
        self._steps.clear()
        for _ in range(2):
            await self.offer.update()
        return self._steps


def listed(summary: bytes | None) -> SiteRuns:
    return SiteRuns(site="bern", runs=(), summary=summary and hashlib.sha256(summary).hexdigest(), status=SiteStatus())


def decide(*, approves: bool) -> None:
    BOOK.decide(BOOK.named(SUMMARY), approves=approves)


async def test_each_version_waits_for_its_own_approval_and_leaves_once() -> None:
    bern = Running(FIRST)
    assert await bern.sends() == ["undecided"]
    decide(approves=True)
    assert await bern.sends() == [FIRST, None]
    bern.data.usable = None
    assert await bern.sends() == ["held_back"]
    bern.data.usable = DataVersion(SECOND, rows=None)
    assert await bern.sends() == ["undecided"]
    decide(approves=False)
    assert await bern.sends() == ["declined"]
    # After a refusal, the coordinator must not learn that the data change.
    for version in (None, DataVersion(FIRST, rows=None)):
        bern.data.usable = version
        assert await bern.sends() == []


async def test_the_rows_are_remembered_before_their_summary_leaves_and_only_then() -> None:
    bern = Running(FIRST)
    rows = Mock()
    bern.data.usable = DataVersion(FIRST, rows)
    await bern.sends()
    rows.remember.assert_not_called()
    decide(approves=True)
    rows.remember.side_effect = OSError
    bern.refusal = 401
    with pytest.raises(OSError):  # noqa: PT011
        await bern.sends()


async def test_a_gateway_cannot_confirm_a_guessed_summary() -> None:
    assert await Running(FIRST, stored=FIRST).sends() == ["undecided"]
    BOOK.set_asking(False)
    assert await Running(FIRST).sends() == [FIRST]
    BOOK.set_asking(True)
    assert await Running(FIRST, stored=FIRST).sends() == []
    assert await Running(FIRST, stored=None).sends() == ["undecided"]
    decide(approves=False)
    assert await Running(FIRST, stored=FIRST).sends() == ["declined"]


async def test_a_refused_summary_is_offered_again_only_to_a_gateway_that_has_none() -> None:
    BOOK.set_asking(False)
    bern = Running(SECOND, stored=FIRST)
    bern.refusal = 429
    assert await bern.sends() == [SECOND]
    assert BOOK.named(SUMMARY).progress != "sent"
    bern.offer.compare_with(listed(FIRST))
    assert await bern.sends() == []
    bern.offer.compare_with(listed(None))
    bern.refusal = 401
    with pytest.raises(RequestRefusedError):
        await bern.sends()


async def test_a_site_with_own_code_has_no_summary_to_withhold() -> None:
    await Running(FIRST).sends()
    assert await Running(None).sends() == []


async def test_a_summary_with_noise_is_paid_once_and_another_one_needs_an_approval() -> None:
    BOOK.set_asking(False)
    budget = RowBudget(Path(), 3)
    setup = site("bern", patients(), budget=budget)
    first = private_summary(setup, budget)
    assert FIRST not in await Running(FIRST, setup=setup).sends()
    assert budget.ledger.cost == 0
    assert first in await Running(first, setup=setup).sends()
    cost = budget.ledger.cost
    assert first in await Running(first, setup=setup).sends()

    fewer_columns = replace(setup, without=("chol",))
    second = private_summary(fewer_columns, budget)
    bern = Running(second, setup=fewer_columns)
    assert await bern.sends() == ["undecided"]
    assert budget.ledger.cost == cost > 0
    decide(approves=True)
    assert second in await bern.sends()
    assert budget.ledger.cost == pytest.approx(2 * cost)
