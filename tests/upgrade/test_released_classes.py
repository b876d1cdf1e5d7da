"""A run of c3590a83f with own classes still replays, and its model and its paid labels serve today's version."""

from __future__ import annotations

import json

import pytest

from tests.commands.conftest import Shell
from tests.commands.conftest import shell as shell
from tests.commands.test_main_job import KNOWN, write_classifier, write_photos
from tests.conftest import BuiltOnce
from tests.unit.agents.labeller.label_server import label_server
from tests.upgrade.releases import TODAY, released

pytestmark = [pytest.mark.upgrade, pytest.mark.timeout(600)]
CLASSES = ("apple", "leek", "plum")
DEMO = f"demo --model vit --data photos --classes {','.join(CLASSES)} --labeller openai --clients native:1 --users 2"


async def test_a_run_with_own_classes_replays_and_pays_for_no_label_again(shell: Shell, built_once: BuiltOnce) -> None:
    write_photos(shell.folder / "photos")
    write_classifier(shell.folder / "vit", KNOWN)
    with label_server(*CLASSES) as server:
        variables = {
            "OPENAI_API_KEY": "key-1",
            "OPENAI_BASE_URL": server.url,
            "XDG_CACHE_HOME": str(shell.folder / "cache"),
        }
        await released("c3590a83f", built_once).run(shell, f"{DEMO} --out before", **variables)
        paid = len(server.requests)
        await TODAY.run(shell, f"{DEMO} --out after", **variables)
        assert len(server.requests) == paid > 0

    assert "identical to the recorded one" in await shell.run("replay", "before")
    await shell.run("report", "before", "-o", "reported")
    before, reported = (
        json.loads((shell.folder / name / "report.json").read_text()) for name in ("before", "reported")
    )
    assert reported["final"]["accuracy"] == before["final"]["accuracy"]
    assert reported["final"]["model_sha256"] == before["final"]["model_sha256"]
