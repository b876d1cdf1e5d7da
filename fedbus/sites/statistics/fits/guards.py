"""Check the rounds that a coordinator asks for, in fits and plans alike."""

from __future__ import annotations

import hashlib

from pydantic import BaseModel

from fedbus.agents.core.privacy.client_rules import statements_in
from fedbus.agents.core.schemas.protection import FEWEST_MASKED_SITES
from fedbus.agents.core.schemas.task_spec import TaskSpec
from fedbus.bus.process.files import write_atomically
from fedbus.sites.learner import SiteProblemError, SiteRun
from fedbus.statistics.fits.likelihoods.row_support import EXTREME_PREDICTOR, Support


class _ReleasedSteps(BaseModel):
    """The digests of the steps that the site has answered in each attempt, and whether it has refused one."""

    steps: dict[int, set[str]] = {}
    has_refused: bool = False


class StepRecord:
    """Limits the steps of each attempt to ``most``. It survives a restart."""

    def __init__(self, run: SiteRun, most: int) -> None:
        self._most = most
        self._path = run.folder / "steps.json"
        self._released = _ReleasedSteps()
        if self._path.exists():
            self._released = _ReleasedSteps.model_validate_json(self._path.read_bytes())

    @property
    def has_refused(self) -> bool:
        """Whether the site has refused a step of this run."""
        return self._released.has_refused

    def count(self, step: bytes, attempt: int = 1) -> None:
        """Record a step, and raise SiteProblemError for one too many. A repeated step counts once."""
        steps = self._released.steps.setdefault(attempt, set())
        steps.add(hashlib.sha256(step).hexdigest())
        if len(steps) > self._most:
            message = f"the coordinator asks for more than {self._most} steps, which fedbus itself never does"
            raise SiteProblemError("many_steps", message, hint="ask the coordinator why")
        self._save()

    def note_refusal(self) -> None:
        """Record that the site has refused a step."""
        self._released.has_refused = True
        self._save()

    def _save(self) -> None:
        write_atomically(self._path, self._released.model_dump_json().encode())


def step_objection(support: Support, min_count: int, *, guards_weights: bool) -> str:
    """Return why a step would single out a few persons, or an empty text."""
    if min_count <= 1:
        return ""
    if guards_weights and support.effective_rows < min_count:
        return f"its weights rest on {support.effective_rows:.1f} {support.noun}, and --min-count is {min_count}"
    # A row with an extreme predictor has almost no weight. To isolate a few rows, a hostile model must make many
    # others extreme. An honest model does that only to a few outliers.
    if support.extreme_rows >= min_count:
        return f"{support.extreme_rows:,} {support.noun} have a linear predictor beyond ±{EXTREME_PREDICTOR:g}"
    return ""


def check_total(run: SiteRun, spec: TaskSpec, attempt: int = 1) -> None:
    """Raise SiteProblemError unless the sums can only go into a total of all the run's sites, in one attempt."""
    helpers = statements_in(spec)
    fewest_sites = min((helper.min_users for helper in helpers), default=0)
    mixes_rounds = any(helper.max_staleness for helper in helpers)
    if fewest_sites < max(FEWEST_MASKED_SITES, run.started.config.users) or mixes_rounds or attempt > 1:
        message = "the helpers do not promise that each total has all sites, and at least three"
        raise SiteProblemError("unprotected", message, hint="ask the coordinator why")
