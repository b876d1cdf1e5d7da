"""Traces are exported if a collector is configured, by the rules of OpenTelemetry's specification."""

from __future__ import annotations

import sys

import pytest

from fedbus.bus.process.installation import PackageMissingError, install_command
from fedbus.system.local_system import check_tracing
from fedbus.system.settings import TRACE_SENDER, TraceSettings

BASE, TRACES = "OTEL_EXPORTER_OTLP_ENDPOINT", "OTEL_EXPORTER_OTLP_TRACES_ENDPOINT"


@pytest.fixture(autouse=True)
def _nothing_set(monkeypatch: pytest.MonkeyPatch) -> None:
    for name in (BASE, TRACES, "OTEL_SDK_DISABLED", "OTEL_TRACES_EXPORTER"):
        monkeypatch.delenv(name, raising=False)


def test_no_package_is_needed_without_a_collector(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setitem(sys.modules, TRACE_SENDER, None)
    monkeypatch.setenv(BASE, "")
    monkeypatch.setenv(TRACES, "")
    assert not check_tracing()


@pytest.mark.parametrize("name", [BASE, TRACES])
def test_the_error_for_a_missing_exporter_package_names_the_extra_to_install(
    name: str, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setenv(name, "http://127.0.0.1:4318")
    assert check_tracing()
    monkeypatch.setitem(sys.modules, TRACE_SENDER, None)
    with pytest.raises(PackageMissingError) as caught:
        check_tracing()
    assert caught.value.hint == install_command("fedbus[otel]")


@pytest.mark.parametrize(
    ("name", "value", "wanted"),
    [
        ("OTEL_SDK_DISABLED", "True", False),
        ("OTEL_SDK_DISABLED", "1", True),
        ("OTEL_SDK_DISABLED", "", True),
        ("OTEL_TRACES_EXPORTER", "None", False),
        ("OTEL_TRACES_EXPORTER", "otlp", True),
    ],
)
def test_traces_are_switched_off_as_specified(
    name: str, value: str, wanted: bool, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setenv(BASE, "http://127.0.0.1:4318")
    monkeypatch.setenv(name, value)
    assert check_tracing() == wanted


@pytest.mark.parametrize(
    ("base", "traces"),
    [
        ("", ""),
        ("http://collector:4318", ""),
        ("http://collector:4318/below/", ""),
        ("http://collector:4318", "http://other/exactly/this/"),
        ("", "http://other"),
    ],
)
def test_traces_are_sent_to_the_same_url_as_by_opentelemetrys_library(
    base: str, traces: str, monkeypatch: pytest.MonkeyPatch
) -> None:
    common = pytest.importorskip("opentelemetry.exporter.otlp.proto.http._common")
    monkeypatch.setenv(BASE, base)
    monkeypatch.setenv(TRACES, traces)
    assert TraceSettings().url == common._resolve_endpoint(TRACES, "v1/traces")
