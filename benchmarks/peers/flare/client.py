"""Send the gradient and the Hessian of a hospital to FLARE's server. The argument is the folder of the rows."""

from __future__ import annotations

import sys
from pathlib import Path

import numpy as np
import nvflare.client as flare


def main() -> None:
    """Answer each round."""
    flare.init()
    rows = np.load(Path(sys.argv[1]) / f"{flare.get_site_name()}.npy")
    design = rows[:, :-1]
    labels = rows[:, -1:]
    while flare.is_running():
        (coefficients,) = flare.receive().params.values()
        probabilities = 1 / (1 + np.exp(-design @ coefficients))
        gradient = design.T @ (labels - probabilities)
        hessian = design.T @ (design * probabilities * (1 - probabilities))
        flare.send(flare.FLModel(params={"gradient": gradient, "hessian": hessian}))


if __name__ == "__main__":
    main()
