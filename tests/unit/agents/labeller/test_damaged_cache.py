"""A damaged label cache loses no readable label, and nobody pays for the others unawares."""

from __future__ import annotations

import hashlib
from pathlib import Path

import pytest

from fedbus.agents.core.labels.errors import LabellingError
from fedbus.agents.core.labels.labels import RawLabel
from fedbus.agents.labeller.cache import answers_by_image, open_cache
from tests.support.damage import DAMAGES, damage
from tests.unit.agents.labeller.conftest import Labelling
from tests.unit.agents.labeller.label_server import LabelServer

LABELS = {
    hashlib.sha256(bytes(number)).hexdigest(): RawLabel(f"class {number}", "", number * 20, 1) for number in range(2000)
}


@pytest.mark.parametrize(("kind", "least"), [*zip(DAMAGES, (700, 0, 0, 1600), strict=True)])
def test_readable_labels_are_recovered_and_the_damaged_file_is_kept(
    tmp_path: Path, kind: str, least: int, caplog: pytest.LogCaptureFixture
) -> None:
    path = tmp_path / "paid.sqlite"
    with open_cache(path, model="m", prompt="p") as cache:
        cache.keep(LABELS)
    damage(path, kind)
    damaged = path.read_bytes()
    with open_cache(path, model="m", prompt="p") as cache:
        found = cache.find(LABELS)
        assert least <= len(found) < len(LABELS)
        assert found.items() <= LABELS.items()
        cache.keep(LABELS)
        assert cache.find(LABELS) == LABELS
    assert len(caplog.records) == 1
    assert [copy.read_bytes() for copy in tmp_path.glob("*.1")] == ([damaged] if damaged else [])


@pytest.mark.parametrize("kind", ["emptied", "garbage"])
async def test_the_first_labelling_that_would_pay_again_stops(
    server: LabelServer, labelling: Labelling, kind: str
) -> None:
    await labelling.label(0, 1)
    damage(labelling.settings.cache, kind)
    # Another command finds the damage.
    assert answers_by_image(labelling.settings.cache, "any") == {}
    with pytest.raises(LabellingError, match="0 labels could be recovered"):
        await labelling.label(0, 1)
    assert server.asked == [0, 1]
    assert (await labelling.label(0, 1)).labels == (0, 1)


def test_a_file_that_was_named_by_mistake_stays_as_it_is(tmp_path: Path) -> None:
    path = tmp_path / "thesis.txt"
    path.write_text("mine" * 100)
    with pytest.raises(LabellingError, match="cannot be used"):
        answers_by_image(path, "any")
    assert path.read_text() == "mine" * 100
