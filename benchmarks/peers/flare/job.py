"""Run FLARE's Newton-Raphson recipe in its simulator, on the ``.npy`` files in the current folder.

It writes the coefficients to ``flare.json``.
"""

from __future__ import annotations

import json
from pathlib import Path

import numpy as np
from nvflare.app_common.np.recipes.lr.fedavg import FedAvgLrRecipe
from nvflare.recipe import SimEnv

STEPS = 5
"""The recipe cannot tell when it has converged. Newton's method needs at least this many steps for these rows."""


def main() -> None:
    """Run the job with a thread for each site."""
    files = sorted(Path().glob("*.npy"))
    workspace = Path("flare").absolute()
    recipe = FedAvgLrRecipe(
        min_clients=len(files),
        num_rounds=STEPS,
        damping_factor=1.0,
        # A file also has the intercept and the label.
        num_features=np.load(files[0]).shape[1] - 2,
        train_script=str(Path(__file__).with_name("client.py")),
        train_args=str(Path.cwd()),
    )
    recipe.execute(SimEnv(clients=[file.stem for file in files], workspace_root=str(workspace)))
    coefficients = np.load(next(workspace.rglob("weights.npy"))).ravel().tolist()
    Path("flare.json").write_text(json.dumps({"coefficients": coefficients}))


if __name__ == "__main__":
    main()
