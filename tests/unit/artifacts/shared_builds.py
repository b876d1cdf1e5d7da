"""Artifacts that the tests of several files read. Each takes many seconds to build, and is built once."""

from __future__ import annotations

from pathlib import Path

import torch

from fedbus.artifacts.building.build import build_artifacts
from fedbus.artifacts.manifest import STEP, STEP_HALF
from fedbus.artifacts.options import BuildOptions
from fedbus.artifacts.sources.image_classifier import ImageModel
from tests.conftest import BuiltOnce
from tests.unit.artifacts.conftest import tiny_model
from tests.unit.artifacts.zoo import MODULES


def module_artifacts(built_once: BuiltOnce, name: str) -> Path:
    """Return the artifacts that train all parameters of one of the ``MODULES``, in float32 and float16."""

    def build(folder: Path) -> None:
        torch.manual_seed(0)
        build_artifacts(MODULES[name](), BuildOptions("full", engines=(STEP, STEP_HALF)), folder, command="test")

    return built_once(f"module {name}", build)


def wide_vit() -> ImageModel:
    """Return a model so wide that weights make up most of its files."""
    model = tiny_model(hidden_size=128, intermediate_size=256)
    return ImageModel(model, "wide", (0.5, 0.4, 0.3), (0.5, 0.5, 0.25), "MIT")


def int8_artifacts(built_once: BuiltOnce) -> Path:
    """Return the artifacts that train the last layer of ``wide_vit``, whose backbone is stored as int8."""
    options = BuildOptions("last-1", engines=(STEP,), backbone_dtype="int8")
    return built_once("wide-int8", lambda folder: build_artifacts(wide_vit(), options, folder, command="test"))
