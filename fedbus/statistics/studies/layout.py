"""Lay out the update of a study.

It begins with the site's *stamp*, a keyed digest of its rows. A *block* for each open analysis follows: flags for the
kinds of refusals, and then the sums. Each site has its own bit in the flags, so their total identifies the sites.
Under masks, the flags only count the sites.

In the first round, a block's sums say only whether the site has rows. With a shared minimum they also have its counts,
and the update ends with the differences between subsets, and with the counts of ``singled_out.py``.
"""

from __future__ import annotations

import math
from collections.abc import Iterator

import numpy as np

from fedbus.agents.core.learning.integer_sums import UNIT, Floats
from fedbus.statistics.studies.model import Cause, StudyModel
from fedbus.statistics.studies.singled_out import shared_counts
from fedbus.statistics.studies.subsets import shared_subsets

BY_RULES = "site_rules"
"""A refusal whose causes the site has named in its join."""
UNABLE = "site_unable"
"""Stands for every kind of refusal that has no flags."""
_FLAGGED = (BY_RULES, "step", "too_large", UNABLE)
WORD_BITS = 40
"""Bits of a stamp, and flags in one sum. A float64 holds their total exactly for 8,192 sites."""


class Layout:
    """The update for one model. ``lengths`` has the number of sums in each block, by the index of its analysis."""

    def __init__(self, model: StudyModel, *, shares_minimum: bool) -> None:
        self._sites = len(model.plan.sites)
        self._names_sites = not model.plan.is_masked
        words = math.ceil(self._sites / WORD_BITS) if self._names_sites else 1
        self._flags_shape = len(_FLAGGED), words
        self._flags_length = math.prod(self._flags_shape)
        self.is_first = model.progress.rounds == 0
        self.has_counts = self.is_first and shares_minimum
        if self.has_counts:
            self.lengths = {index: 1 + analysis.counts_length for index, analysis in enumerate(model.analyses)}
        elif self.is_first:
            self.lengths = dict.fromkeys(range(len(model.analyses)), 1)
        else:
            self.lengths = model.open_lengths
        self.end_of_blocks = 1 + sum(self._flags_length + length for length in self.lengths.values())
        self.end_of_differences = self.end_of_blocks + (shared_subsets(model.analyses).length if self.has_counts else 0)
        self.has_conditions = self.has_counts and model.plan.shares_conditions
        conditions = len(shared_counts(model.analyses).subjects) if self.has_conditions else 0
        self.length = self.end_of_differences + conditions

    def flags(self, site: int, refusal: str | None) -> Floats:
        """Return the flags with which a site's block begins."""
        flags = np.zeros(self._flags_shape)
        if refusal is not None:
            word, bit = divmod(site, WORD_BITS) if self._names_sites else (0, 0)
            kind = refusal if refusal in _FLAGGED else UNABLE
            flags[_FLAGGED.index(kind), word] = (1 << bit) / UNIT
        return flags.ravel()

    def blocks(self, total: Floats) -> Iterator[tuple[int, tuple[Cause, ...], Floats]]:
        """Yield the index of each open analysis, the sites' refusals of it, and the total of its sums."""
        rest = total[1:]
        for index, length in self.lengths.items():
            flags, sums, rest = np.split(rest, [self._flags_length, self._flags_length + length])
            yield index, tuple(self._causes(flags)), sums

    def _causes(self, flags: Floats) -> Iterator[Cause]:
        for kind, words in zip(_FLAGGED, flags.reshape(self._flags_shape) * UNIT, strict=True):
            if words.any():
                yield Cause(kind=kind, sites=self._sites_in(words) if self._names_sites else ())

    def _sites_in(self, words: Floats) -> tuple[int, ...]:
        bits = sum(int(word) << (place * WORD_BITS) for place, word in enumerate(words))
        return tuple(site for site in range(self._sites) if (bits >> site) & 1)
