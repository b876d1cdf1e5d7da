"""A model's file runs as a Python program does, and errors name its line."""

from __future__ import annotations

import sys
from collections.abc import Mapping
from pathlib import Path

import pytest
import torch

from fedbus.artifacts.errors import ExportError
from fedbus.artifacts.sources.declared_model import Model, Vectors
from fedbus.artifacts.sources.model_file import load_function
from fedbus.data.dataset import ExampleFormat

HEAD = "import fedbus, torch\n"
NET = f"""{HEAD}
class Net(torch.nn.Module):
    def __init__(self, width=4):
        super().__init__()
        self.layer = torch.nn.Linear(width, 2)
    def forward(self, x):
        return self.layer(x)
"""
FUNCTION = "\ndef model():\n    return fedbus.Model({}, fedbus.Vectors(4), classes=2)\n"


def load(folder: Path, files: str | Mapping[str, str], source: str = "model.py:model") -> Model:
    """Write files into a folder, load a model from one of them, and check that it computes."""
    for name, text in ({"model.py": files} if isinstance(files, str) else files).items():
        (folder / name).parent.mkdir(parents=True, exist_ok=True)
        (folder / name).write_text(text)
    model = load_function(str(folder / source))
    assert model.module.eval()(torch.zeros(3, 4)).shape == (3, 2)
    assert {parameter.dtype for parameter in model.module.parameters()} == {torch.float32}
    return model


DATACLASS = f"""from __future__ import annotations
from dataclasses import dataclass
{HEAD}
@dataclass
class Config:
    width: int = 4
"""
ARGUMENTS = f"""import argparse
{HEAD}
parser = argparse.ArgumentParser()
parser.add_argument("--width", type=int, default=4)
width = parser.parse_args().width
"""


@pytest.mark.parametrize(
    "text",
    [
        pytest.param(DATACLASS + FUNCTION.format("torch.nn.Linear(Config().width, 2)"), id="dataclass"),
        pytest.param(NET + "import pickle" + FUNCTION.format("pickle.loads(pickle.dumps(Net()))"), id="pickle"),
        pytest.param(ARGUMENTS + FUNCTION.format("torch.nn.Linear(width, 2)"), id="command line"),
        pytest.param(NET + FUNCTION.format("Net()") + "if __name__ == '__main__':\n    1 / 0\n", id="main block"),
        pytest.param(NET + "def model(width=4):\n    return Net(width), fedbus.Vectors(width)\n", id="a pair"),
        pytest.param(NET + "model = fedbus.Model(Net(), fedbus.Vectors(4), classes=2)\n", id="a variable"),
        *(
            pytest.param(HEAD + FUNCTION.format(module), id=module)
            for module in (
                "torch.nn.Linear(4, 2).half()",
                "torch.nn.Linear(4, 2).bfloat16().train()",
                "torch.nn.Sequential(torch.nn.DataParallel(torch.nn.Linear(4, 3)), torch.nn.Linear(3, 2))",
                "torch.nn.Sequential(torch.nn.LazyLinear(3), torch.nn.LazyBatchNorm1d(), torch.nn.LazyLinear(2))",
            )
        ),
    ],
)
def test_ordinary_programs_are_models(text: str, tmp_path: Path) -> None:
    main, arguments = sys.modules["__main__"], sys.argv
    model = load(tmp_path, text)
    assert "module." not in "".join(name for name, _ in model.module.named_parameters())
    assert (sys.modules["__main__"], sys.argv) == (main, arguments)


def test_a_class_takes_the_examples_of_a_dataset(tmp_path: Path) -> None:
    (tmp_path / "model.py").write_text(NET)
    source = f"{tmp_path}/model.py:Net"
    model = load_function(source, classes=("ill", "well"), examples=ExampleFormat("vectors", (4,)))
    assert (model.input, model.classes) == (Vectors(4), ("ill", "well"))
    with pytest.raises(ExportError, match="without a description of its input"):
        load_function(source)


