"""Decide whether a run protects updates well enough for a client to train for it.

The client believes only the helpers' signed statements and its own ``ClientPolicy``, because the server may lie. The
browser client has the same rules.
"""

from __future__ import annotations

import math
from collections.abc import Mapping
from dataclasses import dataclass, field

from fedbus.agents.core.privacy.accounting import epsilon_of, is_within
from fedbus.agents.core.privacy.seals import StatementError
from fedbus.agents.core.privacy.signed_statements import verified
from fedbus.agents.core.schemas.events import TaskAssigned
from fedbus.agents.core.schemas.protection import DEFAULT_DELTA, Statement
from fedbus.agents.core.schemas.task_spec import TaskSpec
from fedbus.bus.errors import FedbusError


class ProtectionRefusedError(FedbusError):
    """A run protects updates less than the client demands, so the client does not train for it.

    Ask the operator for a run with the protection that the message names, or lower the client's demands.
    """

    code = "protection_refused"


@dataclass(frozen=True)
class ClientPolicy:
    """What a client demands of a run. Each demand also rules out plain runs.

    Attributes:
        requires_protection: whether updates have to be masked.
        pins: the public keys of trusted helpers, by name. Each of them has to be a helper of the run. Further helpers
            do no harm, because one honest helper is enough.
        min_noise: the smallest noise multiplier.
        min_users: the smallest number of users in a sum.
        max_epsilon: the largest ε of a run, where the neighbouring dataset has zeros in place of the user's updates.
            It is computed for the default δ, because a run could make its ε look small by choosing a large δ.
    """

    requires_protection: bool = False
    pins: Mapping[str, str] = field(default_factory=dict)
    min_noise: float = 0.0
    min_users: int = 0
    max_epsilon: float | None = None

    @property
    def accepts_plain_runs(self) -> bool:
        """Whether the client demands nothing."""
        return self == ClientPolicy()


def check_task(task: TaskAssigned, spec: TaskSpec, policy: ClientPolicy) -> tuple[Statement, ...]:
    """Check that a client may train a task. Return the statements of its helpers, which a plain run does not have.

    Raises:
        StatementError: a statement is forged, or does not belong to this run.
        ProtectionRefusedError: the run does not meet the policy.
    """
    if (protection := spec.protection) is None:
        if not policy.accepts_plain_runs:
            raise ProtectionRefusedError(f"the run {task.run} has no secure aggregation, and this client requires it")
        return ()
    statements = statements_in(spec)
    keys = {statement.helper: signed.key for statement, signed in zip(statements, protection.helpers, strict=True)}
    if (spec.run, spec.round) != (task.run, task.round) or len(keys) < len(statements):
        raise StatementError("the task's settings are those of another round, or name a helper twice")
    if spec.keeps_user_state:
        # That state, such as a personal model, is uploaded beside the masked update.
        raise ProtectionRefusedError(f"the run {task.run} asks for the user's state, which no mask would hide")
    may_differ = {"helper": True, "seal_key": True}
    for statement in statements:
        if (statement.run, statement.config) != (task.run, protection.config):
            raise StatementError(f"the statement of the helper {statement.helper} is for another run")
        if statement.model_dump(exclude=may_differ) != statements[0].model_dump(exclude=may_differ):
            raise StatementError(f"the helpers {statements[0].helper} and {statement.helper} promise different things")
    _check_policy(task.run, keys, statements[0], policy)
    return statements


def statements_in(spec: TaskSpec) -> tuple[Statement, ...]:
    """Return what the helpers of a task promise. Raise StatementError if a signature is wrong."""
    return tuple(map(verified, spec.protection.helpers)) if spec.protection else ()


def _check_policy(run: str, keys: Mapping[str, str], promised: Statement, policy: ClientPolicy) -> None:
    """Raise ProtectionRefusedError unless the helpers' public ``keys`` and their common promise meet the policy."""
    for name, key in policy.pins.items():
        if name not in keys:
            raise ProtectionRefusedError(f"the run {run} does not have the helper {name}, which this client requires")
        if keys[name] != key:
            raise ProtectionRefusedError(f"the helper {name} of the run {run} does not have the pinned key")
    if promised.noise < policy.min_noise:
        raise ProtectionRefusedError(
            f"the run {run} has the noise {promised.noise:g}, and this client requires {policy.min_noise:g}"
        )
    if promised.min_users < policy.min_users:
        raise ProtectionRefusedError(
            f"the run {run} reveals sums of {promised.min_users} users, and this client requires {policy.min_users}"
        )
    most = policy.max_epsilon
    if most is not None and not is_within(most, DEFAULT_DELTA, promised.noise, promised.max_participations):
        epsilon = epsilon_of(promised.noise, promised.max_participations, DEFAULT_DELTA) if promised.noise else math.inf
        raise ProtectionRefusedError(
            f"the run {run} has too little noise for ε = {most:g} at δ = {DEFAULT_DELTA:g}, which this client "
            f"requires: its ε is {epsilon:g}, compared with updates of zeros"
        )
