"""A site with nothing but ``fedbus-site[photos]`` reviews its photos, gets the model, and applies it."""

from __future__ import annotations

import io
import re
import sys
import zipfile
from importlib.metadata import Distribution, distribution
from pathlib import Path

import httpx2
import pytest
from packaging.requirements import Requirement

from fedbus.agents.gateway.site_wheel import pack_site_wheel
from tests.commands.conftest import Running, Shell
from tests.commands.conftest import shell as shell
from tests.commands.photo_federation import PhotoFederation, rows_of
from tests.support.photo_sites import class_of

pytestmark = pytest.mark.large


def install_with_links(folder: Path) -> None:
    """Unpack the wheel, and link the packages of this environment that its extra requires. That needs no index."""
    zipfile.ZipFile(io.BytesIO(pack_site_wheel().content)).extractall(folder)
    (site,) = Distribution.discover(path=[str(folder)])
    waiting = [(site, {"photos"})]
    while waiting:
        requiring, extras = waiting.pop()
        for requirement in map(Requirement, requiring.requires or ()):
            if requirement.marker and not any(requirement.marker.evaluate({"extra": each}) for each in ("", *extras)):
                continue
            required = distribution(requirement.name)
            waiting.append((required, requirement.extras))
            for name in {file.parts[0] for file in required.files} - {"..", "__pycache__"}:
                if not (folder / name).exists():
                    (folder / name).symlink_to(required.locate_file(name))


async def review(address: str, files: list[str]) -> None:
    """Load the page with all that it imports, and give these photos their true classes."""
    page, _, token = address.partition("#token=")
    async with httpx2.AsyncClient(base_url=page.removesuffix("review.html"), trust_env=False) as http:
        waiting = [httpx2.URL(page)]
        while waiting:
            response = (await http.get(url := waiting.pop())).raise_for_status()
            waiting += map(url.join, re.findall(r'(?:from|import|src=|href=)"(\./[^"]+)"', response.text))
        assert (await http.get("index.html")).status_code == 404

        http.headers["Authorization"] = f"Bearer {token}"
        ids = {photo["file"]: photo["id"] for photo in (await http.get("labels")).json()["photos"]}
        assert (await http.get(f"labels/{ids[files[0]]}")).headers["Content-Type"] == "image/jpeg"
        corrections = [{"photo": ids[file], "label": class_of(file)} for file in files]
        (await http.post("labels", json={"corrections": corrections})).raise_for_status()


async def test_a_site_reviews_trains_and_predicts_without_the_whole_fedbus(shell: Shell) -> None:
    federation = await PhotoFederation.with_photos(shell, bern=range(96))
    install_with_links(packages := shell.folder / "packages")

    async def start(line: str) -> Running:
        # With -S, Python does not see this environment.
        python = (sys.executable, "-S", "-P", "-m", "fedbus")
        return await shell.start_program(*python, *line.split(), PYTHONPATH=str(packages))

    async def output(line: str, *, code: int = 0) -> str:
        command = await start(line)
        assert await command.ended(within_s=60) == code, command.said
        return command.said

    bern = await start(
        f"site join {federation.url} --token {federation.tokens['bern']} --data bern-album -o bern --no-ask"
    )
    federation.sites["bern"] = bern
    await bern.says("is connected")
    await federation.teach("parts")
    await federation.has_model("bern", "parts", 1)
    await bern.says("review.html#token=")
    (address,) = set(re.findall(r"http://\S+/review\.html#token=[\w-]+", bern.said))
    assert address in await output("data labels review bern/_labels/photos.csv")
    await review(address, [f"photo-{number:04}.png" for number in range(6, 30)])
    await federation.next_model("parts", 2)
    await federation.has_model("bern", "parts", 2)

    assert "96 predictions" in await output("model predict bern/parts/model bern-album -o predictions.csv")
    assert all(row["class"] == class_of(row["file"]) for row in rows_of(shell.folder / "predictions.csv"))
    readme = (shell.folder / "bern/parts/model/README.md").read_text()
    assert set(re.findall(r"`fedbus (\w+ \w+)", readme)) == {"model predict"}
    assert "which the site's log states" in await output("model predict parts bern-album", code=1)
    for command in ("model export parts -o model", "data prepare bern-album", "data labels run bern-album"):
        assert "needs the whole fedbus" in await output(command, code=1)
