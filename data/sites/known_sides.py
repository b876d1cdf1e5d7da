"""Keep each of a site's examples on its side when the site edits its file.

A site first chooses each row's side by a hash of its cells, before it knows which columns a run will use. So a row can
change sides if a remark is edited, or a column is dropped or renamed. A run would then score its model on a row that it
has trained on.

The site therefore also hashes the encoded examples, which contain only the model's inputs. It records these keys for
each side in its `Split`, and a recorded side takes precedence over the first choice.
"""

from __future__ import annotations

from dataclasses import replace

import numpy as np
from numpy.typing import NDArray

from fedbus.data.example_groups import Groups, Related, groups_of_persons, in_groups_of
from fedbus.data.examples import Examples
from fedbus.data.person_counts import joined_persons
from fedbus.data.preparing.related import copies_of
from fedbus.data.sites.content_keys import Keys, value_keys
from fedbus.data.sites.split import are_held_out
from fedbus.data.sites.split_rule import Split

_STORED_KEY = np.dtype("<u8")


def on_known_sides(training: Examples, held_out: Examples, split: Split) -> tuple[list[Examples], Split]:
    """Move each example back to the side that the split has recorded.

    Different rows can have the same encoded values, so a key may be recorded for both sides. Its examples do not move.
    With `Split.by_person`, the other examples of a person follow, and so do copies. Training goes first.

    Returns:
        The training part and the held-out part, and a split that also records their keys, for the caller to store.
    """
    training_keys = value_keys(training.values)
    held_out_keys = value_keys(held_out.values)
    were_trained = _parsed(split.trained)
    were_held_out = _parsed(split.held_out)
    keys = np.concatenate([training_keys, held_out_keys])
    groups = _groups(training, held_out) if split.by_person else np.arange(len(keys))
    is_held_out = np.arange(len(keys)) >= len(training)
    # Copies are divided if they differ in a column that the model does not get.
    is_divided = in_groups_of(groups, is_held_out) & in_groups_of(groups, ~is_held_out)
    is_held_out[is_divided] = are_held_out(keys[groups])[is_divided]
    is_held_out |= in_groups_of(groups, np.isin(keys, np.setdiff1d(were_held_out, were_trained)))
    is_held_out &= ~in_groups_of(groups, np.isin(keys, np.setdiff1d(were_trained, were_held_out)))
    to_held_out = is_held_out[: len(training)]
    to_training = ~is_held_out[len(training) :]

    parts = [
        _exchanged(training, to_held_out, held_out, to_training),
        _exchanged(held_out, to_training, training, to_held_out),
    ]
    recorded = {
        "trained": _stored(were_trained, training_keys[~to_held_out], held_out_keys[to_training]),
        "held_out": _stored(were_held_out, held_out_keys[~to_training], training_keys[to_held_out]),
    }
    return parts, split.model_copy(update=recorded)


def _groups(training: Examples, held_out: Examples) -> Groups:
    """Return the groups that belong on one side, among the examples of both parts."""
    columns = training.table.columns if training.table else ()
    copies = copies_of(np.concatenate([training.values, held_out.values]), columns)
    indices = joined_persons([training.persons, held_out.persons]).indices
    return Related(copies, None if indices is None else groups_of_persons(indices)).groups


def _exchanged(part: Examples, leaving: NDArray[np.bool], other: Examples, arriving: NDArray[np.bool]) -> Examples:
    """Return a part without its examples that leave, and with those that arrive from the other part."""
    if not leaving.any() and not arriving.any():
        return part
    staying = part.at(np.flatnonzero(~leaving).tolist())
    arrived = other.at(np.flatnonzero(arriving).tolist())
    values = np.concatenate([staying.values, arrived.values])
    persons = joined_persons([staying.persons, arrived.persons])
    return replace(staying, values=values, entries=[*staying.entries, *arrived.entries], persons=persons)


def _parsed(text: str) -> Keys:
    return np.frombuffer(bytes.fromhex(text), _STORED_KEY).astype(np.uint64)


def _stored(*keys: Keys) -> str:
    """Return the union of the keys as the hexadecimal text that `_parsed` reads."""
    return np.unique(np.concatenate(keys)).astype(_STORED_KEY).tobytes().hex()
