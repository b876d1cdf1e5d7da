"""Account for every byte that a site in a browser sends, as a proxy has recorded it."""

from __future__ import annotations

import hashlib
import json
import re
from collections.abc import Iterable, Iterator
from dataclasses import dataclass
from pathlib import Path
from typing import Any

import numpy as np
from playwright.async_api import Page
from websockets.frames import Opcode

from fedbus.agents.core.client_protocol.frames import parse_whole
from fedbus.agents.core.learning.class_sums import unit_rows
from fedbus.class_sums.taught import TaughtSums
from tests.commands.test_photo_traffic import DIGEST, SHAPE, basis_of, distances, fields_of, spellings
from tests.support.recorded_traffic import Request, Traffic

_DEVICE = r"process=[\w-]{16}"
_READING = (
    r"/site\.html(\?site=[a-z]+)?|/icon\.svg|/fedbus-tab\.zip|/assets/(python-\w+/)?[\w.-]+|/[\w/-]+\.(wasm|mjs)"
    rf"|/ws\?{_DEVICE}|/objects/{DIGEST}|/runs/parts/rounds/\d+/model\.zip"
    rf"|/(site/runs|runs/parts/events)\?((known=[0-9a-f]*|wait=\d+|since=\d+|protocol=\d+|{_DEVICE})(&|$))+"
)
_HEADERS_OF_THE_BROWSER = (
    "host|connection|upgrade|origin|pragma|cache-control|user-agent|content-length|if-none-match|if-modified-since"
    "|upgrade-insecure-requests|accept(-encoding|-language)?|sec-.*"
)
_HEADERS_OF_THE_PAGE = {"content-type": "application/json", "last-event-id": r"\d+"}
_FIELDS = {
    "/site/joined": {"run", "user", "problem"},
    "/site/rounds": {"run"},
    "/site/evaluations": {"run", "round", "user", "model", "measure", "photos", "teacher", "own", "shared", "problem"},
    "hello": {"protocol", "token", "client", "engine", "protection", "class_sums", "weights"},
    "ready": {"tasks"},
    "update": {"lease", "upload", "sha256", "examples", "trained_images", "own_examples", "platform"},
    "ping": set(),
    "leave": set(),
}
"""For each message, the fields that may have a value."""
_READ_RECORD = """async () => {
  const done = (request) => new Promise((resolve) => (request.onsuccess = () => resolve(request.result)));
  const { name } = (await indexedDB.databases()).find(({ name }) => name.startsWith('fedbus.site'));
  const database = await done(indexedDB.open(name));
  const all = (store) => done(database.transaction(store).objectStore(store).getAll());
  const lists = async (store) => (await all(store)).map((values) => [...values]);
  const record = { files: await all('files'), features: await lists('features'), sketches: await lists('sketches') };
  database.close();
  return record;
}"""


@dataclass(frozen=True)
class Secrets:
    """What a tab knows of its photos. ``features`` are [photos, width]."""

    files: list[dict[str, str]]
    features: np.ndarray
    sketches: list[bytes]

    @classmethod
    async def of(cls, page: Page) -> Secrets:
        record = await page.evaluate(_READ_RECORD)
        return cls(record["files"], np.array(record["features"], np.float32), [*map(bytes, record["sketches"])])

    def __iter__(self) -> Iterator[bytes]:
        yield from (b"\x89PNG\r\n", b"\xff\xd8\xff\xe0\0\x10JFIF")
        for file in self.files:
            yield from (Path(file["name"]).stem.encode(coding) for coding in ("utf-8", "utf-16-le"))
            yield from (file["photo"][:12].encode(), bytes.fromhex(file["photo"]), file["content"][:12].encode())
        yield from (sketch[:24] for sketch in self.sketches)
        for vector in (*self.features, *unit_rows(self.features)):
            yield from (vector.astype(kind).tobytes()[:12] for kind in ("<f2", "<f4"))


def messages_in(traffic: Traffic, token: str) -> list[tuple[str, dict[str, Any]]]:
    """Check all requests and frames, and return the kinds and the filled fields of the messages in them."""
    messages = []
    for request in traffic.requests:
        _check_request(request, token)
        if request.method == "POST":
            messages.append((request.target.partition("?")[0], json.loads(request.body)))
    for frame in traffic.frames:
        data = bytes(frame.data)
        if frame.opcode is Opcode.TEXT:
            message = json.loads(data)
            messages.append((message.pop("type"), message))
        elif frame.opcode is Opcode.BINARY:
            _, values = parse_whole(data)
            message = json.loads(data[data.index(b"{") : -len(values)])
            assert message["sha256"] == hashlib.sha256(values).hexdigest()
            messages.append((message.pop("type"), message))
        else:
            # A ping or a pong has four random bytes, and a close its code and the gateway's reason.
            assert len(data) <= 4 or (frame.opcode, data[2:]) == (Opcode.CLOSE, b"goodbye"), frame
    filled = [(kind, {name: it for name, it in fields_of(message).items() if it}) for kind, message in messages]
    for kind, fields in filled:
        assert fields.keys() <= _FIELDS[kind], (kind, fields)
    return filled


def _check_request(request: Request, token: str) -> None:
    for name, value in request.headers.items():
        if name == "authorization":
            assert value == f"Bearer {token}"
        elif re.fullmatch(_HEADERS_OF_THE_BROWSER, name):
            assert token not in value
        else:
            assert re.fullmatch(_HEADERS_OF_THE_PAGE[name], value), name
    if request.method == "POST":
        assert re.fullmatch(rf"/site/\w+\?protocol=\d+&{_DEVICE}", request.target), request.target
    else:
        assert (request.method, request.body) == ("GET", b"")
        assert re.fullmatch(_READING, request.target), request.target


def sums_in(traffic: Traffic) -> list[TaughtSums]:
    uploads = [parse_whole(bytes(frame.data))[1] for frame in traffic.frames if frame.opcode is Opcode.BINARY]
    assert all(len(values) == 8 * TaughtSums.size(SHAPE) for values in uploads)
    return [TaughtSums.read(np.frombuffer(values, "<i8"), SHAPE) for values in uploads]


def check_secrets_stay(traffic: Traffic, secrets: Secrets, names: Iterable[str]) -> None:
    """Check that no secret and none of these names has left, and that all sums together give no photo's features."""
    everything = repr([(request.target, request.headers) for request in traffic.requests]).encode()
    everything += b"".join([*(request.body for request in traffic.requests), *(it.data for it in traffic.frames)])
    for secret in (*secrets, *(name.encode() for name in names)):
        assert not any(spelling in everything for spelling in spellings(secret)), secret
    spanned = basis_of(np.vstack([rows for it in sums_in(traffic) for rows in (it.sums.gram, it.sums.by_class)]))
    assert 0 < len(spanned) <= len(secrets.features) // 10
    units = unit_rows(secrets.features.astype(np.float64))
    # The mean of all photos is among what the sums tell, which shows that these are the tab's features.
    assert distances(units.mean(axis=0, keepdims=True), spanned)[0] < 2e-4
    assert distances(units, spanned).min() > 2e-3
