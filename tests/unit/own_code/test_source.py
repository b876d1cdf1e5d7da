"""What fedbus reads from own code without running it."""

from __future__ import annotations

from pathlib import Path

import numpy as np
import pytest
from safetensors.numpy import save_file

from fedbus.own_code.model import write_initial
from fedbus.own_code.server_app import COMPUTED, ServerSettings, read_server
from fedbus.own_code.source import OwnCodeError, Source, code_digest, read_source, with_imports

TRAIN = "def train(parameters, task): ...\n"
PROJECT = """
[tool.flwr.app]
components = {clientapp = "app.client:app", serverapp = "app.server:app"}
config = {num-server-rounds = 4, optimizer = {lr = 0.5}, share = "0.25"}
"""


def _write(folder: Path, files: dict[str, str]) -> None:
    for name, text in files.items():
        (folder / name).parent.mkdir(parents=True, exist_ok=True)
        (folder / name).write_bytes(text.encode())


def _server(code: str, **params: object) -> ServerSettings:
    files = {
        "app/server.py": b"from flwr.serverapp.strategy import FedAdam as Adam, FedProx, Result\nfrom . import main",
        "app/main.py": code.encode(),
        "app/unused.py": b"ServerConfig(99)",
    }
    config = {"num-server-rounds": 4, "lr": 0.5, "share": "0.25"}
    return read_server(
        Source("app", Path(), files, "", frozenset(), "app.client:app", config, "app.server:app"), params
    )


@pytest.mark.parametrize(
    ("code", "functions"),
    [
        ("from tools import score as evaluate\nsave = print", {"evaluate", "save"}),
        ("try:\n  if True:\n    def load(): ...\nfinally: ...", {"load"}),
        ("import evaluate\nclass A:\n  def load(): ...\ndef b():\n  def save(): ...\nif True: initial = 1", set()),
        ("def load(): newer syntax\n  def save(): ...", {"load"}),
    ],
)
def test_the_functions_of_a_file_are_its_top_level_ones(tmp_path: Path, code: str, functions: set[str]) -> None:
    _write(tmp_path, {"whole.py": TRAIN + code, "without.py": code})
    assert read_source(str(tmp_path / "whole.py")).functions == {"train", *functions}
    with pytest.raises(OwnCodeError):
        read_source(str(tmp_path / "without.py"))


@pytest.mark.parametrize(("deepest", "further"), [("", set()), ("import importlib", {"unused.py"})])
def test_imports_are_followed_and_a_hidden_one_takes_all_modules(
    tmp_path: Path, deepest: str, further: set[str]
) -> None:
    files = {
        "study.py": TRAIN + "import numpy, pkg.inner.net",
        "pkg/__init__.py": "",
        "pkg/inner/net.py": "def f():\n  from .. import layers",
        "pkg/layers.py": f"import study\n{deepest}",
    }
    _write(tmp_path, files | dict.fromkeys(["unused.py", "env/pyvenv.cfg", "env/lib/a.py", "build/a.py", ".a.py"], ""))
    source = read_source(str(tmp_path / "study.py"))
    assert (with_imports(source).files.keys(), with_imports(source).digest) == ({*files, *further}, source.digest)


def test_the_digest_of_an_app_follows_names_contents_and_config_but_not_line_ends(tmp_path: Path) -> None:
    plain = {"pyproject.toml": PROJECT, "app/a.py": "x = 1\n"}
    variants = [
        plain,
        plain | {"app/a.py": "x = 1\r\n", "notes.txt": ""},
        plain | {"app/a.py": "x = 2\n"},
        plain | {"pyproject.toml": PROJECT.replace("4", "5")},
        {"pyproject.toml": PROJECT, "app/b.py": "x = 1\n"},
    ]
    for number, files in enumerate(variants):
        _write(tmp_path / str(number), files)
    digests = [code_digest(f"flower:{tmp_path / str(number)}") for number in range(len(variants))]
    assert [*map(digests.index, digests)] == [0, 0, 2, 3, 4]
    assert read_source(f"flower:{tmp_path / '0'}").config == {
        "num-server-rounds": 4,
        "optimizer.lr": 0.5,
        "share": "0.25",
    }


