"""Find the held-out photos of things that no user has.

Photos can come as ``train/THING/…`` and ``test/THING/…``. If a labeller chooses the classes, these folders only say
which photos show the same thing. A model can gain much on new photos of its users' things and nothing on other things,
so reports give both figures.
"""

from __future__ import annotations

from collections.abc import Iterable, Sequence

from fedbus.data.dataset import ExampleEntry
from fedbus.data.formats.part_names import WHOLE, part_name


def thing_of(photo: ExampleEntry) -> str | None:
    """Return the folders of a photo below its part, such as "owl" for ``test/owl/1.jpg``, or None without any."""
    folders = photo.source.split("/")[:-1]
    for depth, name in enumerate(folders, start=1):
        if part_name(name).part != WHOLE:
            return "/".join(folders[depth:]) or None
    return None


def unseen_photos(of_users: Iterable[ExampleEntry], held_out: Sequence[ExampleEntry]) -> tuple[int, ...]:
    """Return the indices of the held-out photos whose things are in no photo of the users.

    Return none if a photo's thing is unknown. Also return none if no thing is in both parts, because the folders may
    then stand for something else, such as days or cameras.
    """
    seen = set(map(thing_of, of_users))
    things = list(map(thing_of, held_out))
    if None in seen or None in things or seen.isdisjoint(things):
        return ()
    return tuple(index for index, thing in enumerate(things) if thing not in seen)
