"""Release the answers of one differentially private study from a site.

Each answer gets noise, is stored in case the same *question* is asked again, and is paid for from the site's privacy
budget (``budget.py``, which explains costs). A *version* is a digest of the site's files.

Training rows and held-out rows are different rows, so both can spend the study's whole cost. That needs the same
division in all answers, so a study whose files have changed gets no scores.
"""

from __future__ import annotations

import hashlib
from pathlib import Path

import numpy as np

from fedbus.agents.core.fits.interface import Floats, Integers
from fedbus.agents.core.privacy.row_budget import cost_of, epsilon_affordable, with_noise
from fedbus.agents.tools.sites.budget import ROUNDING, Account, Budget
from fedbus.agents.tools.sites.learner import SiteProblemError, SiteRun
from fedbus.bus.process.files import write_atomically

_SEED_BYTES = 16


def key_of(run: SiteRun) -> str:
    """Return the key of a run's account. The name of its folder differs even between runs of the same name."""
    return f"{run.started.run}/{run.folder.name}"


def too_costly(budget: Budget, run: SiteRun) -> SiteProblemError:
    """Return the error for a run that needs more than is left."""
    left = epsilon_affordable(budget.available(key_of(run)))
    return SiteProblemError(
        "no_budget",
        f"the run needs ε = {run.started.config.row_epsilon:g}, and this site has ε = {left:g} left",
        hint="ask the coordinator for a smaller --row-epsilon; a larger --epsilon would weaken your promise",
    )


class Releases:
    """The answers of one study.

    Args:
        sharing: the number of sites that add the noise of the training together.

    Attributes:
        cost: the most that the whole study may cost.
        seed: the secret that decides which rows the study holds out.
    """

    def __init__(self, budget: Budget, run: SiteRun, epsilon: float, sharing: int) -> None:
        self._budget = budget
        self._run = run
        self._key = key_of(run)
        self._sharing = sharing
        self.cost = cost_of(epsilon)
        seed = int.from_bytes(budget.random_bytes(_SEED_BYTES))
        self._new_account = Account(name=run.started.run, seed=seed)
        self.seed = self._account.seed

    @property
    def _account(self) -> Account:
        return self._budget.ledger.accounts.get(self._key, self._new_account)

    def reserve(self) -> None:
        """Set the study's cost aside until ``close``. Raise SiteProblemError if too little is left."""
        if not self._budget.reserve(self._key, self.cost):
            raise too_costly(self._budget, self._run)

    def close(self) -> None:
        """Free what the study has not spent."""
        self._budget.release(self._key)

    def of_training(self, question: str, share: float, version: str, sums: Floats) -> Integers:
        """Return bounded sums over the training rows with noise. Raise SiteProblemError beyond the study's cost."""
        cost = self.cost * share
        with self._budget.lock:
            earlier = self._earlier(question)
            if earlier is not None:
                return earlier
            account = self._account.model_copy()
            account.cost += cost
            account.unshared += cost * self._sharing
            account.versions |= {self._division(version)}
            if account.is_scored or account.cost > self.cost * ROUNDING:
                message = "the coordinator asks for more answers than the study's ε pays for"
                raise SiteProblemError("many_steps", message, hint="ask the coordinator why")
            answer = with_noise(sums, cost * self._sharing, self._budget.random_bytes)
            return self._paid(question, answer, account)

    def of_held_out(self, question: str, version: str, sums: Floats) -> Integers | None:
        """Return bounded sums over the held-out rows with all the noise, or None if the study can have no more."""
        with self._budget.lock:
            earlier = self._earlier(question)
            if earlier is not None:
                return earlier
            account = self._account.model_copy()
            if account.is_scored or account.versions != {self._division(version)}:
                return None
            account.cost = max(account.cost, self.cost)
            account.unshared = max(account.unshared, self.cost)
            account.is_scored = True
            answer = with_noise(sums, self.cost, self._budget.random_bytes)
            return self._paid(question, answer, account)

    def _division(self, version: str) -> str:
        """Return a digest of all that decides which rows are held out."""
        return _digest(f"{self.seed} {version}".encode())

    def _file(self, question: str) -> Path:
        # An answer with a share of the noise must not serve a run without masks that claims the same identity.
        asked = f"{self._run.started.model_dump_json()} {question}"
        return self._run.folder / f"answer-{_digest(asked.encode())}"

    def _earlier(self, question: str) -> Integers | None:
        """Return the paid answer that a question has had. With new noise, the coordinator could average the two."""
        path = self._file(question)
        content = path.read_bytes() if path.exists() else b""
        return np.frombuffer(content, "<i8") if _digest(content) in self._account.answers else None

    def _paid(self, question: str, answer: Integers, account: Account) -> Integers:
        """Store an answer, and then pay for it. In the other order, a crash would make the site pay twice."""
        content = answer.astype("<i8").tobytes()
        write_atomically(self._file(question), content)
        account.answers |= {_digest(content)}
        if not self._budget.pay(self._key, account):
            raise too_costly(self._budget, self._run)
        return answer


def _digest(content: bytes) -> str:
    return hashlib.sha256(content).hexdigest()
