"""The server that shows a sweep in a browser on the same machine."""

from __future__ import annotations

import asyncio
from pathlib import Path

import httpx2
import pytest
from starlette.testclient import TestClient

from fedbus.experiments.sweeps import dashboard
from fedbus.system.chromium import PageMissingError

VIEWER = "<title>fedbus</title><meta content=\"default-src 'none'; img-src data:\" />"


@pytest.fixture
def client(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> TestClient:
    (tmp_path / "viewer.html").write_text(VIEWER)
    monkeypatch.setattr(dashboard, "VIEWER", tmp_path / "viewer.html")
    (tmp_path / "runs").mkdir()
    (tmp_path / "sweep.json").write_text("{}")
    (tmp_path / "secret.jsonl.gz").write_text("secret")
    (tmp_path / "runs" / "a-1.jsonl.gz").write_text("recording")
    (tmp_path / "runs" / "notes.txt").write_text("secret")
    return TestClient(
        dashboard.application(tmp_path, dashboard.page_of(tmp_path), asyncio.Event()), base_url="http://127.0.0.1"
    )


def test_the_page_may_connect_to_its_own_server_only(client: TestClient):
    page = client.get("/").text
    assert "default-src 'none'; connect-src 'self'; img-src data:" in page
    assert '<meta name="fedbus-sweep"' in page


def test_only_the_state_and_recordings_are_served(client: TestClient):
    assert client.get("/sweep.json").text == "{}"
    assert client.get("/runs/a-1.jsonl.gz").text == "recording"
    for path in ("/runs/notes.txt", "/runs/..%2Fsecret.jsonl.gz", "/runs/b.jsonl.gz", "/secret.jsonl.gz"):
        assert client.get(path).status_code == 404, path


def test_requests_for_another_host_are_refused(client: TestClient):
    assert client.get("/sweep.json", headers={"Host": "example.org"}).status_code == 400


def test_without_a_built_dashboard_the_error_says_how_to_build_it(tmp_path: Path, monkeypatch: pytest.MonkeyPatch):
    monkeypatch.setattr(dashboard, "VIEWER", tmp_path / "missing.html")
    with pytest.raises(PageMissingError, match="not built"):
        dashboard.page_of(tmp_path)


@pytest.mark.parametrize("method", ["fork", "spawn"])
def test_the_server_runs_in_a_process_of_its_own_on_every_system(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch, method: str
):
    (tmp_path / "viewer.html").write_text(VIEWER)
    (tmp_path / "sweep.json").write_text("{}")
    monkeypatch.setattr(dashboard, "VIEWER", tmp_path / "viewer.html")
    monkeypatch.setattr("fedbus.experiments.running.subprocesses.START_METHOD", method)
    with dashboard.dashboard_of(tmp_path) as url, httpx2.Client(base_url=url, timeout=60, trust_env=False) as client:
        assert "fedbus-sweep" in client.get("/").text
        assert client.get("/sweep.json").text == "{}"
