"""The job with own classes works in an installation without the extra ``export``."""

from __future__ import annotations

import json
import os
import sys

import pytest

from tests.commands.conftest import ROOT, Shell
from tests.commands.test_main_job import KNOWN, write_photos
from tests.support.tiny_siglip import write_siglip

HIDE_PACKAGES = "import sys; sys.modules.update(dict.fromkeys(['onnxscript', 'peft', 'torch', 'transformers']))"
"""With this as ``sitecustomize.py``, no Python process finds these packages."""


@pytest.mark.quick
@pytest.mark.timeout(360)
async def test_siglip_teaches_learns_and_predicts_without_torch(shell: Shell) -> None:
    write_photos(shell.folder / "photos")
    write_siglip(shell.folder / "siglip")
    (shell.folder / "hiding").mkdir()
    (shell.folder / "hiding" / "sitecustomize.py").write_text(HIDE_PACKAGES)
    shell.environment["PYTHONPATH"] = os.pathsep.join([str(shell.folder / "hiding"), str(ROOT)])
    shell.environment["XDG_CACHE_HOME"] = str(shell.folder / "cache")

    async def run(command: str, code: int = 0) -> str:
        # A fork would have done its imports before the packages were hidden.
        running = await shell.start_program(sys.executable, "-m", "fedbus", *command.split())
        assert await running.ended(within_s=200) == code, running.said
        return running.said

    demo = f"demo --data photos --classes {','.join(KNOWN)} --labeller model:siglip --clients native:1"
    await run(f"{demo} --model siglip --out out")
    assert json.loads((shell.folder / "out" / "report.json").read_text())["held_out_images"] == 6
    await run("model export out -o exported")
    predicted = await run("model predict exported photos/0.png")
    assert any(name in predicted for name in KNOWN)
    assert "identical to the recorded one" in await run("replay out")

    (shell.folder / "vit").mkdir()
    (shell.folder / "vit" / "config.json").write_text('{"model_type": "vit"}')
    assert "torch>=" in await run(f"{demo} --model vit --out refused", code=1)
