"""Look up a fit by ``RunConfig.fit``."""

from __future__ import annotations

from fedbus.agents.core.schemas.fits import FitName
from fedbus.statistics.fits.additive import AdditiveFit
from fedbus.statistics.fits.linear import LinearFit
from fedbus.statistics.fits.table_fit import TableFit

_FITS = {fit.name: fit for fit in (LinearFit(), AdditiveFit())}


def fit_named(name: FitName) -> TableFit:
    """Return the linear or the additive fit. A fit keeps no state, so all runs share the same instance."""
    return _FITS[name]
