"""Requests to this machine bypass the proxies of the environment. Requests to other hosts use them."""

from __future__ import annotations

from pathlib import Path

import pytest

from fedbus.bus.recording.files import RecordingContent
from fedbus.reports.exports.trackers import connect_directly
from tests.support.collector import collecting
from tests.support.exporting import export, view_of

NOWHERE = "http://127.0.0.1:9"
"""URL of a proxy on a port where nothing listens."""


@pytest.fixture(autouse=True)
def _proxy(monkeypatch: pytest.MonkeyPatch) -> None:
    for name in ("http_proxy", "https_proxy", "all_proxy", "HTTP_PROXY", "HTTPS_PROXY", "ALL_PROXY"):
        monkeypatch.setenv(name, NOWHERE)
    monkeypatch.setenv("NO_PROXY", "internal.example")
    monkeypatch.setenv("no_proxy", "")


@pytest.mark.parametrize("url", ["http://127.0.0.1:5000", "http://localhost:5000/x", "https://[::1]:5000"])
def test_a_loopback_address_needs_no_proxy(url: str) -> None:
    utils = pytest.importorskip("requests.utils")
    assert utils.get_environ_proxies(url)
    for _ in range(2):
        connect_directly(url)
        connect_directly("http://tracker.example")
    assert not utils.get_environ_proxies(url)
    assert not utils.get_environ_proxies("http://internal.example")
    assert utils.get_environ_proxies("http://tracker.example")


def test_a_collector_on_this_machine_gets_traces_despite_a_proxy(
    recorded_run: RecordingContent, tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    view = view_of(recorded_run, "shop")
    with collecting() as collector:
        monkeypatch.setenv("OTEL_EXPORTER_OTLP_TRACES_ENDPOINT", f"{collector.url}/v1/traces")
        export("otel", view, tmp_path)
    assert len(collector.traces()) == len(view.rounds)