def test_a_program_finds_its_weights_and_the_classes_in_them(tmp_path: Path) -> None:
    program = NET + FUNCTION.format("torch.load('net.pt', weights_only=False)")
    # `python model.py` saves a module like this: its class belongs to __main__.
    namespace = {"__name__": "__main__"}
    exec(NET, namespace)
    main = sys.modules["__main__"]
    missing = object()
    before = getattr(main, "Net", missing)
    main.Net = namespace["Net"]  # type: ignore[attr-defined]
    try:
        torch.save(namespace["Net"](), tmp_path / "net.pt")  # type: ignore[operator]
    finally:
        if before is missing:
            del main.Net  # type: ignore[attr-defined]
    assert type(load(tmp_path, program).module).__name__ == "Net"


def test_a_program_imports_its_package_and_the_files_beside_it(tmp_path: Path) -> None:
    first = {
        "one/pkg/__init__.py": "",
        "one/pkg/net.py": NET,
        "one/pkg/data.py": "CLASSES = ['a', 'b']",
        "one/pkg/random.py": "raise RuntimeError('this is not the random of Python')",
        "one/pkg/torch.py": "from .net import *\nimport random\nfrom data import CLASSES\n"
        "def model():\n    return fedbus.Model(Net(), fedbus.Vectors(4), CLASSES)\n",
    }
    assert load(tmp_path, first, "one/pkg/torch.py:model").classes == ("a", "b")
    second = {name.replace("one/pkg", "two"): text.replace("'a'", "'c'") for name, text in first.items()}
    second["two/torch.py"] = second["two/torch.py"].replace(".net", "net")
    del second["two/__init__.py"]
    assert load(tmp_path, second, "two/torch.py:model").classes == ("c", "b")
    assert sys.modules["torch"] is torch


SCRIPTED = f"{HEAD}import warnings\nwarnings.simplefilter('ignore')\n" + FUNCTION.format(
    "torch.jit.script(torch.nn.Linear(4, 2))"
)


@pytest.mark.parametrize(
    ("text", "reason", "hint"),
    [
        ("import sys\nsys.exit(2)", r"model.py:model ends the program in model.py, line 2: `sys.exit\(2\)`", "default"),
        ("import nowhere", "line 1: `import nowhere`: ModuleNotFoundError", "install the package"),
        ("from .net import Net", "no known parent package", "__init__.py"),
        (HEAD + FUNCTION.format("open('x')"), "No such file or directory: 'x'", "current folder"),
        (HEAD + FUNCTION.format("torch.nn.Linear"), "Linear is a class of modules.* in model.py, line 4", r"Linear\("),
        (HEAD + FUNCTION.format("torch.nn.Linear(4, 2, device='meta')"), "weight is on the device meta", "weights"),
        (SCRIPTED, "TorchScript", "before torch.jit.script"),
        ("def model(width): ...", "needs width, and is called without arguments", "default values"),
        ("def create(): ...", "model.py has no model; it has create", "def model"),
        ("def model(): return {}", "returns a dict, not a fedbus.Model", "def model"),
        (
            "import fedbus\nfedbus.Images(28, 4)",
            "1 or 3 channels, not 4 in model.py, line 2: `fedbus.Images",
            "channels=3",
        ),
    ],
)
def test_a_program_that_is_no_model_is_refused_with_its_line_and_a_hint(
    text: str, reason: str, hint: str, tmp_path: Path
) -> None:
    with pytest.raises(ExportError, match=reason) as refused:
        load(tmp_path, text)
    assert hint.replace("\\", "") in refused.value.hint


@pytest.mark.large
@pytest.mark.filterwarnings("ignore::DeprecationWarning")
def test_a_compiled_module_is_built_as_it_was_before(tmp_path: Path) -> None:
    # Importing torch's compiler takes seconds.
    model = load(tmp_path, HEAD + FUNCTION.format("torch.compile(torch.nn.Linear(4, 2))"))
    assert type(model.module) is torch.nn.Linear


def test_random_weights_depend_only_on_the_seed(tmp_path: Path) -> None:
    (tmp_path / "model.py").write_text(NET + FUNCTION.format("Net()"))
    first, second, other = (
        load_function(f"{tmp_path}/model.py:model", seed=seed).module.state_dict()["layer.weight"] for seed in (1, 1, 2)
    )
    assert torch.equal(first, second)
    assert not torch.equal(first, other)
