"""The cache returns what was paid for, to the same model and prompt only, and its rows can be read from its pages."""

from __future__ import annotations

import hashlib
from dataclasses import astuple
from pathlib import Path

from fedbus.agents.core.labels.labels import RawLabel
from fedbus.agents.labeller.cache import answers_by_image, open_cache
from fedbus.agents.labeller.cache_records import rows_of_images

REFUSED = RawLabel(None, "refused", 30, 0)
CAT = RawLabel("cat", "", 300, 2, (("cat", 0.75), ("dog", 0.25)), b"embedding")
DOG = RawLabel("dog", "", 70_000, 1)


def test_a_label_replaces_only_a_refusal_and_belongs_to_its_model_and_prompt(tmp_path: Path) -> None:
    path = tmp_path / "labels.sqlite"

    def kept(labels: dict[str, RawLabel], model: str = "small", prompt: str = "first") -> dict[str, tuple]:
        with open_cache(path, model=model, prompt=prompt, store=tmp_path / "store") as cache:
            cache.keep(labels)
            return {image: astuple(label) for image, label in cache.find("abc").items()}

    assert answers_by_image(path, "small") == {}
    assert not path.exists()
    assert kept({"a": REFUSED, "b": DOG}) == {"a": astuple(REFUSED), "b": astuple(DOG)}
    assert kept({"a": CAT, "b": REFUSED}) == kept({"a": DOG}) == {"a": astuple(CAT), "b": astuple(DOG)}
    assert kept({"a": DOG}, prompt="second") == {"a": astuple(DOG)}
    assert kept({"c": DOG}, model="large") == {"c": astuple(DOG)}
    assert answers_by_image(path, "small") == {"a": 2, "b": 1}


def test_the_pages_of_a_file_or_its_log_give_exactly_the_stored_rows(tmp_path: Path) -> None:
    path = tmp_path / "labels.sqlite"
    labels = {
        hashlib.sha256(bytes([number])).hexdigest(): RawLabel("é" * number or None, "", number**3 * 3, number % 3)
        for number in range(200)
    }
    rows = {(image, "small", "first", *astuple(label)[:4], None, None) for image, label in labels.items()}
    with open_cache(path, model="small", prompt="first", store=tmp_path / "store") as cache:
        cache.keep(labels | {"no digest": DOG, "f" * 64: RawLabel("longer than a page" * 300)})
        assert {*rows_of_images(b"", Path(f"{path}-wal").read_bytes())} == rows
    assert {*rows_of_images(path.read_bytes(), b"")} == rows
    assert set() < {*rows_of_images(path.read_bytes()[:10_000], b"")} < rows
