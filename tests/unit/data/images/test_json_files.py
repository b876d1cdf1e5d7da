"""Images and labels in two JSON files."""

from __future__ import annotations

import json
from pathlib import Path

import pytest

from fedbus.data.errors import ExchangeError, ImageFileError
from fedbus.data.images.image_sources import ImageSource
from fedbus.data.images.json_files import import_sources


def _imported(folder: Path, labels: object, images: object) -> list[ImageSource]:
    for name, content in (("labels", labels), ("images", images)):
        (folder / name).write_text(json.dumps(content))
    return import_sources(folder / "labels", folder / "images")


def test_labels_go_to_images_by_id_and_a_malformed_image_fails_alone(tmp_path: Path) -> None:
    urls = {"b": "data:image/png;base64,Qg==", "a": "QQ==", "c": "data:,QQ==", "d": "Q Q==", "e": "data:;base64"}
    sources = _imported(tmp_path, {"a": "cat", "c": "dog"}, urls)
    assert [(source.name, source.label) for source in sources[:3]] == [("b", None), ("a", "cat"), ("c", "dog")]
    assert [source.open().read() for source in sources[:2]] == [b"B", b"A"]
    for source in sources[2:]:
        with pytest.raises(ImageFileError):
            source.open()


@pytest.mark.parametrize("labels", [{"other": "cat"}, {"a": 3}, ["cat"]])
def test_labels_that_do_not_belong_to_the_images_are_refused(tmp_path: Path, labels: object) -> None:
    with pytest.raises(ExchangeError):
        _imported(tmp_path, labels, {"a": "QQ=="})
