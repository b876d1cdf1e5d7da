"""Name the task types that both the manifests of artifacts and the settings of runs treat specially.

All task types are in ``agents/core/learning/task_types``.
"""

from __future__ import annotations

DEFAULT_TASK_TYPE = "image-classification"
"""Task type of a manifest or a run that names none."""
REGRESSION = "regression"
"""Task type of models that estimate a number."""
NEXT_TOKEN = "text"
"""Task type of models that predict the next token. Their classes are the tokens of a vocabulary."""
OWN_CODE = "code"
"""Task type of models for which fedbus has no ONNX graph, because a user's Python code trains and evaluates them."""
SURVIVAL = "survival"
"""Task type of fits that rank the times until an event."""
STUDY = "study"
"""Task type of a plan, whose analyses each have their own outcome."""
