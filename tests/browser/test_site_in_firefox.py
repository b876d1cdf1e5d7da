"""An owner with Firefox gets from the link to the shared model, and loses nothing in a reload."""

from __future__ import annotations

import asyncio
import csv
import json
from pathlib import Path

import pytest

from tests.browser.in_firefox import firefox
from tests.browser.test_sites_page import shell as shell
from tests.commands.conftest import Shell
from tests.commands.photo_federation import PhotoFederation
from tests.support.photo_sites import class_of
from tests.support.site_tab import link_of

pytestmark = [pytest.mark.asyncio(loop_scope="session"), pytest.mark.full, pytest.mark.timeout(600)]
SCRIPT = Path(__file__).with_name("firefox_site.mjs")
LABELS = 20


async def test_an_owner_with_firefox_teaches_the_shared_model(shell: Shell) -> None:
    program = firefox()
    federation = await PhotoFederation.with_photos(shell, anna=range(60))
    await federation.teach("parts")
    album, token = shell.folder / federation.data_of("anna"), federation.tokens["anna"]
    truth = {file.name: class_of(file) for file in album.iterdir()}
    (classes := shell.folder / "classes.json").write_text(json.dumps(truth))

    words = (program, link_of(federation.url, token), album, classes, str(LABELS))
    node = await asyncio.create_subprocess_exec("node", SCRIPT, *words, stdout=asyncio.subprocess.PIPE)
    output, _ = await node.communicate()
    assert node.returncode == 0
    seen = json.loads(output)

    assert seen["thrown"] == []
    assert token not in seen["address"]
    assert seen["rounds"] == [1, 1]
    assert [*(await federation.model("parts", 1)).head.sites] == ["anna"]
    rows = [*csv.DictReader(seen["predictions"].splitlines())]
    labels = {row["file"]: row["your_label"] for row in rows if row["your_label"]}
    assert len(labels) == LABELS
    assert labels == {file: truth[file] for file in seen["labelled"]}
    # The teacher is wrong about a quarter of the photos.
    assert {row["file"]: row["class"] for row in rows} == truth
