"""Checkpoints of onnxruntime's training API can be read without onnxruntime."""

from __future__ import annotations

import subprocess
import sys
from pathlib import Path

import numpy as np
import pytest

from fedbus.artifacts.default_task import DEFAULT_DIRECTORY
from fedbus.artifacts.errors import ModelExportError
from fedbus.artifacts.manifest import load_manifest
from fedbus.artifacts.ort_training.checkpoint import read_checkpoint

MANIFEST = load_manifest(DEFAULT_DIRECTORY)
SHIPPED = DEFAULT_DIRECTORY / MANIFEST.files["checkpoint"].path


def test_a_checkpoint_has_all_parameters_with_the_initial_trainable_ones() -> None:
    parameters = read_checkpoint(SHIPPED)
    trained = np.concatenate([parameters[tensor.name].reshape(-1) for tensor in MANIFEST.trainable])
    assert np.array_equal(trained, np.fromfile(DEFAULT_DIRECTORY / MANIFEST.files["trainable"].path, "<f4"))
    assert all(parameters[tensor.name].shape == tensor.shape for tensor in MANIFEST.trainable)
    assert sum(value.size for value in parameters.values()) == MANIFEST.model.parameters_total


def test_reading_a_checkpoint_does_not_import_onnxruntime() -> None:
    code = (
        "import sys, pathlib, fedbus.artifacts.ort_training.checkpoint as c;"
        f"c.read_checkpoint(pathlib.Path({str(SHIPPED)!r})); sys.exit('onnxruntime' in sys.modules)"
    )
    assert subprocess.run([sys.executable, "-c", code], timeout=60, check=False).returncode == 0


@pytest.mark.parametrize("kept", [0, 7, 8, 200, SHIPPED.stat().st_size // 2])
def test_a_truncated_checkpoint_is_rejected(kept: int, tmp_path: Path) -> None:
    (tmp_path / "checkpoint").write_bytes(SHIPPED.read_bytes()[:kept])
    with pytest.raises(ModelExportError, match="the checkpoint cannot be read"):
        read_checkpoint(tmp_path / "checkpoint")


def test_a_damaged_checkpoint_never_raises_an_untyped_error(tmp_path: Path) -> None:
    content, path, rejected = bytearray(SHIPPED.read_bytes()), tmp_path / "checkpoint", 0
    for offset in range(400):
        damaged = content.copy()
        damaged[offset] ^= 0xFF
        path.write_bytes(damaged)
        try:
            read_checkpoint(path)
        except ModelExportError:
            rejected += 1
    assert rejected > 100
