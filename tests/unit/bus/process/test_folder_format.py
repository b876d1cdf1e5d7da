"""A folder is migrated once, again after a failure, and never if a later version wrote it."""

import pytest

from fedbus.bus.formats import UNNUMBERED, LaterFormatError, StoredFormat
from fedbus.bus.process.folder_format import NUMBER_FILE, DamagedFormatError, migrate_folder, read_format

NOTES = StoredFormat("the notebook", 2)


def test_a_folder_is_migrated_once(tmp_path):
    migrated = []
    for _ in range(2):
        migrate_folder(tmp_path, NOTES, migrated.append)
    assert migrated == [tmp_path]
    assert read_format(tmp_path, NOTES) == 2


def test_an_interrupted_migration_leaves_no_number(tmp_path):
    def interrupted(folder):
        raise KeyboardInterrupt

    with pytest.raises(KeyboardInterrupt):
        migrate_folder(tmp_path, NOTES, interrupted)
    assert read_format(tmp_path, NOTES) == UNNUMBERED


@pytest.mark.parametrize(
    ("content", "error", "words"),
    [("3\n", LaterFormatError, "has format 3, .* reads up to 2"), ("", DamagedFormatError, "not contain a number")],
)
def test_a_later_or_damaged_number_is_refused_and_stays(tmp_path, content, error, words):
    (tmp_path / NUMBER_FILE).write_text(content)
    with pytest.raises(error, match=words):
        migrate_folder(tmp_path, NOTES, pytest.fail)
    assert (tmp_path / NUMBER_FILE).read_text() == content
