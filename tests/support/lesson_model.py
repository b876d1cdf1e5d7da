"""The model of a lesson, which all tests share."""

from __future__ import annotations

import contextlib
import shutil
import sys
import tempfile
from collections.abc import Iterator
from pathlib import Path

import pytest

from fedbus.artifacts.options import FEW_PHOTOS_MODEL
from fedbus.lesson import model_folder
from tests.conftest import BuiltOnce
from tests.support.hub import hub_model


@contextlib.contextmanager
def only_for(*things: int) -> Iterator[None]:
    """Let a complete folder have only the artifacts for these numbers of things. Each takes 20 s to build."""
    with pytest.MonkeyPatch.context() as patch:
        patch.setattr(model_folder, "_FOLDERS", {count: model_folder._FOLDERS[count] for count in things})
        yield


def fedbus_only_for(things: int) -> tuple[str, ...]:
    """Return a ``fedbus`` command for which a folder is complete with the artifacts for this number of things."""
    program = f"""
from fedbus.cli.main import main
from fedbus.lesson import model_folder
model_folder._FOLDERS = {{{things}: model_folder._FOLDERS[{things}]}}
main()
"""
    return sys.executable, "-c", program


def lesson_model(built_once: BuiltOnce, *things: int) -> Path:
    """Return the copy of a prepared folder, as a teacher carries it to school. The original no longer exists."""

    def fill(copy: Path) -> None:
        with hub_model(FEW_PHOTOS_MODEL), only_for(*things), tempfile.TemporaryDirectory() as original:
            model_folder.prepare(Path(original), report=print)
            shutil.copytree(original, copy, symlinks=True, dirs_exist_ok=True)

    return built_once(f"lesson-model-{'-'.join(map(str, things))}", fill)