@pytest.mark.parametrize(
    ("expression", "value"),
    [
        ('context.run_config["lr"]', 0.125),
        ('float(settings["share"])', 0.25),
        ('settings.get("other", 3)', 3),
        ('settings["other"]', COMPUTED),
        ('int(settings["share"])', COMPUTED),
        ("once", 7),
        *((name, COMPUTED) for name in ("twice", "grown", "edited", "circle", "unknown", "bool(unknown)", "once + 1")),
    ],
)
def test_only_a_value_that_cannot_change_is_taken_from_a_server(expression: str, value: object) -> None:
    variables = "settings = context.run_config; once: int = 7; twice = 1; twice = 2; grown = 1; grown += 1"
    server = _server(f"{variables}; edited = {{}}; edited[0] = 1; circle = circle; Adam(eta={expression})", lr=0.125)
    assert (server.arguments, server.counterpart) == ({"eta": value}, "fedadam")


@pytest.mark.parametrize(
    ("code", "rounds", "counterpart", "own"),
    [
        ("Adam().start(grid, arrays, 6); Result()", 6, "fedadam", set()),
        ("flwr.server.strategy.FedMedian(); ServerConfig(8)", 8, "median", set()),
        ("Adam(); FedProx().start(num_rounds=unknown)", 4, None, set()),
        ("class Mine(Base): ...\nclass Base(Adam): ...\nMine()", 4, None, {"Mine"}),
    ],
)
def test_rounds_and_strategy_are_read_from_both_apis(
    code: str, rounds: int, counterpart: str | None, own: set[str]
) -> None:
    server = _server(code)
    assert (server.rounds, server.counterpart, server.own_strategies) == (rounds, counterpart, own)


def test_a_param_stands_only_for_a_config_value_that_is_the_same_everywhere() -> None:
    server = _server("""
FedProx(proximal_mu=0.3, seed=None).start(
    train_config=ConfigRecord({"epochs": 2, "size": 8, "lr": 0.1, "server-round": 1, "decay": f()}),
    evaluate_config=lambda _: {"epochs": 2, "size": 64, "split": "test"},
)""")
    assert (server.constants(), server.arguments) == ({"proximal_mu": 0.3, "epochs": 2, "split": "test"}, {})
    server = _server(
        "def config(round):\n  c = {'a': 1}\n  c['b'] = 2\nAdam(on_fit_config_fn=config, evaluate_config=x)"
    )
    assert server.configs == {"train": {"a": COMPUTED, "b": COMPUTED}, "evaluate": COMPUTED}


def test_a_first_model_from_a_file_has_its_layers_in_numeric_order(tmp_path: Path) -> None:
    arrays = [np.array([[1.5, 2, 3]]), np.array([4, 5], np.int32)]
    np.savez(tmp_path / "model.npz", *arrays)
    save_file({"layer10": arrays[1], "layer2": arrays[0]}, tmp_path / "model.safetensors")
    _write(tmp_path, {"study.py": TRAIN})
    for suffix, (first, second) in {"npz": "01", "safetensors": ("layer2", "layer10")}.items():
        initial, folder = tmp_path / f"model.{suffix}", tmp_path / suffix
        manifest = write_initial(str(tmp_path / "study.py"), folder, initial=initial, python=None, seed=0, params={})
        tensors = [(tensor.name, tensor.shape, tensor.offset, tensor.dtype) for tensor in manifest.trainable]
        assert tensors == [(first, (1, 3), 0, "float64"), (second, (2,), 3, "int32")]
        (file,) = manifest.files.values()
        assert (file.size, np.fromfile(folder / file.path, "<f4").tolist()) == (20, [1.5, 2, 3, 4, 5])
