"""Choose the object that solves a run's fit."""

from __future__ import annotations

from collections.abc import Iterable

from fedbus.agents.core.schemas.fits import FitAnswer
from fedbus.agents.core.schemas.run_config import RunConfig
from fedbus.statistics.fits.noisy.fit import NoisyFit, noisy_fit_of
from fedbus.statistics.fits.registry import fit_named
from fedbus.statistics.fits.shared_minimum.fit import SharedMinimumFit, shared_minimum_fit_of
from fedbus.statistics.fits.table_fit import TableFit


def fit_of(config: RunConfig, answers: Iterable[FitAnswer] = ()) -> NoisyFit | SharedMinimumFit | TableFit:
    """Return the fit with noise, with a minimum for the total, or else the plain one."""
    assert config.table_fit is not None
    answers = [*answers]
    plain = fit_named(config.table_fit).at_sites(config, answers)
    return noisy_fit_of(config) or shared_minimum_fit_of(config, answers) or plain
