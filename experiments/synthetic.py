"""Generate the data set Synthetic(1, 1) of FedProx: `python experiments/synthetic.py FOLDER`.

Li et al. 2020 (arXiv 1812.06127), section 5.1, define it as follows. Each of 30 devices k has its own model
y = argmax(W x + b). The elements of W and b are drawn from N(u_k, 1), with u_k from N(0, alpha). Its inputs x, with 60
values, are drawn from N(v_k, S). The elements of v_k are from N(B_k, 1), with B_k from N(0, beta), and S is diagonal
with S_jj = j^-1.2. The numbers of examples follow a power law.

The authors' program draws the numbers of examples from a log-normal distribution and adds 50. It keeps a tenth of each
device's examples for the evaluation. This program does the same.
"""

from __future__ import annotations

import sys
from pathlib import Path

import numpy as np

DEVICES = 30
VALUES = 60
CLASSES = 10
ALPHA = BETA = 1.0
HELD_OUT = 0.1
"""Share of each device's examples that is kept for the evaluation."""


def generate(seed: int = 0) -> tuple[dict[str, np.ndarray], dict[str, np.ndarray]]:
    """Return the columns x, y and device of the examples to train on, and of the held-out ones."""
    draw = np.random.Generator(np.random.PCG64(seed))
    parts: tuple[list[tuple[np.ndarray, ...]], ...] = ([], [])
    for device in range(DEVICES):
        count = int(draw.lognormal(4, 2)) + 50
        model_mean = draw.normal(0, ALPHA)
        input_mean = draw.normal(0, BETA)
        weights = draw.normal(model_mean, 1, (VALUES, CLASSES))
        bias = draw.normal(model_mean, 1, CLASSES)
        centre = draw.normal(input_mean, 1, VALUES)
        inputs = draw.normal(centre, np.arange(1, VALUES + 1) ** -0.6, (count, VALUES))
        labels = (inputs @ weights + bias).argmax(axis=1)
        names = np.full(count, f"device-{device:02d}")
        kept = int((1 - HELD_OUT) * count)
        for part, rows in zip(parts, (slice(kept), slice(kept, None)), strict=True):
            part.append((inputs[rows].astype(np.float32), labels[rows], names[rows]))
    train, test = (
        dict(zip(("x", "y", "device"), map(np.concatenate, zip(*part, strict=True)), strict=True)) for part in parts
    )
    return train, test


def main() -> None:
    """Write `train.npz` and `test.npz` into the folder that the command line names."""
    folder = Path(sys.argv[1])
    folder.mkdir(parents=True, exist_ok=True)
    for name, columns in zip(("train", "test"), generate(), strict=True):
        np.savez(folder / f"{name}.npz", x=columns["x"], y=columns["y"], device=columns["device"])


if __name__ == "__main__":
    main()
