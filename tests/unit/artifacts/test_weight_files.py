"""Merging, storing and rounding weights, compared with the plain computation."""

from __future__ import annotations

import json
from pathlib import Path

import numpy as np
import pytest

from fedbus.artifacts.errors import ModelExportError
from fedbus.artifacts.lora_weights import complete_weights, merge_lora
from fedbus.artifacts.manifest import FOLDED_PREFIX
from fedbus.artifacts.model_specs import TargetScale
from fedbus.artifacts.options import LORA_SCALE
from fedbus.artifacts.regression_targets import standardised_estimates, standardised_levels
from fedbus.artifacts.tensor_files import MappedTensors, write_tensors


def _random(*shape: int) -> np.ndarray:
    return np.random.default_rng(shape).normal(size=shape).astype(np.float32)


@pytest.mark.parametrize("kernel", [(), (3, 2)])
def test_a_merged_layer_computes_what_the_layer_and_its_adapter_do(kernel: tuple[int, ...]) -> None:
    weight, a, b = _random(4, 5, *kernel), _random(2, 5, *kernel), _random(4, 2, *(1 for _ in kernel))
    patch = _random(5, *kernel).ravel()
    plain = {"l.weight": weight, "l.bias": _random(4)}
    adapted = plain | {"l.lora_A.weight": a, "l.lora_B.weight": b, f"{FOLDED_PREFIX}mask": _random(3)}
    expected = weight.reshape(4, -1) @ patch + LORA_SCALE * b.reshape(4, 2) @ (a.reshape(2, -1) @ patch)
    merged = merge_lora(adapted)
    assert merged.keys() == plain.keys()
    np.testing.assert_allclose(merged["l.weight"].reshape(4, -1) @ patch, expected, rtol=1e-4)

    # An adapter that is only added for completeness changes nothing.
    completed = complete_weights({"l.weight": 2 * weight}, adapted)
    assert completed.keys() == adapted.keys()
    np.testing.assert_equal(merge_lora(completed), plain | {"l.weight": 2 * weight})
    for wrong in ({"l.lora_B.weight": b[:, :1]}, {"l.weight": weight[:, :1]}):
        with pytest.raises(ModelExportError):
            merge_lora(adapted | wrong)


def test_written_tensors_are_read_back_by_rows_as_float32(tmp_path: Path) -> None:
    tensors = {"transposed": _random(2, 3).T, "half": _random(3, 5).astype(np.float16)}
    path = tmp_path / "model.safetensors"
    write_tensors(path, tensors)
    assert path.stat().st_mode & 0o777 == 0o644
    mapped = MappedTensors(path)
    for name, values in tensors.items():
        np.testing.assert_array_equal(mapped.floats(name), values.astype(np.float32), strict=True)
        np.testing.assert_array_equal(mapped.floats(name, [2, 0]), values[[2, 0]])


def test_bfloat16_is_the_upper_half_of_a_float32(tmp_path: Path) -> None:
    header = json.dumps({"__metadata__": {"a": "b"}, "w": {"dtype": "BF16", "shape": [2], "data_offsets": [0, 4]}})
    path = tmp_path / "model.safetensors"
    path.write_bytes(len(header).to_bytes(8, "little") + header.encode() + bytes.fromhex("c03f 20c1"))
    assert MappedTensors(path).floats("w").tolist() == [1.5, -10]


def test_an_estimate_is_recovered_below_between_and_above_the_levels() -> None:
    levels = standardised_levels(["2", "8", "22"], TargetScale(mean=10, deviation=4))
    assert levels.tolist() == [-2, -0.5, 3]
    estimates = np.array([-20, -2.25, -2, -1.5, 0.75, 3, 12], np.float32)
    assert standardised_estimates(-((estimates[:, None] - levels) ** 2), levels).tolist() == estimates.tolist()
