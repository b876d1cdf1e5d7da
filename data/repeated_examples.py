"""Remove repeated examples from a dataset, for the option `--distinct`.

Copies are also found across the parts, because a held-out copy of a training example makes a model look better than it
is.
"""

from __future__ import annotations

from collections.abc import Hashable, Iterable, Sequence

import numpy as np

from fedbus.data.errors import PreparationError
from fedbus.data.wording import Note, number_of


def distinct_indices(keys: Sequence[Iterable[Hashable]], seed: int, note: Note) -> list[list[int]]:
    """Return the indices that each part keeps if repeated examples are removed.

    `keys` has a key for each example of each part, which is equal for copies. A random copy remains, so that the parts
    keep their shares. Raises PreparationError if a part becomes empty.
    """
    locations = [(key, part, index) for part, part_keys in enumerate(keys) for index, key in enumerate(part_keys)]
    kept = {}
    for drawn in np.random.default_rng([seed, 1]).permutation(len(locations)):
        key, part, index = locations[drawn]
        kept[key] = part, index
    indices: list[list[int]] = [[] for _ in keys]
    for part, index in kept.values():
        indices[part].append(index)
    for part_indices in indices:
        part_indices.sort()
    if not all(indices):
        raise PreparationError(f"only {len(kept)} examples are distinct, too few to split", hint="add more examples")
    note(f"left out {number_of(len(locations) - len(kept), 'repeated examples')}")
    return indices
