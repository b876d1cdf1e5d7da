"""Connection problems of the provider ``openai`` end soon, and the error names what to change."""

from __future__ import annotations

import logging
import socket

import pytest

from fedbus.agents.core.labels.errors import ApiAddressError, ApiRefusedError, ApiUnavailableError
from fedbus.agents.core.schemas.run_dataset import UserShard
from fedbus.agents.labeller import api
from fedbus.bus.process.tasks import background
from tests.conftest import wait_for
from tests.support.builders import ANY_REF
from tests.unit.agents.labeller.conftest import Labelling, images
from tests.unit.agents.labeller.label_server import LabelServer


def at(labelling: Labelling, url: str) -> None:
    labelling.settings = labelling.settings.model_copy(update={"openai_base_url": url, "attempts": 6})


@pytest.mark.parametrize(
    "url", ["127.0.0.1:11434/v1", "localhost:11434/v1", "http:///v1", "http://[::1/v1", "http://a:b"]
)
async def test_an_invalid_address_is_refused_at_once(labelling: Labelling, url: str) -> None:
    at(labelling, url)
    with pytest.raises(ApiAddressError, match="OPENAI_BASE_URL is not a complete URL") as raised:
        await labelling.label(0)
    assert "http://127.0.0.1:11434/v1" in raised.value.hint


async def test_https_to_a_server_without_tls_is_not_retried(
    labelling: Labelling, server: LabelServer, caplog: pytest.LogCaptureFixture
) -> None:
    at(labelling, server.url.replace("http:", "https:"))
    with pytest.raises(
        ApiAddressError, match=f"no encrypted connection to {labelling.settings.openai_base_url}"
    ) as raised:
        await labelling.label(0)
    assert "write http:// in OPENAI_BASE_URL" in raised.value.hint
    assert caplog.records == []


async def test_a_refused_connection_is_reported_once_with_its_address(
    labelling: Labelling, caplog: pytest.LogCaptureFixture
) -> None:
    caplog.set_level(logging.WARNING)
    with socket.socket() as unused:
        # Bound, but not listening: connections are refused, and no other program gets the port.
        unused.bind(("127.0.0.1", 0))
        url = f"http://127.0.0.1:{unused.getsockname()[1]}/v1"
        at(labelling, url)
        with pytest.raises(ApiUnavailableError, match=f"no connection to {url}") as raised:
            await labelling.label(*range(16), concurrency=8)
    assert "OPENAI_BASE_URL" in raised.value.hint
    assert len(caplog.records) == 1


async def test_a_request_that_fails_after_the_labelling_has_ended_logs_nothing(
    labelling: Labelling, server: LabelServer, caplog: pytest.LogCaptureFixture
) -> None:
    server.script.extend(["hang", "401"])
    labelling.settings = labelling.settings.model_copy(update={"attempts": 1})
    async with labelling.provider(images(0, 1, 2, 3), concurrency=2) as provider:
        with pytest.raises(ApiRefusedError):
            await provider.label(UserShard(user="u", shard=ANY_REF))
        server.released.set()
    assert len(server.requests) == 2
    assert [record.getMessage() for record in caplog.records if record.levelno >= logging.WARNING] == []


async def test_a_slow_server_is_reported_until_it_answers(
    labelling: Labelling, server: LabelServer, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(api, "_SILENT_S", 0.1)
    monkeypatch.setattr(api, "_CHECK_EVERY_S", 0.01)
    server.script.append("held")
    async with background(_label(labelling)):
        await wait_for(lambda: bool(labelling.silences))
        server.released.set()
        await wait_for(lambda: len(labelling.silences) == 2)
    assert labelling.silences == ["the label API has not answered for 0 s", ""]


async def _label(labelling: Labelling) -> None:
    await labelling.label(0)


@pytest.mark.parametrize(
    ("action", "message", "hint"),
    [
        ("html", "web page", "most end in /v1"),
        ("error", r"error.*the model has crashed", ""),
        (
            "hang",
            "no complete answer within 0.2 s",
            "raise FEDBUS_LABELLER_REQUEST_TIMEOUT_S, or lower images_per_request",
        ),
    ],
)
async def test_a_server_that_never_answers_gets_few_attempts_and_the_error_has_a_hint(
    labelling: Labelling, server: LabelServer, action: str, message: str, hint: str
) -> None:
    at(labelling, server.url)
    labelling.settings = labelling.settings.model_copy(update={"request_timeout_s": 0.2})
    server.always = action
    with pytest.raises(ApiUnavailableError, match=message) as raised:
        await labelling.label(0)
    assert hint in raised.value.hint
    assert len(server.requests) == 3
