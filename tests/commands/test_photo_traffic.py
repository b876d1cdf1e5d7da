"""Account for every byte that a site with photos sends, as a proxy records it over two rounds."""

from __future__ import annotations

import base64
import hashlib
import json
import re
from collections.abc import Iterator, Sequence
from pathlib import Path
from typing import Any

import numpy as np
import pytest
from websockets.frames import Opcode

from fedbus.agents.core.client_protocol.frames import parse_client_message, parse_whole
from fedbus.agents.core.learning.class_sums import HeadShape, unit_rows
from fedbus.agents.core.learning.integer_sums import UNIT
from fedbus.agents.core.schemas.events import ModelEvaluated, SiteEvaluation, UserJoined
from fedbus.agents.core.schemas.real_users import PROBLEMS, SiteStatus
from fedbus.agents.runtime.address import PROCESS_HEADER
from fedbus.class_sums.taught import TaughtSums
from fedbus.labels.label_list import LabelList
from fedbus.sites.photos.review_page import list_file
from tests.chaos.proxy import proxy
from tests.commands.conftest import Shell
from tests.commands.photo_federation import PhotoFederation
from tests.support.photo_sites import CLASSES, photo, write_photos
from tests.support.recorded_traffic import Request, Traffic
from tests.support.tiny_siglip import WIDTH

pytestmark = pytest.mark.large
FIRST_PHOTOS, ALL_PHOTOS = 45, 58
SHAPE = HeadShape(len(CLASSES), WIDTH)
DIGEST = "[0-9a-f]{64}"
READING = rf"/ws|/objects/{DIGEST}|(/site/runs\?(known=[0-9a-f]*&)?|/runs/parts/events\?wait=0&since=0&)protocol=\d+"
HEADERS = {
    "host": r"127\.0\.0\.1:\d+",
    "accept": r"\*/\*|text/event-stream",
    "accept-encoding": "identity|gzip(, [a-z]+)*",
    "connection": "keep-alive|Upgrade",
    "user-agent": r"python-httpx2?/[\d.]+|Python/[\d.]+ websockets/[\d.]+",
    "content-type": "application/json",
    "content-length": r"\d+",
    "upgrade": "websocket",
    "sec-websocket-key": "[A-Za-z0-9+/]{22}==",
    "sec-websocket-version": "13",
    PROCESS_HEADER.lower(): "[0-9a-f]{32}",
}
MESSAGES = {"/site/joined": UserJoined, "/site/evaluations": SiteEvaluation, "/site/status": SiteStatus}
FIELDS = {
    "/site/status": {"withheld"},
    "/site/joined": {"run", "user", "problem"},
    "/site/evaluations": {"run", "round", "user", "model", "measure", "photos", "teacher", "own", "shared"},
    "hello": {"protocol", "token", "client", "engine", "several", "objects", "protection", "class_sums", "weights"},
    "ready": {"tasks"},
    "progress": {"lease", "phase", "images_seen"},
    "task.failed": {"lease", "reason", "refuses_run"},
    "update": {"lease", "upload", "sha256", "examples", "trained_images", "mismatched_images", "own_examples"}
    | {"predictions", "platform"},
    "ping": set(),
    "leave": set(),
}
"""For each message, the fields that may differ from the defaults of its schema."""


def fields_of(value: dict[str, Any]) -> dict[str, Any]:
    """Return the innermost fields."""
    found = {}
    for name, inner in value.items():
        found |= fields_of(inner) if isinstance(inner, dict) else {name: inner}
    return found


def checked(kind: str, message: Any, sent: bytes) -> dict[str, Any]:
    """Return the fields of a message, which must be all that its bytes contain."""
    assert message.model_dump_json().encode() == sent
    fields = fields_of(message.model_dump(mode="json", exclude_defaults=True))
    assert fields.keys() <= FIELDS[kind]
    return fields


def check_request(request: Request, token: str) -> None:
    for name, value in request.headers.items():
        assert value == f"Bearer {token}" if name == "authorization" else re.fullmatch(HEADERS[name], value), name
    if request.method == "GET":
        assert re.fullmatch(READING, request.target)
        assert request.body == b""
        return
    path = re.fullmatch(r"(/site/\w+)\?protocol=\d+", request.target)[1]
    checked(path, MESSAGES[path].model_validate_json(request.body), request.body)


