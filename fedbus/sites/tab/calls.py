"""The entry of Python in a tab. Each call takes and returns JSON and buffers, whose numbers are little-endian.

The result is ``{"answer": …}``, or ``{"refusal": …}`` for what the owner has to know. Mistakes of the page raise.

Most of these calls apply privacy rules. A second implementation in TypeScript could drift, and shared test vectors
cover only the cases in them. The price is that a tab downloads an interpreter, and needs seconds to start it.
"""

from __future__ import annotations

from collections.abc import Buffer, Callable, Sequence
from typing import Any

import numpy as np
from numpy.typing import NDArray
from pydantic import BaseModel

from fedbus.agents.core.learning.matrices import product
from fedbus.bus.errors import FedbusError
from fedbus.sites.learner import SiteProblemError
from fedbus.sites.photos.sketches import SKETCH_SIZE
from fedbus.sites.tab import messages
from fedbus.sites.tab.run import TabRun
from fedbus.sites.tab.site import TabSite
from fedbus.sites.tab.wording import sentence

Result = tuple[BaseModel | None, list[bytes]]


class Calls:
    """The state of one tab. Each method ``on_NAME`` is a call, which takes its JSON and its buffers."""

    def __init__(self) -> None:
        self._opened: TabSite | None = None

    def __call__(self, method: str, arguments_json: str, buffers: Sequence[Buffer]) -> tuple[str, list[bytes]]:
        """Run the method with this name."""
        run: Callable[..., Result] = getattr(self, f"on_{method}")
        try:
            answer, results = run(arguments_json, *map(bytes, buffers))
        except FedbusError as error:
            problem = error.problem if isinstance(error, SiteProblemError) else "failed"
            text = f"{sentence(error.message)} {sentence(error.hint or 'tell the coordinator')}"
            return f'{{"refusal":{messages.Refusal(problem=problem, message=text).model_dump_json()}}}', []
        return f'{{"answer":{answer.model_dump_json() if answer else "null"}}}', results

    @property
    def _site(self) -> TabSite:
        if self._opened is None:
            raise RuntimeError("no run is open")
        return self._opened

    def on_open(self, json: str, started: bytes, dataset: bytes, manifest: bytes, *teacher: bytes) -> Result:
        """Begin with a run. The teacher's buffers are the captions, the broad captions and the settings, or none."""
        self._opened = None
        opening = messages.Opening.model_validate_json(json)
        tensors: dict[str, NDArray[Any]] = {}
        if teacher:
            *matrices, settings = teacher
            for name, data, shape in zip(("captions", "broad_captions"), matrices, opening.teacher_shapes, strict=True):
                tensors[name] = np.frombuffer(data, "<f4").reshape(shape)
            tensors["settings"] = np.frombuffer(settings, np.uint8)
        self._opened = TabSite(TabRun.read(opening, started, dataset, manifest, tensors))
        return self._opened.run.study(), []

    def on_add(self, json: str, features: bytes, sketches: bytes) -> Result:
        """Take photos in."""
        ids = messages.NewPhotos.model_validate_json(json).ids
        pixels = np.frombuffer(sketches, np.uint8).reshape(-1, SKETCH_SIZE)
        return messages.Guesses(guesses=tuple(self._site.photos.add(ids, self._rows(features), pixels))), []

    def on_list(self, json: str, secret: bytes) -> Result:
        """Arrange the photos by their files."""
        return self._site.photos.arrange(messages.Folder.model_validate_json(json), secret), []

    def on_review(self, json: str) -> Result:
        """Return what the review page shows."""
        return self._site.review(messages.Labels.model_validate_json(json)), []

    def on_advise(self, json: str) -> Result:
        """Return the order and the guesses."""
        return self._site.advise(messages.Labels.model_validate_json(json)), []

    def on_outlook(self, json: str, groups: bytes) -> Result:
        """Say what would leave."""
        return self._site.outlook(messages.Labels.model_validate_json(json), groups), []

    def on_admit(self, json: str, spec: bytes) -> Result:
        """Check a task."""
        return messages.Admitted(digest=self._site.run.admit(messages.AskedTask.model_validate_json(json), spec)), []

    def on_sums(self, json: str, groups: bytes) -> Result:
        """Return the sums as int64, and then the record of the groups if it has changed."""
        summed, integers, changed = self._site.sums(messages.Labels.model_validate_json(json), groups)
        return summed, [integers.astype("<i8").tobytes(), *filter(None, [changed])]

    def on_scores(self, json: str, model: bytes, groups: bytes) -> Result:
        """Score a model."""
        return self._site.scores(messages.AskedScores.model_validate_json(json), model, groups), []

    def on_predict(self, json: str, model: bytes, features: bytes) -> Result:
        """Return the best class of each photo as int32, and the probabilities [photos, classes] as float32."""
        logits = product(self._rows(features), self._site.run.head_of(model).T)
        odds = np.exp(logits - logits.max(axis=1, keepdims=True))
        probabilities = odds / odds.sum(axis=1, keepdims=True)
        return None, [logits.argmax(axis=1).astype("<i4").tobytes(), probabilities.astype("<f4").tobytes()]

    def _rows(self, features: bytes) -> NDArray[np.float32]:
        return np.frombuffer(features, "<f4").reshape(-1, self._site.run.teacher.width)


call = Calls()
"""The tab's only state."""
