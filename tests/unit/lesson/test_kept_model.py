"""The file that keeps a lesson's model contains only what it needs, and refuses a model that does not fit."""

from __future__ import annotations

import base64
import json
import re
from pathlib import Path

import pytest

from fedbus.agents.runtime.bundled_files import DEFAULT_ARTIFACTS
from fedbus.artifacts.errors import ModelExportError
from fedbus.lesson import kept_model

MODEL = (DEFAULT_ARTIFACTS / "trainable.f32").read_bytes()
THINGS = ["</script>", *"bcdefghij"]


@pytest.fixture(autouse=True)
def page(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(kept_model, "PAGE", tmp_path)


def test_the_file_has_the_things_as_data_and_not_the_origin_of_the_model(tmp_path: Path) -> None:
    (tmp_path / "kept.html").write_text("<!-- files -->")
    (tmp_path / "ort-wasm-simd-threaded.wasm.gz").write_text("runtime")
    html = kept_model.kept_page(DEFAULT_ARTIFACTS, MODEL, THINGS).decode()
    files = dict(re.findall(r'data-role="(\w+)">([^<]*)</script>', html))
    assert files.keys() == {"predict", "step", "weights", "manifest", "trainable", "runtime"}
    assert html.count("</script>") == len(files)
    manifest = json.loads(base64.b64decode(files["manifest"]))
    assert manifest["model"]["classes"] == THINGS
    assert manifest["base"].keys() == {"resizing"}
    assert "build" not in manifest


@pytest.mark.parametrize(
    ("model", "things", "said"),
    [
        (MODEL[4:], THINGS, "not 10 and 35364"),
        (MODEL, THINGS[1:], "not 9 and"),
        (MODEL, THINGS, "kept.html is missing"),
    ],
    ids=["parameters", "things", "page"],
)
def test_the_error_names_what_is_wrong(model: bytes, things: list[str], said: str) -> None:
    with pytest.raises(ModelExportError, match=said):
        kept_model.kept_page(DEFAULT_ARTIFACTS, model, things)
