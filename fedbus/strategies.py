"""The public API for user-defined strategies, which turn the accepted updates of a round into the next model.

Subclass ``Strategy``. Its ``new_accumulator`` returns a ``RunningMean``, a ``StoredUpdates`` or your own accumulator.
Its ``step`` computes the next model from that. ``docs/research/strategies.md`` has examples.
"""

from __future__ import annotations

from fedbus.agents.core.strategies.accumulators import RunningMean, StoredUpdates
from fedbus.agents.core.strategies.strategy import Accumulator, LocalWork, Parts, Step, Strategy, Vector

__all__ = ["Accumulator", "LocalWork", "Parts", "RunningMean", "Step", "StoredUpdates", "Strategy", "Vector"]
