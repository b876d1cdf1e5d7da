"""Keep a site's privacy budget (``--epsilon``) in its folder. Each release is paid for on the disk before it leaves.

The ledger counts in costs, and converts them to ε only for people (``row_budget``). With secure aggregation, several
sites can *share* the noise, so that each adds only a part. They then rely on each other, and on the helper that unmasks
their sum.

A budget for each row's content, in place of the folder's, would begin again whenever a cell is corrected.
"""

from __future__ import annotations

import contextlib
import math
import os
import threading
from pathlib import Path

from pydantic import BaseModel, Field, ValidationError

from fedbus.agents.core.privacy.masks import RandomBytes
from fedbus.agents.core.privacy.row_budget import best_guess, cost_of, epsilon_affordable, epsilon_spent
from fedbus.agents.core.schemas.fits import MAX_ROW_EPSILON, MIN_ROW_EPSILON
from fedbus.agents.core.schemas.real_users import SiteBudget
from fedbus.agents.runtime.errors import WrongUsageError
from fedbus.bus.process.files import write_atomically
from fedbus.bus.process.systems import create_private_folder, when_free
from fedbus.sites.records.audit import last_note
from fedbus.sites.records.study_book import STUDIES

BUDGET = ".budget"
"""The subfolder of a site's folder with the ledger, and with the noisy summaries that are paid for."""
ROUNDING = 1 + 1e-9
"""Tolerance for comparing costs, because the parts of a cost can add up to slightly more in floating point. The noise
has a safety margin that covers this."""
_SMALLEST_REST = 0.01
"""A remainder below this fraction of the budget counts as nothing, because it only comes from rounding ε."""


class Account(BaseModel):
    """What a study or a summary has cost.

    Attributes:
        unshared: the higher cost in case the sites that should add the rest of its noise have added none.
        seed: decides which rows the study holds out.
        versions: the digests of the files on which it has answered.
        answers: the digests of the releases that are paid for.
        is_scored: whether its held-out rows have been used. It then gets no further release.
        rows: the noisy number of rows in a summary.
    """

    name: str
    cost: float = Field(default=0.0, ge=0, allow_inf_nan=False)
    unshared: float = Field(default=0.0, ge=0, allow_inf_nan=False)
    seed: int = 0
    versions: frozenset[str] = frozenset()
    answers: frozenset[str] = frozenset()
    is_scored: bool = False
    rows: int | None = None


class Ledger(BaseModel):
    """The whole budget, and the accounts by a key that differs between studies of the same name."""

    epsilon: float = Field(ge=MIN_ROW_EPSILON, le=MAX_ROW_EPSILON)
    accounts: dict[str, Account]

    @staticmethod
    def of_site(folder: Path) -> Ledger | None:
        """Return the ledger in a site's folder, or None if the site has never had a budget.

        Raises:
            WrongUsageError: the ledger is lost, damaged, or older than its copy.
        """
        # The copy is read first, because a running site may pay between the two readings.
        copy = _read_ledger(copy_file(folder))
        path = ledger_file(folder)
        ledger = _read_ledger(path)
        if ledger is not None and (copy is None or ledger._has_payments_of(copy)):
            return ledger
        if ledger is None and not _had_budget(folder):
            return None
        if ledger is not None:
            problem = f"the privacy budget in {path.absolute()} lacks answers that the site has paid for"
        else:
            problem = f"cannot read the privacy budget in {path.absolute()}"
        newest = f"it from {copy_file(folder).absolute()}" if copy else "its newest version"
        hint = f"restore {newest}; without it, the site cannot know how much it has revealed, and sends nothing"
        raise WrongUsageError(problem, hint=hint)

    def _has_payments_of(self, other: Ledger) -> bool:
        for key, paid in other.accounts.items():
            account = self.accounts.get(key)
            if account is None or account.cost < paid.cost or not account.answers >= paid.answers:
                return False
        return True

    @property
    def cost(self) -> float:
        """The cost of all releases so far."""
        return math.fsum(account.cost for account in self.accounts.values())

    def epsilon_for(self, rest: float) -> float:
        """Return the largest ε that a study can have if this cost is left."""
        if rest < _SMALLEST_REST * cost_of(self.epsilon):
            return 0.0
        return min(self.epsilon, epsilon_affordable(rest))

    def share_of(self, name: str) -> float:
        """Return the share of the whole budget that the studies of this name have spent."""
        costs = [account.cost for account in self.accounts.values() if account.name == name]
        return math.fsum(costs) / cost_of(self.epsilon)

    def in_words(self) -> list[str]:
        """Return what is spent, what is left, and what the budget promises."""
        whole = cost_of(self.epsilon)
        left = self.epsilon_for(whole - self.cost)
        outlook = (
            f"a further study can have ε = {left:g}" if left >= MIN_ROW_EPSILON else "no further study is possible"
        )
        lines = [
            f"privacy budget: ε = {self.epsilon:g} for each row (δ = 1e-5); {self.cost / whole:.0%} of it is spent, "
            f"which is ε = {epsilon_spent(self.cost):.2f}; {outlook} (the shares add up, and the ε do not)",
            "with the whole budget, somebody who knows all other rows can guess a yes or no of one row in up to about "
            f"{best_guess(max(whole, self.cost)):.0%} of all cases, and without this site's answers in 50%",
        ]
        unshared = math.fsum(account.unshared for account in self.accounts.values())
        if unshared > self.cost * ROUNDING:
            lines.append(f"if the other sites or the helper have cheated, ε = {epsilon_spent(unshared):.2f} is spent")
        return lines


