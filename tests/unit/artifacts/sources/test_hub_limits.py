"""The hub limits the requests to its API and those for files separately."""

from __future__ import annotations

import hashlib
import threading
from collections.abc import Iterator
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer
from pathlib import Path
from types import SimpleNamespace

import numpy as np
import pytest
from huggingface_hub import close_session, constants
from safetensors.numpy import save

from fedbus.artifacts.errors import ExportError
from fedbus.artifacts.sources import hub
from fedbus.artifacts.sources.hub import (
    check_exists,
    download_weights,
    fetch_file,
    fetch_json,
    fetch_once,
    known_config,
    loading,
)

MODEL = "somebody/model"
WEIGHTS = save({"bias": np.arange(3.0)})
FILES = {"config.json": b'{"model_type": "vit"}', "model.safetensors": WEIGHTS, "other.json": b"{}"}


@pytest.fixture
def limited(monkeypatch: pytest.MonkeyPatch, tmp_path: Path) -> Iterator[list[str]]:
    """The starts of the paths that a hub on loopback answers with status 429. At first, these are those of its API."""
    paths = ["/api/"]

    class Hub(BaseHTTPRequestHandler):
        def do_HEAD(self) -> bytes:
            name = self.path.rpartition("/")[2]
            status, error, body = 200, "", FILES.get(name, b"")
            if self.path.startswith(tuple(paths)):
                status, body = 429, b""
            elif not self.path.startswith(f"/{MODEL}/"):
                status, error, body = 404, "RepoNotFound", b""
            elif name not in FILES:
                status, error = 404, "EntryNotFound"
            self.send_response(status)
            digest = hashlib.sha256(body).hexdigest()
            headers = {"X-Error-Code": error, "X-Repo-Commit": "a" * 40, "ETag": digest, "Content-Length": len(body)}
            for key, value in headers.items():
                self.send_header(key, str(value))
            self.end_headers()
            return body

        def do_GET(self) -> None:
            self.wfile.write(self.do_HEAD())

        def log_message(self, format: str, *args: object) -> None:
            pass

    with ThreadingHTTPServer(("127.0.0.1", 0), Hub) as server:
        url = f"http://127.0.0.1:{server.server_port}"
        template = constants.HUGGINGFACE_CO_URL_TEMPLATE.replace(constants.ENDPOINT, url)
        monkeypatch.setattr(constants, "HUGGINGFACE_CO_URL_TEMPLATE", template)
        monkeypatch.setattr(constants, "ENDPOINT", url)
        monkeypatch.setattr(constants, "HF_HUB_OFFLINE", False)
        monkeypatch.setattr(constants, "HF_HUB_CACHE", str(tmp_path))
        # The hub's client would wait for 23 seconds between its attempts.
        monkeypatch.setattr("huggingface_hub.utils._http.time", SimpleNamespace(sleep=lambda _: None))
        thread = threading.Thread(target=server.serve_forever, args=(0.01,))
        thread.start()
        yield paths
        close_session()
        server.shutdown()
        thread.join()


@pytest.mark.usefixtures("limited")
def test_a_model_is_downloaded_despite_a_limit_of_the_api(tmp_path: Path) -> None:
    with loading(MODEL):
        download_weights(MODEL, lambda _: None)
        assert fetch_json(MODEL, "config.json") == {"model_type": "vit"}
    assert [file.read_bytes() for file in tmp_path.rglob("snapshots/*/model.safetensors")] == [WEIGHTS]


@pytest.mark.usefixtures("limited")
def test_a_wrong_name_is_found_despite_a_limit_of_the_api() -> None:
    with pytest.raises(ExportError, match="no model of this name"):
        check_exists("somebody/modle")


def test_a_limit_of_files_names_the_token(limited: list[str]) -> None:
    limited.append("/")
    with pytest.raises(ExportError) as raised:
        check_exists(MODEL)
    assert "HF_TOKEN" in raised.value.hint


def test_a_limited_file_does_not_count_as_missing(limited: list[str]) -> None:
    config = fetch_file(MODEL, "config.json")
    assert fetch_file(MODEL, "missing.json") is None
    limited.append("/")
    assert fetch_file(MODEL, "config.json") == config
    assert fetch_file(MODEL, "missing.json") is None
    with pytest.raises(ExportError) as raised:
        fetch_file(MODEL, "other.json")
    assert "HF_TOKEN" in raised.value.hint


def test_a_file_that_is_fetched_once_needs_the_hub_only_the_first_time(
    limited: list[str], monkeypatch: pytest.MonkeyPatch
) -> None:
    config = fetch_once(MODEL, "config.json")
    assert fetch_once(MODEL, "missing.json") is None
    with monkeypatch.context() as patch:
        patch.setattr(hub, "hf_hub_download", lambda *_: pytest.fail("the hub is asked again"))
        assert fetch_once(MODEL, "config.json") == config
        assert fetch_once(MODEL, "missing.json") is None
        assert known_config(MODEL) == {"model_type": "vit"}

    # The rest of a half-downloaded model does not count as missing.
    limited.append("/")
    with pytest.raises(ExportError, match="rate limit"):
        fetch_once(MODEL, "model.safetensors")
    monkeypatch.setattr(constants, "HF_HUB_OFFLINE", True)
    with pytest.raises(ExportError, match=r"cannot download model\.safetensors"):
        fetch_once(MODEL, "model.safetensors")


@pytest.mark.usefixtures("limited")
@pytest.mark.parametrize("fetch", [fetch_once, fetch_file])
@pytest.mark.parametrize("kept_bytes", [0, -1])
def test_a_cut_off_download_is_fetched_again_and_an_edited_one_stays(fetch, kept_bytes: int) -> None:
    files = {name: fetch(MODEL, name) for name in FILES}
    edited = b'{"mine": 1}\n'
    files["other.json"].write_bytes(edited)
    for name in ("config.json", "model.safetensors"):
        files[name].write_bytes(FILES[name][:kept_bytes])
    assert {name: fetch(MODEL, name).read_bytes() for name in FILES} == {**FILES, "other.json": edited}
