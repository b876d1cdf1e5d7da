"""Print the ε of Gaussian mechanisms with the sensitivity 1. Usage: ``composed DELTA DEVIATION...``."""

from __future__ import annotations

import sys

import dp_accounting


def main() -> None:
    """Compose the mechanisms numerically, by their privacy loss distributions."""
    delta, *deviations = map(float, sys.argv[1:])
    accountant = dp_accounting.pld.PLDAccountant()
    for deviation in deviations:
        accountant.compose(dp_accounting.GaussianDpEvent(deviation))
    print(accountant.get_epsilon(delta))


if __name__ == "__main__":
    main()
