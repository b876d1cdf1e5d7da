"""Run and train the models in an artifact folder with onnxruntime. No module here needs torch.

``step`` works with any onnxruntime package, and ``many_users`` is its version for simulations. ``ort_training`` needs
onnxruntime's training build, and ``converted`` runs the same files without it.
"""

from __future__ import annotations

import importlib.util
from pathlib import Path


def why_no_training_build() -> str | None:
    """Return the reason why the training build is not available, or None if it is installed.

    This does not import onnxruntime, whose ordinary package has the same import name.
    """
    package = importlib.util.find_spec("onnxruntime")
    folders = package.submodule_search_locations if package is not None else None
    if any((Path(folder) / "training").is_dir() for folder in folders or ()):
        return None
    return "onnxruntime-training-cpu is not installed; fedbus uses it only with Python 3.11 on x86-64 Linux"
