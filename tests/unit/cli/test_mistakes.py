"""A usage error prints a line with a code, a line with the next step, and no traceback."""

from __future__ import annotations

import re
import shlex
import sys
from pathlib import Path

import pytest
from typer.main import get_command

from fedbus.bus.errors import FedbusError
from fedbus.cli.main import app, main
from tests.unit.cli.test_help import all_commands

MISTAKES = {
    "runlist": "Did you mean 'run'? [usage]\n  see fedbus --help",
    "run lst": "Did you mean 'list'? [usage]\n  see fedbus run --help",
    "--nats": "No such option: --nats [usage]\n  see fedbus --help",
    "watch": "Missing argument 'run' [usage]\n  see fedbus watch --help",
    "agent labeler": "'labeler' is not one of labeller,",
    "env king": "'king' is not one of cli,",
    "dashboard": "[no_fedbus_here]",
    "up --cluster 2": "--cluster is 1, 3 or 5",
    "up --nats-port 99999": "less than or equal to 65535",
    "up --store /proc/none": "/proc/none: No such file or directory",
    "up --clients native": "'native' is not browser:N or native:N",
    "client": "give a number of clients: --native N or --browser N",
    "client --native 1 --gateway localhost:8700": "'localhost:8700' is not like http://",
    "client --native 1 --engine ort": "there is no engine 'ort', only onnxruntime, ort-training",
    "clients --gateway ftp://here": "'ftp://here' is not like http://",
    "token create --role king": "'king' is not one of watch,",
    "token create --role admin --run shop": "--run needs --role watch or --role train",
    "token create --role train --run ''": "'' cannot be a name",
    "token create --role train --expires soon": "'soon' is not like 90s",
    "demo --clients native:1 --data none": "none",
    "demo --clients native:1 --users 1000 --examples 1000": "examples",
    "demo --labeller microsoft/resnet-50": "did you mean model:microsoft/resnet-50?",
    "run start --users 0": "'--users': Input should be greater than or equal to 1",
    "run start --name 'a b'": "'a b' cannot be a name",
    "run start --encoding int4": "unknown encoding 'int4'",
    "run start --strategy fedadm": "there is no strategy 'fedadm'",
    "run start --strategy-set server_rate=1": "server_rate: there is no such setting",
    "run start --quorum 2.5": "--quorum is a fraction up to 1",
    "run start --artifacts none": "[artifact_manifest_invalid]",
    "run start --config none.toml": "[run_file_invalid]",
    "record shop -o shop.jsonl --include everything": "--include is summary, replay or all",
    "record shop -o shop.gz": "cannot be a recording [recording_name]\n  let its name end in .jsonl or .jsonl.gz",
    "replay none.jsonl": "'none.jsonl' does not exist",
    "replay words.jsonl": "is not a recording: it does not begin with the header of one",
    "replay empty.jsonl": "is not a recording",
    "replay json.jsonl --agent labeler": "labeler is not one of",
    "replay json.jsonl": "is not a recording",
    "data prepare none -o out": "none",
    "data labels match words.jsonl --classes json.jsonl -o out.json": "[labels_file_invalid]",
    "dlq retry": "give a sequence or --all",
    "gc --older-than 1": "greater than or equal to 600",
    "model export shop": "Missing option",
    "site schema -o words.jsonl": "no record of writing it [output_taken]\n  move it away or delete it",
    "model export shop -o words.jsonl": "words.jsonl is not a folder",
    "evaluate --model nope --model nope --data none": "there is no file or folder nope",
    "evaluate": "Missing option '--model'",
}


@pytest.mark.parametrize("command", MISTAKES)
def test_a_mistake_gives_a_code_and_the_next_step(
    command: str, tmp_path: Path, monkeypatch: pytest.MonkeyPatch, capsys: pytest.CaptureFixture[str]
) -> None:
    monkeypatch.chdir(tmp_path)
    for name, text in {"words.jsonl": "hello\n", "empty.jsonl": "", "json.jsonl": "{}\n"}.items():
        Path(name).write_text(text)
    monkeypatch.setattr(sys, "argv", ["fedbus", *shlex.split(command)])
    with pytest.raises(SystemExit) as ended:
        main()
    output = capsys.readouterr().err
    assert ended.value.code in (1, 2)
    assert_readable(output)
    assert MISTAKES[command] in output
    assert not (tmp_path / ".fedbus").exists()


def assert_readable(output: str) -> None:
    assert re.fullmatch(r"fedbus: .*\S \[[a-z_]+\]\n(  \S.*\n)?", output), output
    assert not re.search(r"\([^)]*\(", output), output


def test_every_command_explains_an_unknown_option(
    monkeypatch: pytest.MonkeyPatch, capsys: pytest.CaptureFixture[str]
) -> None:
    for words, _ in all_commands(get_command(app)):
        monkeypatch.setattr(sys, "argv", ["fedbus", *words, "--nonsense"])
        with pytest.raises(SystemExit):
            main()
        assert_readable(capsys.readouterr().err)


@pytest.mark.parametrize(
    ("hint", "line"), [("", "it fails"), ("wait", "it fails (wait)"), ("wait (1 s)", "it fails; wait (1 s)")]
)
def test_an_error_in_one_line_has_no_nested_brackets(hint: str, line: str) -> None:
    assert FedbusError("it fails", hint=hint).with_hint == line
