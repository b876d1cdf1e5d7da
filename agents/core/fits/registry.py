"""Look up a fit by ``RunConfig.fit``."""

from __future__ import annotations

from fedbus.agents.core.fits.additive import AdditiveFit
from fedbus.agents.core.fits.linear import LinearFit
from fedbus.agents.core.fits.table_fit import TableFit
from fedbus.agents.core.schemas.fits import FitName

_FITS = {fit.name: fit for fit in (LinearFit(), AdditiveFit())}


def fit_named(name: FitName) -> TableFit:
    """Return the linear or the additive fit. A fit keeps no state, so all runs share the same instance."""
    return _FITS[name]
