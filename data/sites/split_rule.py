"""Describe how a site divides its examples into training and held-out data, in the form that it stores for each run.

A site's file may change between runs, but an example that a model was trained on must not be held out later, or the
scores would be too high.

This module is separate so that loading a site's state imports no file reader.
"""

from __future__ import annotations

from fedbus.bus.schemas.values import Frozen


class Split(Frozen):
    """How a site divides its examples for a run, and for all runs that continue it.

    Attributes:
        by_position: whether the first of these runs began with an earlier version of the site.
        by_person: whether each person stays on one side, and rows that are equal by chance are divided. A split that
            was stored without it keeps dividing by rows.
        columns: the columns from which the keys of a table follow. They stay the same if the table gets further ones.
        first_keys: with ``by_position``, the key at each position when this version first read the data.
        trained, held_out: the keys of the encoded examples that these runs have had on each side, in hexadecimal.
    """

    # If true, the examples keep the sides that their positions gave them. `first_keys` finds them again after edits.
    by_position: bool = False
    by_person: bool = False
    columns: tuple[str, ...] = ()
    first_keys: tuple[int, ...] = ()
    # Each is an array of 64-bit keys, written as one string.
    trained: str = ""
    held_out: str = ""