def checked_updates(traffic: Traffic) -> Iterator[TaughtSums]:
    """Check all frames, and yield the sums in them."""
    for frame in traffic.frames:
        assert frame.fin
        data = bytes(frame.data)
        if frame.opcode is Opcode.TEXT:
            message = parse_client_message(data.decode())
            fields = checked(message.type, message, data)
            assert fields.get("reason") in (None, PROBLEMS["undecided"], "it is still reading its photos")
            assert not fields.get("images_seen")
        elif frame.opcode is Opcode.BINARY:
            message, values = parse_whole(data)
            fields = checked("update", message, data[data.index(b'{"type"') : -len(values)])
            assert len(values) == 8 * TaughtSums.size(SHAPE)
            taught = TaughtSums.read(np.frombuffer(values, "<i8"), SHAPE)
            assert fields["sha256"] == hashlib.sha256(values).hexdigest()
            assert fields["examples"] == fields["trained_images"] == taught.photos
            assert (fields["predictions"], fields["mismatched_images"]) == ([], 0)
            yield taught
        elif frame.opcode is Opcode.CLOSE:
            # After its code, it may repeat the gateway's reason.
            assert data[2:] in (b"", b"goodbye")
        else:
            # A ping or a pong has four random bytes.
            assert len(data) <= 4


def spellings(secret: bytes) -> list[bytes]:
    """Return the bytes as they would appear in a longer text: plain, in hex, and in Base64 at each alignment."""
    in_base64 = [base64.b64encode(secret[start:][: (len(secret) - start) // 3 * 3]) for start in range(3)]
    url_safe = [text.translate(bytes.maketrans(b"+/", b"-_")) for text in in_base64]
    return [secret, secret.hex().encode(), *in_base64, *url_safe]


def secrets_of(album: Path, ids: Sequence[str], units: np.ndarray) -> Iterator[bytes]:
    yield from (name.encode(coding) for name in (album.name, "photo-00") for coding in ("utf-8", "utf-16-le"))
    yield from (b"\x89PNG\r\n", b"\xff\xd8\xff\xe0\0\x10JFIF")
    yield from (photo(number).tobytes()[:12] for number in range(ALL_PHOTOS))
    yield from (hashlib.sha256(file.read_bytes()).digest()[:8] for file in album.iterdir())
    yield from (photo_id[:12].encode() for photo_id in ids)
    yield from (vector.astype("<f2").tobytes()[:12] for vector in units)


def basis_of(vectors: np.ndarray) -> np.ndarray:
    """Return orthonormal rows that span these rows, apart from the rounding to fixed point."""
    _, strengths, directions = np.linalg.svd(vectors, full_matrices=False)
    return directions[strengths > 100 / UNIT]


def distances(vectors: np.ndarray, basis: np.ndarray) -> np.ndarray:
    return np.linalg.norm(vectors - vectors @ basis.T @ basis, axis=1)


async def test_a_site_sends_only_the_sums_of_groups_and_four_counts(shell: Shell) -> None:
    federation = await PhotoFederation.with_photos(shell, bern=range(FIRST_PHOTOS))
    album = shell.folder / federation.data_of("bern")
    async with proxy(federation.url.removeprefix("http://")) as recorder:
        recorder.keeps = True
        bern = await federation.join("bern", asks=True, url=f"http://{recorder.address}")
        await federation.teach("parts")
        await federation.until("parts", UserJoined, problem="undecided")
        await shell.run("site", "approve", "parts", "--out", "bern")
        await federation.until("parts", ModelEvaluated, round=1)
        federation.label("bern", range(5, 12))
        write_photos(album, range(FIRST_PHOTOS, ALL_PHOTOS))
        await federation.next_model("parts", 2)
        await federation.until("parts", ModelEvaluated, round=2)
        await bern.stop()
    traffic = Traffic.of(recorder.passed)

    for request in traffic.requests:
        check_request(request, federation.tokens["bern"])
    first, second = checked_updates(traffic)
    posted = [json.loads(request.body) for request in traffic.requests if request.body]
    assert posted == [entry["message"] for entry in federation.sent("bern") if entry["to"] != "/ws"]

    with LabelList(list_file(shell.folder / "bern")).opened() as store:
        answers = store.answers()
    features = np.array([np.frombuffer(base64.b64decode(answer.embedding), "<f2") for answer in answers.values()])
    assert features.shape == (ALL_PHOTOS, WIDTH)
    everything = repr([(request.target, request.headers) for request in traffic.requests]).encode()
    everything += b"".join([*(request.body for request in traffic.requests), *(it.data for it in traffic.frames)])
    for secret in secrets_of(album, [*answers], features):
        assert not any(spelling in everything for spelling in spellings(secret)), secret

    assert 0 < len(basis_of(first.sums.gram)) <= FIRST_PHOTOS // 10
    assert (first.confirmed.tolist(), second.confirmed.tolist()) == ([0, 0, 0], [1, 1, 1])
    both = basis_of(np.vstack([rows for it in (first, second) for rows in (it.sums.gram, it.sums.by_class)]))
    assert len(basis_of(first.sums.gram)) < len(both) <= ALL_PHOTOS // 10
    units = unit_rows(features.astype(np.float64))
    # The mean of all photos is among what the sums tell. Its distance is only that of rounding to 16 bits.
    (of_rounding,) = distances(units.mean(axis=0, keepdims=True), both)
    assert of_rounding < 2e-4
    assert distances(units, both).min() > 2e-3
