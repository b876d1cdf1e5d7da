"""The error of label lists."""

from __future__ import annotations

from fedbus.bus.errors import FedbusError


class LabelListError(FedbusError):
    """The [list of a run's labels](../browsers/review.md) cannot be read or written.

    If the message names a row of the CSV file, correct that row. Your earlier corrections are safe in the SQLite file
    beside it, from which fedbus writes the CSV file again if you delete it.
    """

    code = "label_list_invalid"
