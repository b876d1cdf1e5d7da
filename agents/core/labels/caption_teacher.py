"""A zero-shot teacher as plain data: a matrix of caption embeddings on the features of an image encoder.

It needs neither encoder, so it can be applied wherever a student's features are. The best class competes with the
choice "none of them", which follows from some broad captions. A banana is more like "fruit" than like "apple", so it
gets no class, or the class for everything else if there is one. ``python -m benchmarks.labels.no_class`` measures this.
"""

from __future__ import annotations

from dataclasses import dataclass

import numpy as np
from numpy.typing import NDArray

from fedbus.agents.core.learning.class_sums import unit_rows

NONE_LOGITS = ((-10.5, -9.0), (-7.5, -6.0), (-6.0, -6.0), (-4.0, -4.0))
"""Points of the curve from the logit of the best broad caption to that of "none of them", for a SigLIP.

A photo's own class gets about -1, or -5 if it is as vague as "metal". Unrelated classes get about -9. Below -6, no
broad caption fits, so the best one only shows how well any text fits the photo. A class then has to lead it by 1.5."""


@dataclass(frozen=True, eq=False)
class CaptionTeacher:
    """Gives the probabilities of classes for the features of photos.

    Attributes:
        classes: the class of each row of ``captions``. A further, last one is the class for everything else.
        captions: embeddings of the length 1, [classes with a caption, width].
        broad_captions: embeddings of the length 1, [any number, width].
        scale: the factor that turns a cosine into a logit, to which ``bias`` is added.
        none_logits: see ``NONE_LOGITS``.
    """

    classes: tuple[str, ...]
    captions: NDArray[np.float32]
    broad_captions: NDArray[np.float32]
    scale: float
    bias: float
    none_logits: tuple[tuple[float, float], ...] = NONE_LOGITS

    def probabilities(self, features: NDArray[np.floating]) -> NDArray[np.float64]:
        """Return [n, classes] for features [n, width]. What a row lacks to a sum of 1 belongs to "none of them"."""
        embeddings = unit_rows(features.astype(np.float64))
        logits = self._logits(embeddings, self.captions)
        best = logits.max(axis=1)
        best_broad = self._logits(embeddings, self.broad_captions).max(axis=1, initial=-np.inf)
        of_none = np.interp(best_broad, *np.transpose(self.none_logits))
        odds = np.exp(logits - best[:, None])
        odds_of_none = np.exp(of_none - best)
        has_catch_all = len(self.classes) > len(self.captions)
        if not has_catch_all:
            # Only the best class counts against "none". Many unrelated ones would otherwise add up to a likely one.
            odds_of_none *= odds.sum(axis=1)
        odds = np.column_stack([odds, odds_of_none])
        probabilities: NDArray[np.float64] = odds / odds.sum(axis=1, keepdims=True)
        return probabilities[:, : len(self.classes)]

    def _logits(self, embeddings: NDArray[np.float64], captions: NDArray[np.float32]) -> NDArray[np.float64]:
        # Unlike BLAS, einsum gives a photo the same bits in any batch, and starts no threads.
        cosines: NDArray[np.float64] = np.einsum("nw,cw->nc", embeddings, captions)
        return self.scale * cosines + self.bias
