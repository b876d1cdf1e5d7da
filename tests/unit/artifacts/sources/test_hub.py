"""If the hub does not deliver a model, the error of fedbus and the skip of a test both give the cause."""

from __future__ import annotations

import socket
import threading
from collections.abc import Callable, Iterator
from http.server import BaseHTTPRequestHandler, HTTPServer

import pytest
from huggingface_hub import close_session, constants

from fedbus.artifacts.errors import ExportError
from fedbus.artifacts.sources.hub import check_exists
from tests.support.hub import hub_model

MODEL = "nobody/nothing"
UseHub = Callable[[str], None]


class Refusing(BaseHTTPRequestHandler):
    def do_GET(self) -> None:
        self.send_error(403)

    def log_message(self, format: str, *args: object) -> None:
        pass


@pytest.fixture
def use_hub(monkeypatch: pytest.MonkeyPatch) -> Iterator[UseHub]:
    """A function that replaces the hub by one on loopback, which is "refusing", "down" or "without TLS"."""
    with HTTPServer(("127.0.0.1", 0), Refusing) as server, socket.socket() as closed:
        closed.bind(("127.0.0.1", 0))
        urls = {
            "refusing": f"http://127.0.0.1:{server.server_port}",
            "down": f"http://127.0.0.1:{closed.getsockname()[1]}",
            "without TLS": f"https://127.0.0.1:{server.server_port}",
        }
        monkeypatch.setattr(constants, "HF_HUB_OFFLINE", False)
        thread = threading.Thread(target=server.serve_forever, args=(0.05,))
        thread.start()
        yield lambda hub: monkeypatch.setattr(constants, "ENDPOINT", urls[hub])
        close_session()
        server.shutdown()
        thread.join()


@pytest.mark.parametrize(("hub", "cause"), [("refusing", "status 403"), ("down", "refused"), ("without TLS", "SSL")])
def test_the_error_gives_the_cause(hub: str, cause: str, use_hub: UseHub) -> None:
    use_hub(hub)
    with pytest.raises(ExportError, match=cause) as caught:
        check_exists(MODEL)
    assert ("could not be reached" in caught.value.message) == (hub != "refusing")


@pytest.mark.parametrize(("hub", "cause"), [("refusing", "status 403"), ("down", "cannot be reached")])
def test_a_test_without_its_model_skips_and_gives_the_cause(hub: str, cause: str, use_hub: UseHub) -> None:
    use_hub(hub)
    with pytest.raises(pytest.skip.Exception, match=f"{MODEL}.*{cause}"), hub_model(MODEL):
        pass


def test_a_failure_of_tls_is_no_reason_to_skip(use_hub: UseHub) -> None:
    use_hub("without TLS")
    with pytest.raises((OSError, pytest.skip.Exception), match="SSL") as caught, hub_model(MODEL):
        pass
    assert isinstance(caught.value, OSError)
