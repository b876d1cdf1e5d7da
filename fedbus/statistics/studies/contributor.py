"""Compute the update that one site sends in each round of a study."""

from __future__ import annotations

import hmac
import logging
from collections.abc import Sequence
from typing import Any

import numpy as np

from fedbus.agents.core.learning.integer_sums import LARGEST_TOTAL, UNIT, Floats
from fedbus.agents.core.schemas.fits import MAX_SUMS
from fedbus.statistics.fits.interface import random_sums
from fedbus.statistics.studies.analysis import Part, StepGuard
from fedbus.statistics.studies.expressions import Frame
from fedbus.statistics.studies.layout import BY_RULES, UNABLE, WORD_BITS, Layout
from fedbus.statistics.studies.model import StudyModel
from fedbus.statistics.studies.refusals import WRONG_NUMBERS, AnalysisRefusedError
from fedbus.statistics.studies.singled_out import shared_counts
from fedbus.statistics.studies.subsets import shared_subsets

log = logging.getLogger(__name__)


class StudyContributor:
    """One site's rows in all analyses of a plan.

    Args:
        base: the model that the site has approved.
        parts: one for each analysis, or None if the site refuses it.
        secret: the key of its stamp, which could otherwise confirm a guess of the rows. It must survive a restart.
    """

    def __init__(
        self, base: StudyModel, frame: Frame, parts: Sequence[Part[Any] | None], guard: StepGuard, secret: bytes
    ) -> None:
        self._base = base
        self._site = frame.site
        self._frame = frame
        self._sites = len(base.plan.sites)
        self._parts = parts
        self._guard = guard
        self._stamp = _stamp_of(frame, secret)

    def sums_at(self, model: StudyModel, shared_minimum: int | None) -> Floats:
        """Return the update for a model. Raise ValueError if it has another plan, or an unreadable state."""
        if model.plan_json != self._base.plan_json:
            raise ValueError("the model has another analysis plan than the run")
        layout = Layout(model, shares_minimum=shared_minimum is not None)
        if layout.length > MAX_SUMS:
            raise ValueError("the model asks for too many sums")
        pieces = [np.array([self._stamp])]
        for index in layout.lengths:
            pieces += self._block(model, layout, index)
        if layout.is_first and shared_minimum:
            counts = shared_subsets(model.analyses).differences(self._parts, self._frame.rows, shared_minimum)
            if layout.has_conditions:
                of_conditions = shared_counts(model.analyses).of_site(self._parts, self._frame, shared_minimum)
                counts = np.append(counts, of_conditions)
            pieces.append(np.where(np.isnan(counts), random_sums(len(counts), self._sites), counts))
        return np.concatenate(pieces)

    def _block(self, model: StudyModel, layout: Layout, index: int) -> tuple[Floats, Floats]:
        """Return the flags and the sums of one analysis."""
        try:
            return layout.flags(self._site, None), self._sums(model, layout, index)
        except (AnalysisRefusedError, *WRONG_NUMBERS) as error:
            kind = error.refusal.kind if isinstance(error, AnalysisRefusedError) else UNABLE
            if kind != BY_RULES:
                names = model.plan.sites[self._site], model.plan.entries[index].name
                log.warning("%s sends no more sums for %r: %r", *names, error)
            return layout.flags(self._site, kind), random_sums(layout.lengths[index], self._sites)

    def _sums(self, model: StudyModel, layout: Layout, index: int) -> Floats:
        part = self._parts[index]
        if part is None:
            raise AnalysisRefusedError(BY_RULES)
        if layout.is_first:
            sums = np.append(float(_has_rows(part)), part.counts() if layout.has_counts else ())
        else:
            sums = part.sums(model.states[index], self._guard)
        if sums.shape != (layout.lengths[index],):
            raise ValueError("the state asks for another number of sums")
        if not (np.abs(sums) <= LARGEST_TOTAL / self._sites).all():
            raise AnalysisRefusedError("too_large")
        return sums


def _has_rows(part: Part[Any]) -> bool:
    all_rows = part.subsets().get("")
    # An analysis that only counts has no subsets.
    return bool(part.counts().any() if all_rows is None else all_rows.any())


def _stamp_of(frame: Frame, secret: bytes) -> float:
    digest = hmac.new(secret, f"{frame.site} {frame.rows}".encode(), "sha256")
    for name in sorted(frame.columns):
        digest.update(frame.columns[name].tobytes())
    return int.from_bytes(digest.digest()[: WORD_BITS // 8]) / UNIT
