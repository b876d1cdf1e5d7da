"""Ordinary files give the text of the clean file, or a message that names the cause."""

from __future__ import annotations

import gzip
from pathlib import Path

import pytest

from fedbus.data.encodings import NotTextError, decode, decode_utf_8
from fedbus.data.errors import TableError, TextError
from fedbus.data.formats.fixed.finding import find_format
from fedbus.data.formats.table_files import read_table
from fedbus.data.preparing.options import SourceOptions
from fedbus.data.preparing.sources import read_source
from fedbus.data.sites.reading import open_source
from fedbus.data.sites.split import sides_by_content
from fedbus.data.sites.split_rule import Split

ENCODINGS = ["utf-8", "utf-8-sig", "cp1252", "utf-16", "utf-16-le", "utf-16-be", "utf-32"]
WORDS = ["café", "Zürich", "España", "Straße", "5€", "µg/l", "°C", "“ok”", "it’s", "Øre", "São", "„Spaß“", "10\xa0000"]


@pytest.mark.parametrize("encoding", ENCODINGS)
def test_short_files_with_one_accent_are_read(encoding: str) -> None:
    for word in WORDS:
        for text in (f"name,x\n{word},1\n", f"x;name\n1;{word}", f"{word}\tx\n" + "1\t2\n" * 40):
            decoded = decode(text.replace("\n", "\r\n").encode(encoding))
            assert decoded.text == text
            assert bool(decoded.note) == (encoding == "cp1252")


@pytest.mark.parametrize("encoding", ["utf-8", "cp1252"])
def test_an_accent_at_the_end_of_a_long_file_counts(encoding: str) -> None:
    text = "1,Bern\n" * 200_000 + "2,Zürich\n"
    assert decode(text.encode(encoding)).text == text


@pytest.mark.parametrize("text", ["", "BM,x\n", "a\x03b", "Köln\x03", '<meta charset="windows-1252">Köln'])
def test_utf_8_is_read_although_it_resembles_something_else(text: str) -> None:
    assert decode(text.encode()) == (text, "")


@pytest.mark.parametrize(
    ("word", "encoding", "shown"),
    [("Győr", "cp1250", "Gyõr"), ("Москва", "cp1251", "Ìîñêâà"), ("café", "mac_roman", "cafŽ")],
)
def test_another_code_page_shows_in_the_note(word: str, encoding: str, shown: str) -> None:
    content = f"x,city\n1,{word}\n".encode(encoding)
    assert f"for example {shown!r}; for another code page, use --encoding" in decode(content).note
    assert decode(content, encoding) == (f"x,city\n1,{word}\n", "")


@pytest.mark.parametrize(
    ("content", "reason"),
    [
        ("a\nKöln\nKöln\n".encode() + b"K\xc3ln\n", "it is UTF-8, but line 4 has a damaged character"),
        ("a\nKöln\nKöln\n".encode() + "Köln\n".encode("cp1252"), "line 4 has a damaged character or another encoding"),
        ("a\n".encode("utf-8-sig") + b"K\xf6ln\n", "it is UTF-8, but line 2 has"),
        ("a\n東京、大阪\n".encode("shift_jis"), "line 2 is not in the encoding UTF-8 or CP1252"),
    ],
)
def test_a_refusal_names_the_line(content: bytes, reason: str, tmp_path: Path) -> None:
    (tmp_path / "a.csv").write_bytes(content)
    with pytest.raises(TableError, match=reason):
        read_table(tmp_path / "a.csv")


def test_a_text_in_another_code_page_needs_the_option(tmp_path: Path) -> None:
    text = "東京、大阪。" * 100
    (tmp_path / "a.txt").write_text(text, "shift_jis")
    with pytest.raises(TextError, match="line 1 is not in the encoding") as caught:
        read_source(tmp_path / "a.txt", SourceOptions())
    assert "--encoding" in caught.value.hint
    assert len(read_source(tmp_path / "a.txt", SourceOptions(encoding="shift_jis")))


@pytest.mark.parametrize("content", [gzip.compress(b"text"), bytes(range(256)), bytes(100), b"\x89PNG\r\n\x1a\n"])
def test_binary_files_are_refused(content: bytes) -> None:
    with pytest.raises(NotTextError):
        decode(content)


@pytest.mark.parametrize("encoding", ENCODINGS[2:])
def test_own_files_are_only_utf_8(encoding: str) -> None:
    with pytest.raises(UnicodeError, match="line 1 is not UTF-8; save the file as UTF-8"):
        decode_utf_8("name = 'Köln'".encode(encoding))


@pytest.mark.parametrize("encoding", ENCODINGS)
def test_a_site_keeps_its_split_and_its_fixed_format(encoding: str, tmp_path: Path) -> None:
    """The expected values are those of commit b24d00ce7."""
    path = tmp_path / "a.csv"
    rows = (f"{number},5;{('Köln', 'Genève', '„Spaß“ 5 €')[number % 3]}\r\n" for number in range(30))
    path.write_bytes(f"Größe;Ort\r\n{''.join(rows)}".encode(encoding))
    with open_source(path, None, (), lambda _: None) as source:
        keys = source.divided(Split()).keys
    assert sum(keys.tolist()) == 277423915126606152574
    assert sides_by_content(keys)[1].tolist() == [27, 17, 16, 13, 4, 19, 8, 10, 12]
    assert find_format(path, ())[0].encoding == encoding.removesuffix("-sig")