def formats_file(folder: Path) -> Path:
    """Return the file of ``fixed_formats.py`` in a site's folder."""
    return folder / BUDGET / "formats.json"


def other_rows_mark(folder: Path) -> Path:
    """Return the mark of a site that has answered on other rows of its file, before it fixed a format.

    A study that began then would now hold out other rows. The mark outlasts the formats, which operators may delete.
    """
    return folder / BUDGET / "other-rows"


def ledger_file(folder: Path) -> Path:
    """Return the file of the ledger in a site's folder."""
    return folder / BUDGET / "ledger.json"


def copy_file(folder: Path) -> Path:
    """Return the file that shows whether the ledger was lost or set back. It is outside of the ledger's folder."""
    return folder / STUDIES / "ledger-copy.json"


def _read_ledger(path: Path) -> Ledger | None:
    """Return the ledger in a file, or None if that is missing or damaged."""
    with contextlib.suppress(ValidationError, OSError):
        return Ledger.model_validate_json(when_free(path.read_bytes))
    return None


def _had_budget(folder: Path) -> bool:
    """Return whether a site has ever started with a budget here. A draft of the summary can come from ``--show``."""
    return ledger_file(folder).exists() or copy_file(folder).exists() or last_note(folder, "budget") is not None


class RowBudget:
    """The budget of a running site. Several threads may use it, but only the process that has locked the folder.

    A study calls ``reserve`` before it begins, ``pay`` before each release leaves, and the method ``release`` at its
    end. Their ``key`` identifies its account. Reservations exist only in memory.

    Each account claims the larger of its paid cost and its reservation. ``reserve`` and ``pay`` succeed only if all
    claims together then stay within the budget. Both take an account's whole cost, and not an increase.

    Attributes:
        share_noise: the most sites that may add a study's noise together.
        random_bytes: the source of all noise. Only simulations replace it.
        rows: the exact number of rows when the site last read its data. It never leaves.
    """

    def __init__(
        self, folder: Path, epsilon: float, share_noise: int = 1, random_bytes: RandomBytes = os.urandom
    ) -> None:
        self.folder = folder
        self.epsilon = epsilon
        self.share_noise = share_noise
        self.random_bytes = random_bytes
        self.rows = 0
        self.lock = threading.RLock()
        self._reserved: dict[str, float] = {}
        self.ledger = self._read()

    def _read(self) -> Ledger:
        """Return the stored accounts under the present ε, which replaces the stored one."""
        stored = Ledger.of_site(self.folder)
        return Ledger(epsilon=self.epsilon, accounts=stored.accounts if stored else {})

    def keep(self) -> None:
        """Store the size of the budget, so that a restart cannot forget it. Call it once the folder is locked."""
        self._write(self._read())

    def _write(self, ledger: Ledger) -> None:
        # The copy comes second, so that a crash never leaves it ahead of the ledger.
        for path in (ledger_file(self.folder), copy_file(self.folder)):
            create_private_folder(path.parent)
            write_atomically(path, ledger.model_dump_json(indent=1).encode())
        self.ledger = ledger

    def available(self, key: str = "") -> float:
        """Return the budget minus what all other accounts have spent or reserved. Without a key, all are subtracted."""
        with self.lock:
            claims = {other: account.cost for other, account in self.ledger.accounts.items()}
            for other, cost in self._reserved.items():
                claims[other] = max(cost, claims.get(other, 0.0))
        claims.pop(key, None)
        return cost_of(self.epsilon) * ROUNDING - math.fsum(claims.values())

    def reserve(self, key: str, cost: float) -> bool:
        """Set a study's whole cost aside, so that two studies do not both run out halfway. Return whether it fits."""
        with self.lock:
            if cost > self.available(key):
                return False
            self._reserved[key] = cost
            return True

    def free(self, key: str) -> None:
        """Free the part of a reservation that was not spent."""
        with self.lock:
            self._reserved.pop(key, None)

    def pay(self, key: str, account: Account) -> bool:
        """Store an account with its new cost, and return True. Return False if the budget does not allow that."""
        with self.lock:
            if account.cost > self.available(key):
                return False
            self._write(Ledger(epsilon=self.epsilon, accounts={**self.ledger.accounts, key: account}))
            return True

    def status(self) -> SiteBudget:
        """Return what the coordinator may know."""
        # Only summaries have a noisy number of rows. Accounts are in order of creation, so the last is newest.
        counts = [account.rows for account in self.ledger.accounts.values() if account.rows is not None]
        return SiteBudget(
            epsilon=self.epsilon,
            left=self.ledger.epsilon_for(self.available()),
            rows=counts[-1] if counts else None,
            share_noise=self.share_noise,
        )
