"""Chats as WhatsApp and IRC write them belong to the persons that take part."""

from __future__ import annotations

from pathlib import Path

import pytest

from fedbus.data.formats.text_files import read_texts
from fedbus.data.preparing.options import SourceOptions
from fedbus.data.preparing.sources import read_source

SPOKEN = {"Ada": "Hello: you\nsecond line\nBye", "+49 170 12": "How do?"}


@pytest.mark.parametrize(
    ("stamp", "omitted"),
    [
        ("12/03/2024, 09:14 - ", "<Media omitted>"),
        ("3/12/24, 9:14\u202fPM - ", "<Media omitted>"),
        ("12.03.24, 09:14 - ", "<Medien ausgeschlossen>"),
        ("12/03/2024 à 09:14 - ", "<Médias omis>"),
        ("12-03-2024 09:14 - ", "<Media weggelaten>"),
        ("12/3/24, 9:14 p. m. - ", "<Multimedia omitido>"),
        ("2024/03/12 9:14 - ", "<Media omitted>"),
        ("[12.03.24, 09:14:05] ", "\u200eBild weggelassen"),
        ("\u200e[3/12/24, 9:14:05\u202fAM] ", "\u200e<attached: 00000012-PHOTO.jpg>"),
    ],
)
def test_whatsapp(stamp: str, omitted: str, tmp_path: Path) -> None:
    said = ["Ada: Hello: you\nsecond line", "+49 170 12: How do?", f"+49 170 12: {omitted}", "Bo left", "Ada: Bye"]
    lines = ["Messages are end-to-end encrypted.", *said]
    (tmp_path / "chat.txt").write_text("\n".join(f"{stamp}{line}" for line in lines))
    assert read_source(tmp_path / "chat.txt", SourceOptions()) == SPOKEN


@pytest.mark.parametrize("stamp", ["", "[09:14] ", "09:14:05 ", "2024-03-12 09:14:05 "])
def test_irc(stamp: str, tmp_path: Path) -> None:
    lines = ["<ada> Hello", "*** cem joins", "<@bo> How do?", "<ada> Bye"]
    (tmp_path / "log.txt").write_text("\n".join(f"{stamp}{line}" for line in lines))
    notes: list[str] = []
    assert read_texts(tmp_path / "log.txt", note=notes.append) == {"ada": "Hello\nBye", "bo": "How do?"}
    assert notes == [
        "found 1 chat of 2 persons, who are the users; dates and placeholders of media are left out; to keep the text "
        "as it is, add --user-pattern ''"
    ]
    assert list(read_texts(tmp_path / "log.txt", speaker="")) == ["log.txt"]


@pytest.mark.parametrize(
    "text",
    [
        "<p> Hello </p>\n<b> you </b>\n",
        "12/03/2024, 09:14 - Ada: a diary\n",
        "On 12/03/2024, 09:14 - Ada: no\nBo: no\n",
        "ROMEO: Hello\nJULIET: How do?\n",
    ],
)
def test_other_texts_are_no_chats(text: str, tmp_path: Path) -> None:
    (tmp_path / "text.txt").write_text(text)
    assert read_texts(tmp_path / "text.txt") == {"text.txt": text}
