"""Summarise the privacy of a protected run: its figures, and sentences on what they do and do not promise.

``browser_client/src/runs/privacy.ts`` selects the same sentences for the dashboard. ``tests/vectors/run_views.json``
has the expected results for both.
"""

from __future__ import annotations

from collections.abc import Iterator

from pydantic import Field

from fedbus.agents.core.privacy.accounting import LARGEST_USEFUL_EPSILON, Terms, terms_of
from fedbus.agents.core.schemas.events import RunStarted
from fedbus.agents.core.schemas.protection import DEFAULT_DELTA
from fedbus.agents.core.views.contents import contents_of
from fedbus.agents.core.views.wording import wording_of
from fedbus.bus.schemas.values import Frozen
from fedbus.runs.views.run import RunView

NOTES = {
    "simulated": "This run only simulates privacy, with no protection: its seed determines masks and noise.",
    "own": "Updates are masked in logs and recordings. The operator can unmask them.",
    "sums": "Unless it works together with {helpers}, the operator gets only sums of at least {users} updates.",
    "assumed": "This assumes that the other users are real, and that the clients do what they say.",
    "asynchronous": "The run is asynchronous, so the operator can give each user another model.",
    "dataset": "The run's dataset is on the server. Secure aggregation protects only examples that stay on a client.",
    "no_noise": "The run has no differential privacy, so it makes no formal promise. A sum can reveal examples.",
    "weak": f"With a planned ε above {LARGEST_USEFUL_EPSILON:g} at δ = {DEFAULT_DELTA:.5f}, the noise is too weak for "
    "a formal promise.",
    "epsilon": "ε limits what the sums reveal about a user, compared with empty updates. Smaller is more private.",
    "visitor_epsilon": "ε limits what the sums reveal about a visitor's examples, compared with any other examples. "
    "It holds for one browser, which counts its own rounds.",
    "own_epsilon": "ε does not hold against the operator.",
    "no_model": "Helpers have answered for round {round}, which has no model. ε so far leaves that round out.",
    "fork": "ε counts only this run. What the earlier run has revealed adds to it.",
}
"""The sentences about a protected run, by name."""
BLANK_METRICS = "A masked update has no predictions, losses, counts or times, because they would reveal data."
"""Explains why a protected run shows fewer figures."""


class Privacy(Frozen):
    """The privacy of a protected run. Without noise, both values of ε are null."""

    epsilon: float | None = Field(description="ε of the rounds with a model, for the user who took part most often")
    planned_epsilon: float | None = Field(description="ε that no user exceeds in the whole run")
    delta: float
    noise: float = Field(description="noise multiplier of each helper")
    clip_norm: float = Field(description="L2 norm to which clients scale updates down, in the newest planned round")
    is_clipped: bool = Field(default=True, exclude=True, description="false for sums, which no client scales down")
    min_users: int = Field(description="fewest users in a sum")
    helpers: dict[str, str | None] = Field(description="the public key of each helper; null until it has joined")
    is_simulated: bool
    notes: tuple[str, ...] = Field(description="sentences on what the run does and does not promise")

    @property
    def line(self) -> str:
        """The figures in one line, such as "ε 4.4 of 8, δ 1e-05, noise 1.2, sums of at least 10 users"."""
        parts = ["no differential privacy"]
        if self.epsilon is not None:
            parts = [f"ε {self.epsilon:g} of {self.planned_epsilon:g}", f"δ {self.delta:g}", f"noise {self.noise:g}"]
        if self.is_clipped:
            parts.append(f"clip norm {self.clip_norm:.3g}")
        return ", ".join([*parts, f"sums of at least {self.min_users} users"])


def privacy_of(view: RunView) -> Privacy | None:
    """Return the privacy of a run so far, or None for a plain run."""
    started = view.started
    if started is None or not view.has.masks:
        return None
    terms = terms_of(started.config)
    rounds = [round_ for _, round_ in sorted(view.rounds.items())]
    # A round gets its ``privacy`` with its model. That ε includes all earlier rounds, so the last one is the total.
    spent = [round_.privacy.epsilon for round_ in rounds if round_.privacy]
    # With adaptive clipping, each ``round.planned`` can have another norm.
    planned_rounds = [round_.rules.planned for round_ in rounds if round_.rules.planned]
    norms = [planned.protection.clip_norm for planned in planned_rounds if planned.protection]
    assert started.config.clip_norm is not None
    return Privacy(
        epsilon=spent[-1] if spent else terms.epsilon_after(0),
        planned_epsilon=terms.epsilon,
        delta=terms.delta,
        noise=terms.noise,
        clip_norm=norms[-1] if norms else started.config.clip_norm,
        # Without training steps, clients send exact sums over their examples, which are not clipped.
        is_clipped=view.has.training_steps,
        min_users=terms.min_users,
        helpers={name: view.helper_keys.get(name) for name in terms.helpers},
        is_simulated=started.simulated is not None,
        notes=tuple(_notes(view, terms)),
    )


def model_privacy_in_words(started: RunStarted) -> str:
    """Return what a protected run promises about its models, or an empty text for a plain run."""
    if not contents_of(started).masks:
        return ""
    if started.simulated is not None:
        return "The run only simulated privacy, which protects nothing."
    terms = terms_of(started.config)
    if terms.epsilon is None:
        return "The run had secure aggregation, but the model has no differential privacy."
    # ε compares a user's data with updates of zeros, or for a website's visitor with any other examples.
    baseline = wording_of(started).epsilon_baseline
    return (
        f"The run had secure aggregation and differential privacy. For each user, its rounds have at most "
        f"ε = {terms.epsilon:g} at δ = {terms.delta:g}, compared with {baseline}. That covers neither the model "
        "that it started from nor the test examples."
    )


def _notes(view: RunView, terms: Terms) -> Iterator[str]:
    """Yield the sentences of ``NOTES`` that apply: first on who can see the updates, and then on what ε means."""
    assert view.started is not None
    is_live = view.started.simulated is None
    # Only helpers that somebody else runs protect against the operator. The notes named "own" are for runs without any.
    outside = terms.outside_helpers
    if not is_live:
        yield NOTES["simulated"]
    elif not outside:
        yield NOTES["own"]
    else:
        yield NOTES["sums"].format(helpers=" and ".join(outside), users=terms.min_users)
        yield NOTES["assumed"]
        if view.started.config.asynchronous is not None:
            yield NOTES["asynchronous"]
    # The server has the users' labels exactly if it also stores their examples.
    if is_live and view.has.labels:
        yield NOTES["dataset"]
    if terms.epsilon is None:
        yield NOTES["no_noise"]
        return
    if terms.is_weak:
        yield NOTES["weak"]
    elif is_live:
        yield NOTES[view.wording.epsilon_note if outside else "own_epsilon"]
    if view.finished:
        # A round spends privacy once a helper has sent its sum (``summed_at``), even if it then gets no model. The ε of
        # a later model includes such a round, so only those after the last model need a note.
        last_model = max(view.cost.totals)
        for round_ in view.rounds.values():
            if round_.summed_at and round_.number > last_model:
                yield NOTES["no_model"].format(round=round_.number)
    if view.started.forked_from is not None:
        yield NOTES["fork"]
