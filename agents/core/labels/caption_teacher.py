"""A zero-shot teacher as plain data: a matrix of caption embeddings on the features of an image encoder.

It needs neither encoder, so it can be applied wherever a student's features are. The captions of the classes compete
with one another, and with the choice "none of them". That choice is as likely as the best of some broad captions. A
banana is more like "fruit" than like "apple", so it gets no class, or the class for everything else if there is one.
"""

from __future__ import annotations

from dataclasses import dataclass

import numpy as np
from numpy.typing import NDArray

from fedbus.agents.core.learning.class_sums import unit_rows

NONE_LOGITS = (-6.0, -4.0)
"""The range of the logit of "none of them" for a SigLIP. A photo's own class gets about -1, or -5 if it is as vague as
"metal". Unrelated classes get about -9."""


@dataclass(frozen=True, eq=False)
class CaptionTeacher:
    """Gives the probabilities of classes for the features of photos.

    Attributes:
        classes: the class of each row of ``captions``. A further, last one is the class for everything else.
        captions: embeddings of the length 1, [classes with a caption, width].
        broad_captions: embeddings of the length 1, [any number, width].
        scale: the factor that turns a cosine into a logit, to which ``bias`` is added.
        none_logits: the lowest and the highest logit of "none of them".
    """

    classes: tuple[str, ...]
    captions: NDArray[np.float32]
    broad_captions: NDArray[np.float32]
    scale: float
    bias: float
    none_logits: tuple[float, float] = NONE_LOGITS

    def probabilities(self, features: NDArray[np.floating]) -> NDArray[np.float64]:
        """Return [n, classes] for features [n, width]. What a row lacks to a sum of 1 belongs to "none of them"."""
        embeddings = unit_rows(features.astype(np.float64))
        of_none = self._logits(embeddings, self.broad_captions).max(axis=1).clip(*self.none_logits)
        logits = np.column_stack([self._logits(embeddings, self.captions), of_none])
        odds = np.exp(logits - logits.max(axis=1, keepdims=True))
        probabilities: NDArray[np.float64] = odds / odds.sum(axis=1, keepdims=True)
        return probabilities[:, : len(self.classes)]

    def _logits(self, embeddings: NDArray[np.float64], captions: NDArray[np.float32]) -> NDArray[np.float64]:
        # Unlike BLAS, einsum gives a photo the same bits in any batch, and starts no threads.
        cosines: NDArray[np.float64] = np.einsum("nw,cw->nc", embeddings, captions)
        return self.scale * cosines + self.bias
