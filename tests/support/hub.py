"""Models of the Hugging Face hub for tests.

A test that needs one runs inside ``with hub_model(name):``. Elsewhere, tests trust no certificate of the internet.
"""

from __future__ import annotations

import os
import ssl
from collections.abc import Iterator, Sequence
from contextlib import contextmanager

import pytest
from huggingface_hub import close_session, snapshot_download
from huggingface_hub.errors import HfHubHTTPError, LocalEntryNotFoundError

from fedbus.reports.exports.trackers import causes_of
from tests.conftest import MACHINE_CERTIFICATES

_FILES = ("*.json", "*.md", "*.txt", "model*.safetensors")
_REFUSALS = (401, 403, 404)


@contextmanager
def hub_model(name: str, files: Sequence[str] = _FILES) -> Iterator[None]:
    """Download a model into the hub client's cache, unless it is there. Let this block and its processes reach the hub.

    Skips the test if the hub refuses the model, or if there is no network. Any other failure fails the test.
    """
    with pytest.MonkeyPatch.context() as patch:
        patch.setenv("HF_HUB_DISABLE_TELEMETRY", "1")
        patch.delenv("SSL_CERT_FILE")
        if certificates := os.environ[MACHINE_CERTIFICATES]:
            patch.setenv("SSL_CERT_FILE", certificates)
        # The hub's client keeps one HTTP client, which loads certificates when it is created.
        close_session()
        try:
            _download(name, files)
            yield
        finally:
            close_session()


def _download(name: str, files: Sequence[str]) -> None:
    try:
        snapshot_download(name, allow_patterns=list(files))
    except (HfHubHTTPError, LocalEntryNotFoundError) as error:
        causes = list(causes_of(error))
        answers = [cause.response.status_code for cause in causes if isinstance(cause, HfHubHTTPError)]
        if answers and answers[0] in _REFUSALS:
            pytest.skip(f"the Hugging Face hub refuses {name} with status {answers[0]}")
        if answers or any(isinstance(cause, ssl.SSLError) for cause in causes):
            raise
        pytest.skip(f"{name} cannot be downloaded, because the Hugging Face hub cannot be reached: {causes[-1]}")
