"""Simulate the helpers of a run with secure aggregation, with the rules of real ones.

Keys, masks and noise follow from the run's seed, so that a simulation can be repeated. Everybody who knows the seed can
therefore remove them: a simulation shows the effect of protection, and protects nothing. Simulated updates need no
seals, because the helpers derive the same seeds.
"""

from __future__ import annotations

import hashlib
from collections.abc import Iterator
from functools import partial

from cryptography.hazmat.primitives.asymmetric.ed25519 import Ed25519PrivateKey
from cryptography.hazmat.primitives.asymmetric.x25519 import X25519PrivateKey

from fedbus.agents.core.privacy.masks import RandomBytes, key_stream
from fedbus.agents.core.privacy.seals import SealContext, public_key_of
from fedbus.agents.core.privacy.signed_statements import sign
from fedbus.agents.core.rounds.helper_rules import HelperRun, NewSum, ReadSpec, statement_for
from fedbus.agents.core.rounds.run_protection import protection_of
from fedbus.agents.core.rounds.user_selection import round_since_origin
from fedbus.agents.core.schemas.events import HelperJoined, RunStarted, SealsChecked, UpdateSubmitted
from fedbus.bus.interface import DEFAULT_TYPE
from fedbus.bus.memory.objects import MemoryObjects
from fedbus.bus.schemas.envelope import Stored
from fedbus.bus.schemas.payload import Payload


def mask_seed(seed: int, position: int, number: int, user: str) -> bytes:
    """Return the seed of a simulated user's mask for the helper at this position, in the task of round ``number``."""
    return _derived(seed, "mask", position, number, user)


def simulated_noise(started: RunStarted, helper: str, number: int) -> RandomBytes:
    """Return the random bytes for the noise of a simulated helper in round ``number``."""
    position = protection_of(started.config).helpers.index(helper)
    return key_stream(_derived(started.config.seed, "noise", position, round_since_origin(started, number)))


def _derived(*parts: object) -> bytes:
    return hashlib.sha256("/".join(map(str, parts)).encode()).digest()


class SimulatedHelpers:
    """All helpers of a run. A run without secure aggregation has none.

    The simulation publishes ``joined`` first, passes each event to ``fold``, and calls ``next`` whenever it waits.

    Args:
        objects: has the task specifications, and gets the helpers' sums.
        has_masks: whether updates really get masks, and all sums are kept for a recording. Otherwise, the sums contain
            only noise, and only the latest are kept. Masks cancel exactly, so the model is the same.
    """

    def __init__(self, started: RunStarted, objects: MemoryObjects, *, has_masks: bool) -> None:
        self._started = started
        self._objects = objects
        self._has_masks = has_masks
        self._names = protection_of(started.config).helpers
        seed = started.config.seed
        self._statements = []
        for name in self._names:
            seal_key = X25519PrivateKey.from_private_bytes(_derived(seed, "seal", name))
            self._statements.append(statement_for(started, name, public_key_of(seal_key)))
        self._runs = [
            HelperRun(started, statement, self._seed_of, partial(simulated_noise, started, statement.helper))
            for statement in self._statements
        ]
        self._sums: dict[str, str] = {}
        """SHA-256 of each helper's latest sum."""

    def joined(self) -> Iterator[HelperJoined]:
        """Yield the events with which the helpers join."""
        for statement in self._statements:
            identity = Ed25519PrivateKey.from_private_bytes(_derived("identity", statement.helper))
            yield HelperJoined(run=statement.run, helper=statement.helper, signed=sign(statement, identity))

    def fold(self, stored: Stored) -> None:
        """Give an event to every helper."""
        for run in self._runs:
            run.fold(stored)

    def next(self) -> Payload | None:
        """Return the next event of a helper, or None if none is due. It reports checked seals, or a round's sum."""
        for statement, run in zip(self._statements, self._runs, strict=True):
            action = run.decide()
            # The rules do no I/O, so they ask for the settings of a round that they have not read.
            while isinstance(action, ReadSpec):
                run.read_spec(action.spec, self._objects.read(action.spec))
                action = run.decide()
            if isinstance(action, SealsChecked):
                return action
            if isinstance(action, NewSum):
                self._forget_sum(statement.helper)
                total = self._objects.add(action.sum, DEFAULT_TYPE)
                self._sums[statement.helper] = total.sha256
                return action.record.event(statement, total)
        return None

    def _forget_sum(self, helper: str) -> None:
        """Free a helper's previous sum, unless all are kept. Equal sums of two helpers are one object, which stays."""
        previous = self._sums.pop(helper, None)
        if previous is None or self._has_masks:
            return
        if previous not in self._sums.values():
            del self._objects.contents[previous]

    def _seed_of(self, update: UpdateSubmitted, context: SealContext) -> bytes:
        """Return the seed of a user's mask, where a real helper would open the seal. An empty one means no mask."""
        if not self._has_masks:
            return b""
        return mask_seed(self._started.config.seed, self._names.index(context.helper), context.round, context.user)
