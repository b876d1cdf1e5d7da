"""Find the environment of onnxruntime's training build, which has no wheel for the Python of fedbus.

That build ends with version 1.19.2, and cannot load newer ONNX models. It also installs the same folder as the
maintained ``onnxruntime``. A separate environment lets fedbus use the newest Python and onnxruntime. The price is that
each step copies its batch through a pipe.
"""

import sys
from pathlib import Path

from fedbus.bus.process.systems import shell_line

PACKAGE = "onnxruntime-training-cpu"
ENVIRONMENT = Path(sys.prefix) / "ort-training"


def why_no_training_build() -> str | None:
    """Return why the training build is not available and how to get it, or None if it is available."""
    if (ENVIRONMENT / "bin/python").is_file() and any(ENVIRONMENT.glob("lib/*/site-packages/onnxruntime/training")):
        return None
    create = shell_line(["python3.12", "-m", "venv", str(ENVIRONMENT)])
    install = shell_line([str(ENVIRONMENT / "bin/pip"), "install", "--no-deps", "numpy", PACKAGE])
    return f"{PACKAGE} is not installed; it needs Python 3.11 or 3.12 on x86-64 Linux: {create} && {install}"
