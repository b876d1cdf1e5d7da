"""Follow which model of a run its pages use."""

from __future__ import annotations

from fedbus.agents.core.schemas.events import ModelPublished, RoundPlanned, RunStarted, UpdateSubmitted
from fedbus.agents.core.schemas.visitors import Places, SharedModel
from fedbus.bus.schemas.payload import Payload


class ModelInUse:
    """The newest model of a run, or an earlier one from which its operator has started a round."""

    def __init__(self, started: RunStarted) -> None:
        self._started, self._weights = started, started.base_model
        self._rounds = {started.base_model.sha256: 0}
        """The latest round that made each model."""
        self._planned = self._taken = 0

    def fold(self, data: Payload) -> None:
        """Apply the run's next event."""
        match data:
            case RoundPlanned() if data.round > self._planned:
                self._weights, self._planned, self._taken = data.base_model, data.round, 0
            case UpdateSubmitted() if data.round == self._planned:
                self._taken += 1
            case ModelPublished() if data.round == self._planned:
                self._weights, self._rounds[data.model.sha256] = data.model, data.round

    def described(self, *, is_open: bool) -> SharedModel:
        """Return the answer for a page."""
        config = self._started.config
        places = Places(round=self._planned, count=config.users, taken=self._taken, max_examples=config.images_per_user)
        return SharedModel(
            artifacts=self._started.artifacts,
            weights=self._weights,
            round=self._rounds.get(self._weights.sha256, 0),
            is_open=is_open,
            places=places if is_open and config.visitors else None,
        )
