"""Turn the metrics that a user's own code returns into sums that can be pooled over sites or simulated users.

Each metric is a named mean over the examples. A round's score holds at most ``MAX_METRICS`` of them, from evaluation
and training together.
"""

from __future__ import annotations

import logging
import re
from collections.abc import Mapping
from typing import TYPE_CHECKING

import numpy as np
from pydantic import ValidationError

from fedbus.agents.core.schemas.criterion import CRITERIA, usual_name
from fedbus.agents.core.schemas.measures import NAME_PATTERN
from fedbus.agents.core.schemas.real_users import TRAINING_PREFIX, ScoreSums, UserSums
from fedbus.agents.core.schemas.results import MAX_METRICS
from fedbus.own_code.source import OwnCodeError, Source

if TYPE_CHECKING:
    from fedbus.own_code.child.messages import Measured, Metrics

log = logging.getLogger(__name__)
_LARGEST = float(np.finfo(np.float32).max)
"""Largest mean that counts as finite. A NaN fails the comparison with it too."""


class MetricReader:
    """Reads the metrics of one training file or Flower app, and warns once of each metric that it leaves out.

    Each value of a list is a mean of its own, such as ``recall/0``, because Flower pools lists value by value.
    """

    def __init__(self, source: Source) -> None:
        self._source = source
        self._warnings: set[str] = set()
        self._evaluated = 0
        """The number of means in the latest evaluation. The training's means get only the rest of ``MAX_METRICS``."""

    def of_evaluation(self, measured: Measured, examples: int) -> UserSums | None:
        """Return the sums for the metrics of ``evaluate``, or None if no mean is finite.

        Raises:
            OwnCodeError: it has too many single means, or one with an invalid name.
        """
        self._check_count(measured)
        # A Flower app (``source.app``) was not written for fedbus, so it has its own names for accuracy and loss.
        metrics = _with_usual_names(measured.metrics) if self._source.app else measured.metrics
        singles = self._finite({name: value for name, value in metrics.items() if not isinstance(value, list)})
        lists = {name: value for name, value in metrics.items() if isinstance(value, list)}
        means = singles | self._fitting(lists, MAX_METRICS - len(singles))
        self._evaluated = len(means)
        if not means:
            return None
        try:
            return UserSums(parts=(ScoreSums(examples=examples, means=means),))
        except ValidationError:
            raise OwnCodeError(
                f"evaluate returned too many means, or an invalid name: {list(means)[: MAX_METRICS + 1]}",
                hint=f"return at most {MAX_METRICS}; a name is a letter and up to 63 letters, digits, spaces or _./@-",
                problem="wrong_shape",
            ) from None

    def of_training(self, measured: Measured, examples: int) -> ScoreSums | None:
        """Return the sums for the metrics of ``train``, or None without any. A bad metric causes only a warning."""
        self._check_count(measured)
        metrics = {_training_name(name): value for name, value in measured.metrics.items()}
        means = self._fitting(metrics, MAX_METRICS)
        if len(means) + self._evaluated > MAX_METRICS:
            self.warn(f"scores may leave out metrics of train, because they hold {MAX_METRICS} named means in all")
        return ScoreSums(examples=examples, means=means) if means else None

    def _fitting(self, metrics: Mapping[str, float | list[float]], room: int) -> dict[str, float]:
        """Return as many finite means as there is room for. Single ones come first, and no list is cut."""
        fitting: dict[str, float] = {}
        for name in sorted(metrics, key=lambda name: np.size(metrics[name])):
            value = metrics[name]
            if isinstance(value, list):
                means = {f"{name}/{index}": mean for index, mean in enumerate(value)}
            else:
                means = {name: value}
            if len(fitting) + len(means) > room:
                self.warn(f"scores leave out {name}, because they hold at most {MAX_METRICS} named means")
            elif not all(re.fullmatch(NAME_PATTERN, mean_name) for mean_name in means):
                self.warn(f"scores leave out {name!r}: a name is a letter and up to 63 letters, digits or _./@-")
            else:
                fitting |= self._finite(means)
        return fitting

    def _finite(self, means: Mapping[str, float]) -> dict[str, float]:
        finite = {name: mean for name, mean in means.items() if abs(mean) <= _LARGEST}
        for name in sorted(means.keys() - finite.keys()):
            self.warn(f"scores leave out {name} while it is not a finite number")
        return finite

    def _check_count(self, measured: Measured) -> None:
        """Warn if a Flower app reports the length of a DataLoader as its number of examples."""
        rows = measured.loader_rows
        if rows and rows != measured.examples:
            self.warn(
                f"num-examples is {measured.examples:,}, the number of batches of a DataLoader with {rows:,} rows. "
                "It weighs the results and is compared with --min-count, so return len(loader.dataset)"
            )

    def warn(self, text: str) -> None:
        """Log a warning about the code's metrics, unless it was logged before."""
        if text not in self._warnings:
            self._warnings.add(text)
            log.warning("%s: %s", self._source.name, text)


def _with_usual_names(metrics: Metrics) -> Metrics:
    """Rename metrics such as ``eval_acc`` to ``accuracy``, unless that name is taken."""
    renamed = dict(metrics)
    for name, value in metrics.items():
        if usual_name(name) not in renamed and not isinstance(value, list):
            renamed[usual_name(name)] = renamed.pop(name)
    return renamed


def _training_name(name: str) -> str:
    """Prefix a training metric such as ``accuracy``, so that nobody takes it for the score on held-out examples."""
    return TRAINING_PREFIX + name if usual_name(name).lower() in CRITERIA else name
