"""Find the class for everything else, which a labeller gives to photos that show none of the other classes."""

from __future__ import annotations

from collections.abc import Mapping, Sequence

from fedbus.data.class_names import lookup_key

_DECLARATIONS = frozenset(map(lookup_key, ("other", "others", "everything else", "something else")))


def catch_all_of(classes: Sequence[str], descriptions: Mapping[str, str]) -> str | None:
    """Return the first class whose description is "everything else" or "other". Without one, its name counts."""
    for name in classes:
        if lookup_key(descriptions.get(name) or name) in _DECLARATIONS:
            return name
    return None
