"""Recognise that transformers has refused to run the Python code that comes with a model or tokenizer.

Such code could do anything on this machine. So every call of a loader passes ``trust_remote_code=False``, without which
transformers asks on the terminal.
"""

from __future__ import annotations

NEEDS_OWN_CODE = "needs its own code, which fedbus never runs"


def is_refused_code(error: BaseException) -> bool:
    """Return whether an error of transformers is that refusal. Its text advises an argument that fedbus lacks."""
    return isinstance(error, ValueError) and "trust_remote_code" in str(error)
