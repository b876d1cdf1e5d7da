"""The demo converts a labeller's model ahead only if there is something to convert."""

import psutil
import pytest

from fedbus.agents.core.schemas.run_config import CONVNEXT, EXAMPLE_MODEL, LabellingSpec
from fedbus.agents.labeller.known_models import CONVNEXT_CONVERSION
from fedbus.agents.tools.starting.labeller_ahead import preparing_labeller


@pytest.mark.parametrize(
    ("model", "is_cached", "processes"), [(CONVNEXT, False, 1), (CONVNEXT, True, 0), (EXAMPLE_MODEL, False, 0)]
)
def test_only_a_missing_conversion_starts_a_process(tmp_path, monkeypatch, model, is_cached, processes):
    monkeypatch.setenv("XDG_CACHE_HOME", str(tmp_path))
    monkeypatch.setenv("HF_HUB_OFFLINE", "1")
    if is_cached:
        converted = CONVNEXT_CONVERSION.file("0123")
        converted.parent.mkdir(parents=True)
        converted.touch()
    before = set(psutil.Process().children())
    with preparing_labeller(LabellingSpec(provider="model", model=model)):
        assert len(set(psutil.Process().children()) - before) == processes
