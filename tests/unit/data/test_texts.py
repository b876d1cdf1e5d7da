from __future__ import annotations

import json
from pathlib import Path

import numpy as np
import pytest
from tokenizers import Tokenizer, models, pre_tokenizers

from fedbus.data.dataset import load_dataset
from fedbus.data.encodings import is_text
from fedbus.data.errors import PreparationError, TextError
from fedbus.data.examples import with_classes, write_examples
from fedbus.data.formats.text_files import read_texts
from fedbus.data.preparing.options import SourceOptions
from fedbus.data.preparing.text_windows import hold_out_ends, split_windows, windows
from fedbus.data.splits import Splitter
from fedbus.data.tokens import BYTES, open_tokenizer

PLAY = "A play\n\nROMEO:\nIs the day so young?\n\nBENVOLIO:\nBut new struck nine.\n\nROMEO:\nAy me!\n"


def test_a_window_is_labelled_with_the_token_that_follows_it(tmp_path: Path) -> None:
    found = windows({"al": "abcdefgh", "bo": "xyz", "": "12\n45"}, open_tokenizer(), tokens=3, stride=2)
    assert found.values.dtype == np.int32
    assert [bytes(row).decode() for row in found.values.astype(np.uint8)] == ["abc", "cde", "efg", "12\n"]
    assert [entry.label for entry in found.entries] == ["d", "f", "h", "4"]
    assert [entry.user for entry in found.entries] == ["al", "al", "al", None]
    write_examples(tmp_path, with_classes([found])[0], name="n", licence="l")
    assert load_dataset(tmp_path).labels.tolist() == list(b"dfh4")


def test_the_latest_windows_of_each_user_share_no_token_with_the_training() -> None:
    texts = dict.fromkeys("uvwxyz", "abcdefghijklmnop")
    options = SourceOptions(tokens=2, stride=3)
    parts = split_windows([texts], options, Splitter(0.25, latest="row"))
    for part, expected in zip(parts, (["ab", "de", "gh", "jk"], ["mn"]), strict=True):
        found = [
            (entry.user, bytes(row.tolist()).decode()) for entry, row in zip(part.entries, part.values, strict=True)
        ]
        assert found == [(user, window) for user in texts for window in expected]
    with pytest.raises(TextError, match="no column"):
        split_windows([texts], options, Splitter(0.25, latest="day"))


def test_every_byte_has_a_unique_printable_name() -> None:
    assert len(set(BYTES)) == 256
    assert all(name.isascii() and name.isprintable() and name.strip() == name != "" for name in BYTES)
    assert (BYTES[ord("a")], BYTES[10], BYTES[32], BYTES[255]) == ("a", r"\x0a", r"\x20", r"\xff")
    assert open_tokenizer().encode("é\n").tolist() == [0xC3, 0xA9, 10]


def test_texts_that_are_too_short_are_skipped_unless_all_are() -> None:
    assert len(windows({"a": "1234"}, open_tokenizer(), tokens=3, stride=1)) == 1
    with pytest.raises(TextError, match="more than 4 tokens"):
        windows({"a": "1234"}, open_tokenizer(), tokens=4, stride=1)


def test_a_tokenizer_is_read_from_its_json_file(tmp_path: Path) -> None:
    file = tmp_path / "tokenizer.json"
    tokenizer = Tokenizer(models.WordLevel({"to": 0, "be": 1, "?": 3}, unk_token="?"))
    tokenizer.pre_tokenizer = pre_tokenizers.Whitespace()
    tokenizer.save(str(file))
    opened = open_tokenizer(file)
    assert opened.classes == ("to", "be", "unused 2", "?")
    assert opened.encode("to be or").tolist() == [0, 1, 3]
    file.write_text(json.dumps({"model": 1}))
    for wrong in (file, tmp_path / "none"):
        with pytest.raises(TextError, match="cannot read the tokenizer"):
            open_tokenizer(wrong)


def test_text_from_another_tokenizer_than_the_models_is_rejected() -> None:
    found = windows({"": "abcd"}, open_tokenizer(), tokens=3, stride=1)
    assert with_classes([found], BYTES)[0].classes == BYTES
    with pytest.raises(PreparationError, match="another tokenizer"):
        with_classes([found], BYTES[::-1])


def test_each_file_or_each_speaker_is_a_user(tmp_path: Path) -> None:
    (tmp_path / "acts").mkdir()
    (tmp_path / "acts" / "one.txt").write_text(PLAY)
    (tmp_path / "two.txt").write_text("ROMEO:\nNot mine.\n")
    assert set(read_texts(tmp_path)) == {"acts/one.txt", "two.txt"}
    speeches = read_texts(tmp_path, speaker="([A-Z]+):")
    assert set(speeches) == {"acts/one.txt", "ROMEO", "BENVOLIO"}
    assert [line for line in speeches["ROMEO"].splitlines() if line] == ["Not mine.", "Is the day so young?", "Ay me!"]
    assert set(read_texts(tmp_path / "two.txt", speaker="[A-Z]+:")) == {"ROMEO:"}
    with pytest.raises(TextError, match="regular expression"):
        read_texts(tmp_path, speaker="(")
    for unmatched in ("NOBODY: (.+)", "Not (.+)"):
        with pytest.raises(TextError, match=r"no line.*'ROMEO:'"):
            read_texts(tmp_path / "two.txt", speaker=unmatched)
    (tmp_path / "two.txt").write_bytes(b"\x81\xff")
    with pytest.raises(TextError, match="cannot read"):
        read_texts(tmp_path)


