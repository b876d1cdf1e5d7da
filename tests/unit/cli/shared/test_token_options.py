"""``--token-file`` reads a token however an editor or a shell has saved it."""

from __future__ import annotations

from pathlib import Path

import pytest
import typer
from typer.testing import CliRunner

from fedbus.cli.shared.command_groups import FedbusCommand
from fedbus.cli.shared.token_options import MAX_FILE_BYTES, MAX_TOKEN_BYTES

TOKEN = "fb_secret".ljust(MAX_TOKEN_BYTES, "x")
app = typer.Typer()


@app.command(cls=FedbusCommand)
def show(token: str = "") -> None:
    typer.echo(token, nl=False)


def read(content: bytes, folder: Path):
    (folder / "token").write_bytes(content)
    return CliRunner().invoke(app, ["--token-file", str(folder / "token")])


@pytest.mark.parametrize("encoding", ["utf-8", "utf-8-sig"])
@pytest.mark.parametrize("form", ["{}", "\r\n {} \r\n\r\n", '"{}" \r\n'])
def test_a_token_is_read_as_windows_writes_it(encoding: str, form: str, tmp_path: Path) -> None:
    assert read(form.format(TOKEN).encode(encoding), tmp_path).output == TOKEN


@pytest.mark.parametrize("encoding", ["utf-16", "utf-16-le"])
def test_utf_16_is_refused_with_the_fix(encoding: str, tmp_path: Path) -> None:
    result = read(TOKEN.encode(encoding), tmp_path)
    assert result.exit_code == 2
    assert "Out-File" in result.output


def test_a_file_can_have_the_largest_size(tmp_path: Path) -> None:
    assert read(TOKEN.ljust(MAX_FILE_BYTES).encode(), tmp_path).output == TOKEN


@pytest.mark.parametrize(
    "text",
    ["", "--token fb_secret", "fb_secret\0", f"{TOKEN}x", TOKEN.ljust(MAX_FILE_BYTES + 1)],
    ids=["empty", "two words", "binary", "long token", "large file"],
)
def test_anything_else_is_refused_and_not_shown(text: str, tmp_path: Path) -> None:
    result = read(text.encode(), tmp_path)
    assert result.exit_code == 2
    assert "fb_secret" not in result.output
