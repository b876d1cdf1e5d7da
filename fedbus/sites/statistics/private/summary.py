"""Provide the summary of a site's columns with noise, for a site with a privacy budget (``--epsilon``).

The noise is drawn once and stored as a draft, so that the operator can read it first. Its cost is entered in the
budget's ledger only when it leaves. New rows get no new summary: that would cost budget, and each run measures the
distributions again anyway.
"""

from __future__ import annotations

import hashlib
import json
from dataclasses import replace
from pathlib import Path

from pydantic import BaseModel, ValidationError

from fedbus.agents.core.learning.integer_sums import UNIT
from fedbus.agents.core.privacy.row_budget import SUMMARY_SHARE, WORDS_DELTA, cost_of, deviation_for, with_noise
from fedbus.agents.runtime.errors import WrongUsageError
from fedbus.bus.process.files import write_atomically
from fedbus.bus.process.systems import create_private_folder
from fedbus.data.sites.noisy_summary import Noise, noisy_summary
from fedbus.data.sites.summary import Summary
from fedbus.data.sites.withheld import withheld_in_words
from fedbus.sites.examples.data_files import opened_data
from fedbus.sites.examples.summaries import summary_json
from fedbus.sites.learner import SiteSetup
from fedbus.sites.records.budget import BUDGET, Account, RowBudget
from fedbus.sites.records.study_book import SUMMARY
from fedbus.sites.statistics.private.reading import tables_of
from fedbus.sites.statistics.private.withheld import withheld_under_budget


class _Draft(BaseModel):
    """A summary with its noise. ``layout`` has the columns and the options for which it was drawn."""

    layout: str
    content: bytes
    cost: float
    rows: int

    @property
    def key(self) -> str:
        """The name of the summary's account in the ledger, which exists once it is paid."""
        return hashlib.sha256(self.content).hexdigest()

    @property
    def withheld(self) -> set[str]:
        """The columns of which the summary has only the name."""
        return {column.name for column in Summary.model_validate_json(self.content).columns if column.type == "id"}


def _drafts(budget: RowBudget) -> list[_Draft]:
    return [_read(path) for path in sorted((budget.folder / BUDGET).glob("summary-*.json"))]


def _read(path: Path) -> _Draft:
    try:
        return _Draft.model_validate_json(path.read_bytes())
    except ValidationError:
        hint = "restore it, or delete it; the site then pays for a new summary"
        raise WrongUsageError(f"cannot read {path.absolute()}", hint=hint) from None


def private_summary(setup: SiteSetup, budget: RowBudget) -> bytes:
    """Return the summary that the site would send. Raise SiteProblemError if the noise cannot protect its data."""
    cost = SUMMARY_SHARE * cost_of(budget.epsilon)
    drafts = _drafts(budget)
    setup = replace(setup, budget=budget)
    with opened_data(setup) as (source, note):
        table = tables_of(source)[0]
        notation = source.contents.notation
        # This raises an error for a column of ``--allow`` that does not exist.
        for name in setup.allowed:
            table.column(name, "--allow")
        budget.rows = len(table)
        withheld = withheld_under_budget(source, setup)
        if withheld:
            note(withheld_in_words(withheld))
        # The summary also depends on the values that ``--map`` replaces, and the columns that ``--allow`` releases.
        layout = json.dumps([sorted(table.columns), sorted(setup.mapping), sorted(setup.allowed)])
        # Reuse a draft for the same columns, a paid one first. Another ``--epsilon`` or other ids outdate the rest.
        same_layout = [draft for draft in drafts if draft.layout == layout]
        paid = [draft for draft in same_layout if draft.key in budget.ledger.accounts]
        same_cost = [draft for draft in same_layout if draft.cost == cost]
        current = [draft for draft in same_cost if draft.withheld == {*withheld}]
        if reusable := paid or current:
            return reusable[0].content
        number = len(drafts) + 1
        noise = Noise(
            add=lambda counts: with_noise(counts, cost, budget.random_bytes) / UNIT,
            deviation=deviation_for(cost),
            # ``WORDS_DELTA`` bounds the chance that any summary names a category that only one row has. The drafts get
            # 1/2, 1/6, 1/12 and so on of it, which never add up to more than 1.
            delta=WORDS_DELTA / (number * (number + 1)),
        )
        summary = noisy_summary(table, notation, noise, withheld)
    draft = _Draft(layout=layout, content=summary_json(summary, setup), cost=cost, rows=summary.training_examples)
    create_private_folder(budget.folder / BUDGET)
    write_atomically(budget.folder / BUDGET / f"summary-{draft.key}.json", draft.model_dump_json().encode())
    return draft.content


def pay_for_summary(content: bytes, budget: RowBudget) -> bool:
    """Charge the budget for a result of ``private_summary``, unless it is paid. Return whether it may leave.

    It may not if too little budget is left, or if no draft has this content.
    """
    for draft in _drafts(budget):
        if draft.content == content:
            if draft.key in budget.ledger.accounts:
                return True
            # Both costs are the same, because this site adds all the noise.
            account = Account(name=SUMMARY, cost=draft.cost, unshared=draft.cost, rows=draft.rows)
            return budget.pay(draft.key, account)
    return False