@pytest.mark.parametrize(
    ("text", "pattern", "expected"),
    [
        ("ACT I\nADA. Hello\nyou.\nBO.\nHow do?\n" + "ADA. Well.\n" * 15, r"([A-Z]+)\.", ("Hello\nyou.", "How do?")),
        ("<ada> Hello\n<bo> How do?\n", "<(.+?)>", ("Hello", "How do?")),
        # Lines with other colons are no names where names have lines of their own.
        ("ADA:\nHello: you\nBO:\nHow do?\n", "(.+):", ("Hello: you", "How do?")),
    ],
)
def test_what_stands_behind_the_name_is_said_by_this_person(
    text: str, pattern: str, expected: tuple[str, str], tmp_path: Path
) -> None:
    (tmp_path / "play.txt").write_text(text)
    found = {name.lower(): speech for name, speech in read_texts(tmp_path / "play.txt", speaker=pattern).items()}
    assert found.keys() - {"play.txt"} == {"ada", "bo"}
    assert found["ada"].startswith(expected[0])
    assert found["bo"] == expected[1]


def test_a_pattern_that_matches_speech_too_is_noted(tmp_path: Path) -> None:
    (tmp_path / "chat.txt").write_text("ada: hello\nand more\nbo: well\nyes\n")
    notes: list[str] = []
    assert read_texts(tmp_path / "chat.txt", speaker="(.+?): .*", note=notes.append) == {"ada": "and more", "bo": "yes"}
    assert notes == [
        "--user-pattern also matches what is said behind the name on 2 lines, which is left out; to keep it, end the "
        "pattern behind the name"
    ]


def test_the_ends_of_texts_are_held_out() -> None:
    assert hold_out_ends({"a": "0123456789", "b": "xy"}, 0.2) == ({"a": "01234567", "b": "xy"}, {"a": "89", "b": ""})


@pytest.mark.parametrize(
    ("content", "expected"),
    [
        (b"text", True),
        (b"a" + "é".encode() * 4096, True),
        (b"", False),
        (b"\x89PNG\r\n\x1a\n", False),
        (b"a\0b", False),
    ],
)
def test_text_files_are_detected(content: bytes, expected: bool, tmp_path: Path) -> None:
    (tmp_path / "file").write_bytes(content)
    assert is_text(tmp_path / "file") is expected
    assert not is_text(tmp_path)


def test_texts_are_read_in_other_encodings_than_utf_8(tmp_path: Path) -> None:
    notes: list[str] = []
    for name, content in {
        "a.txt": "„Käse“ – 5 €".encode("cp1252"),
        "b.txt": "Käse".encode("utf-16"),
        "c.txt": "\ufeffKäse\r\n".encode(),
    }.items():
        (tmp_path / name).write_bytes(content)
        assert is_text(tmp_path / name)
    assert read_texts(tmp_path, note=notes.append) == {"a.txt": "„Käse“ – 5 €", "b.txt": "Käse", "c.txt": "Käse\n"}
    assert len(notes) == 1
    assert "a.txt is not UTF-8, so it was read as CP1252, for example '„Käse'" in notes[0]
    (tmp_path / "a.txt").write_bytes("Łódź".encode("cp1250"))
    assert read_texts(tmp_path / "a.txt", encoding="cp1250") == {"a.txt": "Łódź"}


def test_a_verse_that_ends_with_a_colon_is_no_speaker(tmp_path: Path) -> None:
    play = "First Lord:\nHear me:\nI go.\n\n" + "Ghost of ADA:\nStay.\n\n" * 4 + "First Lord:\nNo.\nBO:\nYes."
    (tmp_path / "play.txt").write_text(play)
    notes: list[str] = []
    found = read_texts(tmp_path / "play.txt", speaker="(.+):", note=notes.append)
    assert found.keys() == {"First Lord", "Ghost of ADA", "BO"}
    assert found["First Lord"] == "Hear me:\nI go.\n\nNo."
    assert "1 line inside paragraphs, such as 'Hear me:'" in notes[0]


def test_users_whose_names_look_like_sentences_are_noted(tmp_path: Path) -> None:
    (tmp_path / "play.txt").write_text("ADA:\nWell.\nAnd this is what I say:\nGo.\nBO:\nNo.\n")
    notes: list[str] = []
    read_texts(tmp_path / "play.txt", speaker="(.+):", note=notes.append)
    assert "1 of 3 users look like sentences" in notes[0]
    assert read_texts(tmp_path / "play.txt", speaker="([A-Z ]+):").keys() == {"ADA", "BO"}


def test_a_file_is_text_although_its_beginning_ends_inside_a_surrogate_pair(tmp_path: Path) -> None:
    path = tmp_path / "long.txt"
    path.write_text("a" * 2046 + "\U0001f600", encoding="utf-16")
    assert is_text(path)
