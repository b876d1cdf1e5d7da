"""Only machines with OpenVINO and its fast instructions get a runtime."""

from __future__ import annotations

from importlib import metadata
from pathlib import Path

import pytest

from fedbus.artifacts.engines import runtimes

FAST = "flags : avx2 avx512f avx512_vnni avx512_bf16"


@pytest.mark.parametrize(
    ("cpu_info", "version", "expected"),
    [
        (FAST, "2026.5.1", "openvino 2026.5.1"),
        (f"{FAST} amx_bf16", "2026.5.1", "openvino 2026.5.1 with AMX"),
        (FAST, None, None),
        ("flags : avx2 avx512f", "2026.5.1", None),
        ("flags : avx2 avx512f avx512_vnni", "2026.5.1", None),
        ("Features : asimd bf16 i8mm", "2026.5.1", None),
        (None, "2026.5.1", None),
    ],
)
def test_the_runtime_depends_on_processor_and_package(
    cpu_info: str | None, version: str | None, expected: str | None, tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    def version_of(package: str) -> str:
        if version is None:
            raise metadata.PackageNotFoundError(package)
        return version

    if cpu_info:
        (tmp_path / "cpuinfo").write_text(f"processor : 0\n{cpu_info}\n")
    monkeypatch.setattr(runtimes, "_CPU_INFO", tmp_path / "cpuinfo")
    monkeypatch.setattr(metadata, "version", version_of)
    assert runtimes.machine_runtime.__wrapped__() == expected
