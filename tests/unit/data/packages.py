"""Make a package missing for the child process that reads files."""

from __future__ import annotations

from pathlib import Path

import pytest


def hide_package(name: str, folder: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    """Put a module that cannot be imported first on the module path, which the child takes over."""
    (folder / "hidden").mkdir()
    (folder / "hidden" / f"{name}.py").write_text("raise ModuleNotFoundError(name=__name__)")
    monkeypatch.syspath_prepend(folder / "hidden")
