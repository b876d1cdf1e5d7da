"""Build the response to ``GET /runs/{run}/model``, which tells web pages the model that they should predict with.

That need not be the newest model: ``ModelChoice`` can withhold one that scores worse, and the operator can go back to
an earlier one. Once a run without visitors has ended, pages get its result.
"""

from __future__ import annotations

from collections.abc import Iterable

from fedbus.agents.core.client_protocol.open_places import OpenPlaces
from fedbus.agents.core.schemas.events import ModelEvaluated, RunFinished, RunStarted
from fedbus.agents.core.schemas.shared_model import SharedModel, Standing
from fedbus.agents.core.views.best import Contenders, contenders_with
from fedbus.agents.core.views.dropped_rounds import dropped_rounds
from fedbus.agents.core.views.model_choice import ModelChoice
from fedbus.agents.core.views.result import result_model
from fedbus.bus.schemas.payload import Payload


class ModelInUse:
    """Follows a run's events to know which model pages should use, and how many visitors the open round has."""

    def __init__(self, started: RunStarted) -> None:
        self._started = started
        self._choice = ModelChoice(started)
        self._places = OpenPlaces(started.config)
        self._trained: Contenders = ()
        """The trained models that can still turn out to be the result."""
        self._unlearned: tuple[int, ...] = ()

    def fold(self, data: Payload) -> None:
        """Apply the run's next event."""
        match data:
            case ModelEvaluated() if data.round > 0:
                self._trained = contenders_with(data, self._trained, with_base=False)
            case RunFinished():
                self._unlearned = data.unlearned
        self._choice.fold(data)
        self._places.fold(data)

    def described(self, *, is_open: bool, visitors: Iterable[str] = ()) -> SharedModel:
        """Return the response for a page with these pseudonyms. ``is_open`` is false once the run has ended."""
        config = self._started.config
        choice = self._choice
        number = choice.round if is_open else self._final_round()
        model = choice.models[number]
        return SharedModel(
            artifacts=self._started.artifacts,
            weights=choice.weights if number == choice.round else model.weights,
            round=number,
            is_open=is_open,
            places=self._places.described() if is_open and config.population.takes_places else None,
            answers=model.answers if config.population.shares_model else None,
            trusted=model.head.trusted if model.head else 0,
            unlearned=self._unlearned,
            awaits_score=is_open and choice.held_back.get(choice.newest) == "unevaluated",
            standings=tuple(Standing(pseudonym=name, dropped=dropped_rounds(choice, name)) for name in visitors),
        )

    def _final_round(self) -> int:
        """Return the round whose model pages get after the run's end."""
        result = result_model(self._trained, has_ended=True, shared=None)
        if self._started.config.population.shares_model or result is None:
            return self._choice.round
        return result.round if result.round in self._choice.models else self._choice.round
