"""The folder of a released helper keeps its identity, and the key and the answers of its open run."""

from __future__ import annotations

import hashlib
from pathlib import Path

import pytest

from fedbus.agents.core.privacy.seals import public_key_of
from fedbus.agents.core.rounds.helper_rules import NewSum, statement_for
from fedbus.agents.helper.folder import HelperFolder
from fedbus.bus.formats import LaterFormatError
from fedbus.bus.process.folder_format import NUMBER_FILE
from fedbus.bus.schemas.envelope import parse_event
from tests.stored.unpacking import contents, unpack_sample


@pytest.fixture
def sample(tmp_path: Path) -> Path:
    return unpack_sample("helper", "c6f98618", tmp_path)


def test_the_helper_goes_on_with_its_open_run(sample: Path) -> None:
    before = contents(sample / "own")
    start = parse_event((sample / "started.json").read_bytes())
    folder = HelperFolder(sample / "own", "own")
    assert folder.pin == (sample / "pin.txt").read_text().strip()
    with folder.locked():
        assert contents(folder.path) == {**before, Path(NUMBER_FILE): b"1\n"}
        run_folder = folder.folder_of(start.data, start.id)
        run = folder.load(run_folder)
        assert run.statement == statement_for(start.data, "own", public_key_of(run.key))
        last = run.summed[2]
        assert last.record.tasks == {f"user-00{number}": 2 for number in range(4)}
        assert hashlib.sha256(run.sum_of(2)).hexdigest() == last.sum

        run.write(NewSum(last.record.model_copy(update={"round": 3}), b"third"))
        assert list(folder.load(run_folder).summed) == [1, 2, 3]


@pytest.mark.parametrize("has_identity", [True, False])
def test_a_later_folder_is_refused_and_stays_as_it_is(sample: Path, has_identity: bool) -> None:
    (sample / "own" / NUMBER_FILE).write_text("2\n")
    if not has_identity:
        (sample / "own" / "identity.key").unlink()
    before = contents(sample)
    with pytest.raises(LaterFormatError, match=r"the helper's folder .* has format 2"):
        HelperFolder(sample / "own", "own")
    assert contents(sample) == before
