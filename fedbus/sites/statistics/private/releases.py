"""Release the sums of one differentially private study from a site.

Here, a release is a vector of sums over the site's rows, which one row changes by at most 1. Each release gets Gaussian
noise, and is paid for from the site's privacy budget.

A row is either a training row or a held-out row, so both groups can spend the study's whole cost (parallel
composition). That holds only if no row changes its group. So if the files change during a study, the site releases no
sums over held-out rows, and the study gets no scores.

A study goes through four steps: ``reserve``, any number of ``of_training``, at most one new ``of_held_out``, and
``close``. After the held-out release, the study counts as *scored*, and the site only repeats stored releases.
"""

from __future__ import annotations

import hashlib
from pathlib import Path

import numpy as np

from fedbus.agents.core.learning.integer_sums import Floats, Integers
from fedbus.agents.core.privacy.row_budget import cost_of, epsilon_affordable, with_noise
from fedbus.bus.process.files import write_atomically
from fedbus.sites.learner import SiteProblemError, SiteRun
from fedbus.sites.records.budget import ROUNDING, Account, RowBudget

_SEED_BYTES = 16


def key_of(run: SiteRun) -> str:
    """Return the key of a run's account. The name of its folder differs even between runs of the same name."""
    return f"{run.started.run}/{run.folder.name}"


def too_costly(budget: RowBudget, run: SiteRun) -> SiteProblemError:
    """Return the error for a run that needs more than is left."""
    left = epsilon_affordable(budget.available(key_of(run)))
    return SiteProblemError(
        "no_budget",
        f"the run needs ε = {run.started.config.row_epsilon:g}, and this site has ε = {left:g} left",
        hint="ask the coordinator for a smaller --row-epsilon; a larger --epsilon would weaken your promise",
    )


class Releases:
    """The releases of one study.

    Args:
        sharing: the number of sites that each add a share of the noise of a training release. Secure aggregation
            reveals only the total of their releases, which has the whole noise.

    Attributes:
        cost: the most that the whole study may cost.
        seed: the secret that decides which rows the study holds out.
    """

    def __init__(self, budget: RowBudget, run: SiteRun, epsilon: float, sharing: int) -> None:
        self._budget = budget
        self._run = run
        self._key = key_of(run)
        self._sharing = sharing
        self.cost = cost_of(epsilon)
        seed = int.from_bytes(budget.random_bytes(_SEED_BYTES))
        self._new_account = Account(name=run.started.run, seed=seed)
        # After a restart, the stored account has the study's seed, and the new one is not used.
        self.seed = self._account.seed

    @property
    def _account(self) -> Account:
        """The study's stored account, or an empty one before its first payment. Only ``_paid`` stores a change."""
        return self._budget.ledger.accounts.get(self._key, self._new_account)

    def reserve(self) -> None:
        """Set the study's cost aside until ``close``. Raise SiteProblemError if too little is left."""
        if not self._budget.reserve(self._key, self.cost):
            raise too_costly(self._budget, self._run)

    def close(self) -> None:
        """Free what the study has not spent."""
        self._budget.free(self._key)

    def of_training(self, question: str, share: float, version: str, sums: Floats) -> Integers:
        """Return sums over the training rows with noise, and pay the fraction ``share`` of the study's cost.

        Raises:
            SiteProblemError: the study has spent its cost, or has already released its scores, which ends it.
        """
        cost = self.cost * share
        with self._budget.lock:
            earlier = self._earlier(question)
            if earlier is not None:
                return earlier
            account = self._account.model_copy()
            account.cost += cost
            account.unshared += cost * self._sharing
            # Record each division into training and held-out rows that was used. ``of_held_out`` requires a single one.
            account.versions |= {self._division(version)}
            if account.is_scored or account.cost > self.cost * ROUNDING:
                message = "the coordinator asks for more answers than the study's ε pays for"
                raise SiteProblemError("many_steps", message, hint="ask the coordinator why")
            # Multiplying the cost divides the variance, so this adds only this site's share of the noise.
            release = with_noise(sums, cost * self._sharing, self._budget.random_bytes)
            return self._paid(question, release, account)

    def of_held_out(self, question: str, version: str, sums: Floats) -> Integers | None:
        """Return sums over the held-out rows, to which this site adds the whole noise itself.

        Return None if the study was scored before, or unless all its training releases had this division of the rows.
        """
        with self._budget.lock:
            earlier = self._earlier(question)
            if earlier is not None:
                return earlier
            account = self._account.model_copy()
            if account.is_scored or account.versions != {self._division(version)}:
                return None
            # Training has used other rows, so the larger of the two costs counts, and not their sum.
            account.cost = max(account.cost, self.cost)
            account.unshared = max(account.unshared, self.cost)
            account.is_scored = True
            release = with_noise(sums, self.cost, self._budget.random_bytes)
            return self._paid(question, release, account)

    def has_trained_on(self, version: str) -> bool:
        """Return whether the study has paid for a release from these rows."""
        return self._division(version) in self._account.versions

    def _division(self, version: str) -> str:
        """Return a digest of all that decides which rows are held out."""
        return _digest(f"{self.seed} {version}".encode())

    def _file(self, question: str) -> Path:
        # The name depends on all of the run's settings. Otherwise, a coordinator could repeat the run without secure
        # aggregation, and would get a stored release unmasked, although it has only a share of the noise.
        asked = f"{self._run.started.model_dump_json()} {question}"
        return self._run.folder / f"answer-{_digest(asked.encode())}"

    def _earlier(self, question: str) -> Integers | None:
        """Return the stored release for a question if it is paid for, or else None.

        A repeated question must not get fresh noise, because the coordinator could average the noise away.
        """
        path = self._file(question)
        content = path.read_bytes() if path.exists() else b""
        # The account lists the digests of paid releases. Any other file was never sent, and can be replaced.
        return np.frombuffer(content, "<i8") if _digest(content) in self._account.answers else None

    def _paid(self, question: str, release: Integers, account: Account) -> Integers:
        """Store a release, and then pay for it. In the other order, a crash would make the site pay twice."""
        content = release.astype("<i8").tobytes()
        write_atomically(self._file(question), content)
        account.answers |= {_digest(content)}
        if not self._budget.pay(self._key, account):
            raise too_costly(self._budget, self._run)
        return release


def _digest(content: bytes) -> str:
    return hashlib.sha256(content).hexdigest()
