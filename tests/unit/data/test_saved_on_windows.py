"""Files that Windows saves are read, or refused with the fix, and names print on any terminal."""

import os
import subprocess
import sys

import pytest

from fedbus.agents.labeller.label_file import read_raw_labels
from fedbus.bus.errors import FedbusError
from fedbus.data.class_name_files import read_class_names
from fedbus.requests.request import read_toml


@pytest.mark.parametrize("encoding", ["utf-8", "utf-8-sig", "utf-16", "utf-16-le", "cp1252"])
@pytest.mark.parametrize(
    ("read", "text", "expected"),
    [
        (read_class_names, "Käse\nBrot\n", ("Käse", "Brot")),
        (read_class_names, "```text\nKäse\nBrot\n```\n", ("Käse", "Brot")),
        (read_raw_labels, '{\n"a.png": "Käse"}\n', {"a.png": "Käse"}),
    ],
)
def test_a_file_has_the_same_content_in_each_encoding(read, text, expected, encoding, tmp_path):
    (tmp_path / "file").write_text(text, encoding=encoding, newline="\r\n")
    assert read(tmp_path / "file") == expected


def test_a_run_file_must_be_utf_8(tmp_path):
    file, text = tmp_path / "run.toml", 'users = 3\nname\xa0= "Käse"\n'
    file.write_text(text, encoding="utf-8-sig", newline="\r\n")
    assert read_toml(file) == {"users": 3, "name": "Käse"}
    for encoding, line in (("utf-16", 1), ("cp1252", 2)):
        file.write_text(text, encoding=encoding)
        with pytest.raises(FedbusError, match=f"line {line} is not UTF-8; save the file as UTF-8"):
            read_toml(file)


def test_a_terminal_with_ascii_only_gets_escapes(tmp_path):
    rows = "".join(f"{at * at % 17}.5,{('Käse', 'Brot')[at % 2]}\n" for at in range(20))
    (tmp_path / "t.csv").write_text(f"size,label\n{rows}", encoding="utf-8")
    command = [sys.executable, "-m", "fedbus", "data", "prepare", "t.csv", "-o", "out"]
    environment = {**os.environ, "PYTHONIOENCODING": "ascii", "FORCE_COLOR": "1"}
    done = subprocess.run(command, cwd=tmp_path, env=environment, capture_output=True, timeout=120, check=True)
    assert rb"Brot, K\xe4se" in done.stdout
