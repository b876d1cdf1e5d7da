"""The server of ``fedbus data labels review`` answers only its own page."""

from __future__ import annotations

import io
from collections.abc import AsyncIterator
from pathlib import Path

import httpx2
import pytest
from PIL import Image
from typer.testing import CliRunner

from fedbus.cli.datasets.labels import app
from fedbus.labels import routes
from fedbus.labels.errors import LabelListError
from fedbus.labels.label_list import LabelList
from fedbus.labels.messages import MAX_CORRECTIONS, Review
from fedbus.labels.photos import photo_id
from fedbus.labels.server import application, review_page
from tests.support.label_lists import NAME, listed, random_photos

PHOTOS = random_photos(3)
FIRST = photo_id(PHOTOS[0].pixels)
CORRECTION = {"photo": FIRST, "label": "leek"}


@pytest.fixture
async def client() -> AsyncIterator[httpx2.AsyncClient]:
    transport = httpx2.ASGITransport(application(await listed(PHOTOS), "secret"))
    headers = {"authorization": "Bearer secret"}
    async with httpx2.AsyncClient(transport=transport, base_url="http://127.0.0.1:1", headers=headers) as opened:
        yield opened


async def corrections(client: httpx2.AsyncClient) -> list[str | None]:
    return [photo.correction for photo in Review.model_validate((await client.get("/labels")).json()).photos]


@pytest.mark.parametrize(
    ("header", "value", "status"),
    [
        ("authorization", "", 401),
        ("authorization", "Bearer other", 401),
        ("origin", "http://127.0.0.1:2", 403),
        ("host", "shop.example", 400),
    ],
)
async def test_strangers_are_refused(client: httpx2.AsyncClient, header: str, value: str, status: int) -> None:
    for method, path in (("GET", "/labels"), ("GET", f"/labels/{FIRST}"), ("POST", "/labels")):
        response = await client.request(method, path, json={"corrections": [CORRECTION]}, headers={header: value})
        assert response.status_code == status
    assert await corrections(client) == [None, None, None]


async def test_a_request_is_saved_whole_or_not_at_all(client: httpx2.AsyncClient) -> None:
    for refused in ([CORRECTION, {"photo": "0" * 16, "label": "leek"}], [CORRECTION] * (MAX_CORRECTIONS + 1)):
        assert (await client.post("/labels", json={"corrections": refused})).status_code == 400
    assert await corrections(client) == [None, None, None]
    assert (await client.post("/labels", json={"corrections": [CORRECTION] * MAX_CORRECTIONS})).status_code == 200
    assert await corrections(client) == ["leek", None, None]
    assert (await client.get("/labels")).json()["photos"][0]["runners_up"] == ["pear"]
    assert Image.open(io.BytesIO((await client.get(f"/labels/{FIRST}")).content)).size == (32, 32)


async def test_a_mistake_in_the_file_does_not_stop_the_page(client: httpx2.AsyncClient) -> None:
    path = LabelList.of_folder(NAME).path
    path.write_text(path.read_text().replace(",pear,", ",aple,", 1))
    saved = await client.post("/labels", json={"corrections": [CORRECTION]})
    assert "aple" in saved.json()["problem"]
    path.write_text(path.read_text().replace("aple", "apple"))
    assert await corrections(client) == ["leek", "apple", None]


async def test_a_list_that_is_too_long_names_its_file(
    client: httpx2.AsyncClient, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(routes, "MAX_PHOTOS", len(PHOTOS))
    assert (await client.get("/labels")).status_code == 200
    monkeypatch.setattr(routes, "MAX_PHOTOS", len(PHOTOS) - 1)
    assert f"{NAME}.csv" in (await client.get("/labels")).text


def test_the_command_creates_no_list_for_a_wrong_path(tmp_path: Path) -> None:
    result = CliRunner().invoke(app, ["review", str(tmp_path / "shop.csv")])
    assert isinstance(result.exception, LabelListError)
    assert list(tmp_path.iterdir()) == []


async def test_a_second_review_of_a_list_is_refused() -> None:
    labels = await listed(PHOTOS)
    async with review_page(labels):
        with pytest.raises(LabelListError, match="another command"):
            await review_page(labels).__aenter__()
