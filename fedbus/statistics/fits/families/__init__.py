"""The families of regression. Each is one object with what an exact fit needs to know about the outcome.

``family.py`` has the interface, and ``least_squares.py`` is the shortest example.
"""

from __future__ import annotations

from fedbus.data.tables.schema import FamilyName
from fedbus.statistics.fits.families.cox import COX
from fedbus.statistics.fits.families.family import Family
from fedbus.statistics.fits.families.least_squares import LEAST_SQUARES
from fedbus.statistics.fits.families.logistic import LOGISTIC
from fedbus.statistics.fits.formula import Formula


def family_named(name: FamilyName) -> Family:
    """Return the family that a schema or a result names."""
    # Unlike a dict, a match lets mypy find a missing name.
    match name:
        case "classes":
            return LOGISTIC
        case "quantity":
            return LEAST_SQUARES
        case "survival":
            return COX


def family_of(formula: Formula) -> Family:
    """Return a formula's family."""
    return family_named(formula.family)
