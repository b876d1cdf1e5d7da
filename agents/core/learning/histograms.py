"""Count a classifier's outputs in histograms, and compute the AUC of several users from their histograms.

All users have the same coarse bins. A model for a rare class can put all its outputs into one or two of them, which
would say nothing about their order. So each user also halves its crowded bins, again and again. The AUC takes the
examples of each part to be evenly spread over it, and is exact but for the order within a part.

The parts of a bin are numbered as in a binary heap: 1 is the whole bin, and the halves of part p are 2p and 2p + 1.
"""

from __future__ import annotations

from collections import Counter
from collections.abc import Iterable, Iterator
from itertools import pairwise

import numpy as np
from numpy.typing import NDArray

from fedbus.agents.core.schemas.real_users import BINS, MAX_HALVINGS, Bin, BinPart, ScoreSums, Span

_EDGES = np.sinh(np.linspace(-8, 8, BINS - 1)) / 8
"""Limits of the bins, in log-odds minus those of a uniform guess. They are dense near 0, for untrained models."""
_BIN_WIDTH = 1 << MAX_HALVINGS
"""The width of a bin, measured in its smallest parts."""
_DENSITY_UNIT = _BIN_WIDTH << 48
"""The integer for a density of one example in each position. It is exact for bins, and has 11 digits for any span."""
FEW_EXAMPLES = 10
"""A part with at most this many examples is not halved, because finer parts would reveal the outputs of single ones."""
ENOUGH_PARTS = 128
"""A part with at most 1/128 of the examples is not halved either. Its order changes the AUC by at most 0.004."""


def histogram(label: int, odds: NDArray[np.float64], is_own: NDArray[np.bool_]) -> tuple[list[Bin], list[BinPart]]:
    """Return the filled bins of one class, and the filled parts of those that are crowded.

    Args:
        odds: the log-odds of the class for each example, less those of a guess.
        is_own: whether each example belongs to the class.
    """
    indices = _EDGES.searchsorted(odds)
    most = max(FEW_EXAMPLES, len(odds) // ENOUGH_PARTS)
    bins = list[Bin]()
    parts = list[BinPart]()
    by_bin = np.argsort(indices.astype(np.uint16), kind="stable")
    # Group the examples by bin: ``inside`` below has the positions of one bin's examples in ``odds``.
    filled, firsts = np.unique(indices[by_bin], return_index=True)
    # ``firsts`` begins with 0, so the first piece of the split is empty.
    for index, inside in zip(filled.tolist(), np.split(by_bin, firsts)[1:], strict=True):
        bins.append((label, index, *_counts(is_own[inside])))
        # The first and the last bin are endless, so they have no halves.
        if len(inside) > most and 0 < index < BINS - 1:
            low, high = _EDGES[index - 1 : index + 1]
            positions = (odds[inside] - low) / (high - low)
            parts += [(label, index, *part) for part in _parts(positions, is_own[inside], most)]
    return bins, parts


def within_axis(odds: NDArray[np.float64]) -> NDArray[np.float64]:
    """Move the log-odds of the two endless bins to the limits of these."""
    return np.asarray(odds.clip(_EDGES[0], _EDGES[-1]))


def positions_of(odds: NDArray[np.float64]) -> NDArray[np.int64]:
    """Return where log-odds lie on the axis of all bins, in smallest parts."""
    return np.interp(odds, _EDGES, np.arange(1, BINS) * _BIN_WIDTH).astype(np.int64)


def _counts(is_own: NDArray[np.bool_]) -> tuple[int, int]:
    """Return the numbers of the class's own examples and of the others."""
    own = int(np.count_nonzero(is_own))
    return own, len(is_own) - own


def _parts(
    positions: NDArray[np.float64], is_own: NDArray[np.bool_], most: int, part: int = 1
) -> Iterator[tuple[int, int, int]]:
    """Halve ``part`` until each piece has at most ``most`` examples, and yield each filled piece's number and counts.

    ``positions`` locate the examples within ``part``, from 0 to 1.
    """
    if len(positions) > most and _halvings(part) < MAX_HALVINGS:
        is_upper = positions >= 0.5
        yield from _parts(2 * positions[~is_upper], is_own[~is_upper], most, 2 * part)
        yield from _parts(2 * positions[is_upper] - 1, is_own[is_upper], most, 2 * part + 1)
    elif len(positions):
        yield part, *_counts(is_own)


def _halvings(part: int) -> int:
    return part.bit_length() - 1


class PooledHistograms:
    """The histograms of several users. It computes with integers, so every machine gets the same bits."""

    def __init__(self) -> None:
        # Each class has two counters, for its examples and for the others. They map a position on the axis of all bins,
        # in smallest parts, to the step that the density of examples takes there.
        self._changes: dict[int, tuple[Counter[int], Counter[int]]] = {}
        self._examples = Counter[int]()

    def __bool__(self) -> bool:
        return bool(self._changes)

    def add(self, sums: ScoreSums) -> None:
        """Add the histograms of one user. For a bin that was halved, only its parts are added."""
        halved = {(label, index) for label, index, *_ in sums.parts_of_bins}
        for part in sums.parts_of_bins:
            self._add_part(*part)
        self.add_spans(sums.spans)
        for label, index, own, others in sums.bins:
            self._examples[label] += own + others
            if (label, index) not in halved:
                self._add_part(label, index, part=1, own=own, others=others)

    def add_spans(self, spans: Iterable[Span]) -> None:
        """Add the groups that a site sends in place of bins."""
        for label, own, others, limits in spans:
            self._examples[label] += own + others
            for first, last in pairwise(limits):
                self._spread(label, range(first, last + 1), own, others, pieces=len(limits) - 1)

    def _add_part(self, label: int, index: int, part: int, own: int, others: int) -> None:
        # After h halvings, a bin has 2**h parts, whose numbers begin at 2**h.
        siblings = 1 << _halvings(part)
        width = _BIN_WIDTH // siblings
        start = index * _BIN_WIDTH + (part - siblings) * width
        self._spread(label, range(start, start + width), own, others)

    def _spread(self, label: int, positions: range, own: int, others: int, pieces: int = 1) -> None:
        """Spread one of several equal pieces of some examples evenly. The unit of the densities cancels in the AUC."""
        density = _DENSITY_UNIT // (pieces * len(positions))
        for changes, count in zip(self._changes.setdefault(label, (Counter(), Counter())), (own, others), strict=True):
            changes[positions.start] += count * density
            changes[positions.stop] -= count * density

    def examples(self, label: int) -> int:
        """Return the number of examples in the histogram of a class, with those of the other classes."""
        return self._examples[label]

    def auc(self, label: int) -> float | None:
        """Return the AUC of a class against the rest, or None if either has no examples."""
        own_changes, other_changes = self._changes.get(label, (Counter[int](), Counter[int]()))
        own_density = other_density = own_below = others_below = 0
        twice_ordered = 0
        for start, end in pairwise(sorted(own_changes)):
            own_density += own_changes[start]
            other_density += other_changes[start]
            own = own_density * (end - start)
            others = other_density * (end - start)
            # The class's examples here rank above all others so far, and above half of the others in this stretch.
            # Pairs are counted twice, so that the half stays an integer.
            twice_ordered += own * (2 * others_below + others)
            own_below += own
            others_below += others
        pairs = own_below * others_below
        return twice_ordered / (2 * pairs) if pairs else None
