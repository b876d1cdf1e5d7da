"""Folders tell which held-out photos show things that no user has."""

from __future__ import annotations

import pytest

from fedbus.data.dataset import ExampleEntry
from fedbus.data.unseen_things import unseen_photos


def photos(sources: str) -> list[ExampleEntry]:
    return [ExampleEntry(id=source, source=source) for source in sources.split()]


@pytest.mark.parametrize(
    ("of_users", "held_out", "unseen"),
    [
        ("train/owl/1", "test/cup/2 test/owl/3 test/train/4", (0, 2)),
        ("all/train/owl/1", "all/val/owl/2 all/val/cup/3", (1,)),
        ("train/1", "test/2", ()),
        ("train/owl/1 train/2", "test/owl/3 test/cup/4", ()),
        ("train/monday/1", "test/friday/2", ()),
        ("summer/1", "summer/2 winter/3", ()),
    ],
)
def test_only_folders_within_the_parts_name_things(of_users: str, held_out: str, unseen: tuple[int, ...]) -> None:
    assert unseen_photos(photos(of_users), photos(held_out)) == unseen
