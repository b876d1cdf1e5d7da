"""Keep the number of a folder's format in a file, and migrate the folder when it is opened."""

from __future__ import annotations

from collections.abc import Callable
from pathlib import Path

from fedbus.bus.errors import FedbusError
from fedbus.bus.formats import UNNUMBERED, StoredFormat
from fedbus.bus.process.files import write_atomically

NUMBER_FILE = ".fedbus-format"


class DamagedFormatError(FedbusError):
    """The file `.fedbus-format` of a folder does not contain a number. Restore the folder from a backup."""

    code = "damaged_format"


def read_format(folder: Path, stored: StoredFormat) -> int:
    """Return the number of the folder's format. Raise LaterFormatError for a later one."""
    path = folder / NUMBER_FILE
    try:
        found = int(path.read_bytes())
    except FileNotFoundError, NotADirectoryError:
        return UNNUMBERED
    except ValueError:
        raise DamagedFormatError(f"{path} does not contain a number", hint="restore it from a backup") from None
    stored.refuse_later(found, folder)
    return found


def migrate_folder(folder: Path, stored: StoredFormat, migrate: Callable[[Path], None]) -> None:
    """Bring an existing folder to today's format. The caller keeps other processes from writing to it.

    The number is written last. So after a kill ``migrate`` runs again, and must accept its own partial results.
    """
    if read_format(folder, stored) < stored.number:
        migrate(folder)
        write_atomically(folder / NUMBER_FILE, b"%d\n" % stored.number)
