from __future__ import annotations

import pytest

from fedbus.agents.core.schemas.engine_kinds import EngineKind, kind_of
from fedbus.agents.core.schemas.events import UpdateSubmitted
from fedbus.bus.recording.files import RecordingContent


@pytest.mark.parametrize(
    ("engine", "kind"),
    [
        ("onnxruntime-web 1.19.2 wasm, 1 thread", "browser"),
        ("onnxruntime-web/1.30 webgpu", "browser"),
        ("onnxruntime-training native", "native"),
        ("synthetic native", "native"),
        ("onnxruntime-training", "native"),
        ("onnxruntime-training/1.19.2 native, 2 threads", "native"),
        ("torch/2.1 native", "native"),
        ("litert browser", "browser"),
        ("abacus 2", "other"),
        ("alternative 1", "other"),
        ("", "other"),
    ],
)
def test_the_kind_follows_from_the_name_or_its_library(engine: str, kind: EngineKind) -> None:
    assert kind_of(engine) == kind


def test_engines_in_an_old_recording_have_a_kind(recorded_run: RecordingContent) -> None:
    updates = [stored.event.data for stored in recorded_run.events if isinstance(stored.event.data, UpdateSubmitted)]
    kinds = {update.client: kind_of(update.engine) for update in updates}
    assert kinds == {"browser-1": "browser", "native-1": "native"}
