"""Build the response to ``GET /runs/{run}/model``, which tells web pages the model that they should predict with.

That need not be the newest model: ``ModelChoice`` can withhold one that scores worse, and the operator can go back to
an earlier one.
"""

from __future__ import annotations

from fedbus.agents.core.rounds.model_choice import ModelChoice
from fedbus.agents.core.schemas.events import RoundPlanned, RunStarted, UpdateSubmitted
from fedbus.agents.core.schemas.shared_model import Places, SharedModel
from fedbus.bus.schemas.payload import Payload


class ModelInUse:
    """Follows a run's events to know which model pages should use, and how many visitors the open round has."""

    def __init__(self, started: RunStarted) -> None:
        self._started = started
        self._choice = ModelChoice(started)
        self._visitors: set[str] = set()
        """The clients with an update in the newest planned round, whose number is ``_choice.planned``."""

    def fold(self, data: Payload) -> None:
        """Apply the run's next event."""
        match data:
            # A new round opens with all its places free. ``_choice`` does not know of it until the last line.
            case RoundPlanned() if data.round > self._choice.planned:
                self._visitors.clear()
            # A visitor's update fills a place, unless it is late and belongs to an earlier round.
            case UpdateSubmitted() if data.round == self._choice.planned:
                self._visitors.add(data.client)
        self._choice.fold(data)

    def described(self, *, is_open: bool) -> SharedModel:
        """Return the response for a page. ``is_open`` is false once the run has ended."""
        config = self._started.config
        choice = self._choice
        model = choice.models[choice.round]
        places = Places(
            round=choice.planned, count=config.users, taken=len(self._visitors), max_examples=config.images_per_user
        )
        return SharedModel(
            artifacts=self._started.artifacts,
            weights=choice.weights,
            round=choice.round,
            is_open=is_open,
            places=places if is_open and config.population.takes_places else None,
            answers=model.answers if config.population.shares_model else None,
            trusted=model.head.trusted if model.head else 0,
        )
