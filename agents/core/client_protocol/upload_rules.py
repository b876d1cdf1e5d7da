"""Check what a client uploads for a task: its update, which in some runs is followed by the user state.

The run's ``Protection`` decides what can be checked, because the values of a masked update are hidden.
"""

from __future__ import annotations

import hashlib
from collections.abc import Sequence
from dataclasses import dataclass
from typing import NamedTuple

import numpy as np

from fedbus.agents.core.client_protocol.messages import ProtocolError
from fedbus.agents.core.learning.encodings import Buffer
from fedbus.agents.core.rounds.run_protection import protection_of
from fedbus.agents.core.rounds.update_checks import Expected, UpdateRefusedError, check_state
from fedbus.agents.core.schemas.events import TaskAssigned, UpdateSubmitted
from fedbus.agents.core.schemas.results import UpdateMetrics
from fedbus.bus.schemas.values import Ref


@dataclass
class Progression:
    """The announced size of an upload, and how many of its bytes have arrived."""

    size: int
    offset: int

    def check(self, offset: int, length: int) -> None:
        """Check that a chunk of ``length`` bytes at ``offset`` follows the previous one without gap or overlap.

        Raises:
            ProtocolError: ``bad_offset`` when it does not, ``too_large`` when it exceeds the announced size.
        """
        if offset != self.offset:
            raise ProtocolError("bad_offset", f"the next chunk starts at offset {self.offset}, not {offset}")
        if offset + length > self.size:
            raise ProtocolError(
                "too_large", f"the announced size is {self.size} bytes, but this chunk ends at {offset + length}"
            )

    @property
    def complete(self) -> bool:
        """True once all bytes have arrived."""
        return self.offset == self.size


class CheckedUpload(NamedTuple):
    """A valid upload: the encoded update with its L2 norm unless it is masked, and the user's state if any."""

    update: memoryview
    norm: float | None
    state: memoryview | None = None


def validate_upload(
    data: Buffer, sha256: str, metrics: UpdateMetrics, expected: Expected, seals: Sequence[str] = ()
) -> CheckedUpload:
    """Check a complete upload, and divide it into its parts.

    The object store checks the announced digest ``sha256`` of an upload without a state, because it hashes the bytes
    anyway. An upload with a state is split before it is stored, so the digest of the whole is checked here.

    Raises:
        UpdateRefusedError: the digest is wrong, or the seals, metrics, values or state are invalid.
    """
    view = np.frombuffer(data, np.uint8).data
    has_state = expected.config.keeps_user_state
    if has_state and hashlib.sha256(view).hexdigest() != sha256:
        raise wrong_digest()
    rules = protection_of(expected.config)
    rules.check_seals(seals)
    rules.check_metrics(metrics, expected)
    if not has_state:
        return CheckedUpload(view, rules.check_values(view, len(view), expected))
    update = view[: expected.update_size]
    state = view[expected.update_size :]
    norm = rules.check_values(update, len(update), expected)
    check_state(state, expected)
    return CheckedUpload(update, norm, state)


def wrong_digest() -> UpdateRefusedError:
    """Return the error for bytes that do not have the digest that the client announced."""
    return UpdateRefusedError("digest", "the bytes do not have the announced digest")


def submission(
    task: TaskAssigned,
    expected: Expected,
    update: Ref,
    metrics: UpdateMetrics,
    *,
    client: str,
    engine: str,
    norm: float | None,
    state: Ref | None = None,
    seals: tuple[str, ...] = (),
) -> UpdateSubmitted:
    """Return the event that submits a checked update."""
    return UpdateSubmitted(
        run=task.run,
        round=task.round,
        user=task.user,
        base_model=expected.base_model,
        update=update,
        encoding=expected.config.encoding,
        state=state,
        metrics=metrics,
        client=client,
        engine=engine,
        norm=norm,
        seals=seals,
    )
