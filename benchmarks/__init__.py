"""Benchmarks of fedbus. Most compare it with a reference that is measured in the same run."""

import os

# Some machines forbid Python to keep compiled modules. Each start that is timed would then include their compilation.
os.environ.pop("PYTHONDONTWRITEBYTECODE", None)
