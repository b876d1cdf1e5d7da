"""The model of a lesson, which all tests share."""

from __future__ import annotations

import shutil
import tempfile
from pathlib import Path

from fedbus.agents.tools.lesson.model_folder import prepare
from fedbus.artifacts.options import FEW_PHOTOS_MODEL
from tests.conftest import BuiltOnce
from tests.hub import hub_model


def lesson_model(built_once: BuiltOnce) -> Path:
    """Return the copy of a prepared folder, as a teacher carries it to school. The original no longer exists."""

    def fill(copy: Path) -> None:
        with hub_model(FEW_PHOTOS_MODEL), tempfile.TemporaryDirectory() as original:
            prepare(Path(original), report=print)
            shutil.copytree(original, copy, symlinks=True, dirs_exist_ok=True)

    return built_once("lesson-model", fill)
