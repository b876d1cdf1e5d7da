"""Trusted and held-out texts of a run with visitors, in tables as owners have them."""

from __future__ import annotations

from contextlib import closing
from dataclasses import replace

import pytest

from fedbus.api.run_settings import request_of
from fedbus.bus.errors import FedbusError
from fedbus.cli.shared.terminal_listener import TerminalListener
from fedbus.preparing.preparer import RunPreparer
from tests.support.text_sites import CLASSES, built_encoder


@pytest.fixture
def file(tmp_path):
    return tmp_path / "examples.csv"


@pytest.fixture
def read(built_once, file):
    artifacts = built_encoder(built_once) / "artifacts"

    def read(header, row, encoding="utf-8"):
        rows = [row.format(text=f"we have a {name}", label=name) for name in CLASSES]
        file.write_text("\n".join([header, *rows]), encoding)
        request = request_of({"visitors": 5, "strategy": "class-sums", "sources": {"trusted": file}}, None, artifacts)
        notes = []
        with closing(RunPreparer(TerminalListener(notes.append))) as preparer:
            run = preparer.prepare(replace(request, is_live=True))
            return run.sources.trusted.examples.tolist(), notes

    return read


@pytest.mark.parametrize(
    ("header", "cell"),
    [("agente,text,label", "Ana"), ("fecha,text,label", "01/12/2026"), ("Agente,Consulta,Categoría", "Ana Gil Díaz")],
)
def test_a_further_column_is_left_out(read, file, header, cell):
    expected, _ = read("text,label", "{text},{label}")
    examples, notes = read(header, cell + ",{text},{label}", "cp1252")

    further, text, _ = header.split(",")
    assert examples == expected
    assert f"{file}: the texts are in the column {text}; left out: {further}" in notes
    assert f"{file}: read 3 trusted examples" in notes
    assert " --" not in " ".join(notes)


@pytest.mark.parametrize(
    ("header", "row", "encoding", "advice"),
    [
        ("subject,body,label", "{text},{text},{label}", "utf-8", "keep two columns"),
        ("fecha,label", "01/12/2026,{label}", "utf-8", "keep two columns"),
        ("text,label", "{text},{label}s", "utf-8", "correct or remove"),
        ("text,label", "{text},Envío", "mac_roman", "as UTF-8"),
        ("text,label", "荷物がまだ届きません。,{label}", "shift_jis", "as UTF-8"),
    ],
)
def test_an_error_names_the_file_and_what_to_change_in_it(read, file, header, row, encoding, advice):
    with pytest.raises(FedbusError) as raised:
        read(header, row, encoding)

    assert file.name in raised.value.message
    assert advice in raised.value.hint
    assert "--" not in raised.value.hint


def test_trusted_texts_are_left_out_of_the_test_set(built_once, tmp_path):
    rows = [f"we have {count} {name},{name}" for count in ("a", "no") for name in CLASSES]
    files = {"trusted": tmp_path / "trusted.csv", "held_out": tmp_path / "test.csv"}
    for file, count in zip(files.values(), (3, 6), strict=True):
        file.write_text("\n".join(["text,label", *rows[:count]]))
    settings = {"visitors": 5, "strategy": "class-sums", "sources": files}
    request = request_of(settings, None, built_encoder(built_once) / "artifacts")
    with closing(RunPreparer()) as preparer:
        sources = preparer.prepare(replace(request, is_live=True)).sources
        assert (len(sources.trusted), len(sources.held_out.examples)) == (3, 3)
