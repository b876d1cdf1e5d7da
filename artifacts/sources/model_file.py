"""Load a user's model from a Python file, for ``fedbus artifacts build --model FILE.py:function``.

The file runs as Python itself would run it, without its main block. An exception in it becomes an error with the line
that caused it.
"""

from __future__ import annotations

import importlib
import inspect
import re
import sys
from collections.abc import Callable, Iterator, Sequence
from contextlib import chdir, contextmanager, suppress
from dataclasses import dataclass, field, replace
from importlib.abc import MetaPathFinder
from importlib.machinery import ModuleSpec, PathFinder
from importlib.util import module_from_spec, spec_from_file_location
from pathlib import Path
from textwrap import shorten
from types import ModuleType

import torch
from torch import nn

from fedbus.artifacts.building.diagnosis import COLOURS, MAX_QUOTED, is_user_code, user_location
from fedbus.artifacts.errors import ExportError
from fedbus.artifacts.model_specs import QuantitySpec
from fedbus.artifacts.sources.declared_model import UNNAMED, Images, Model, Text, Vectors, declared_input, with_labels
from fedbus.bus.errors import FedbusError
from fedbus.data.dataset import ExampleFormat
from fedbus.data.wording import some_of

_EXAMPLE = "def model(): return fedbus.Model(torch.nn.Linear(784, 10), fedbus.Vectors(784), classes=10)"
_OPTIONAL = (inspect.Parameter.VAR_POSITIONAL, inspect.Parameter.VAR_KEYWORD)
_PARALLEL = (nn.DataParallel, nn.parallel.DistributedDataParallel)
_LazyModule = nn.modules.lazy.LazyModuleMixin
_NEEDS_GPU = re.compile(r"CUDA|NVIDIA|\bmps\b|\bMPS\b")
_HINTS = {
    "weights_only": "pass weights_only=False to torch.load if you trust the file",
    "no known parent package": "add an empty file __init__.py to its folder",
    "Can't get attribute": "define or import the class in this file, as the program did that saved the module",
    "No such file": "paths are relative to the current folder, or to that of this file",
    "Images.__init__()": "as in fedbus.Images(224, channels=3)",
    "Model.__init__()": "as in fedbus.Model(net, fedbus.Images(224), classes=10)",
    "module 'fedbus' has no attribute": "the input of a model is a fedbus.Images, Vectors or Text",
}
"""Hints by a part of the exception's message."""


def is_function(source: str) -> bool:
    """Return whether a model source is ``FILE.py:function``, or ``FILE.py`` with the function missing."""
    return source.endswith(".py") or ".py:" in source


def load_function(
    source: str,
    *,
    classes: Sequence[str] | None = None,
    quantity: QuantitySpec | None = None,
    examples: ExampleFormat | None = None,
    seed: int = 0,
) -> Model:
    """Return the model that ``FILE.py:function`` creates. ``classes`` replace those of the model.

    The function may also be a class of modules or a variable. If it gives a module alone, the module takes the
    ``examples`` of a dataset. With ``quantity``, the classes are levels of a quantity that the model estimates.

    This executes the file with the permissions of the current user. Random weights depend on ``seed``, unless the file
    sets its own.

    Raises:
        ExportError: the function does not exist, fails, or does not return a model.
    """
    file, _, name = source.rpartition(":")
    if source.endswith(".py"):
        raise ExportError(
            f"{source} does not name a function", hint=f"add the function that returns the model: {source}:model"
        )
    if not name.isidentifier():
        raise ExportError(f"{name!r} is not the name of a function", hint=f"write only its name: {file}:model")
    path = Path(file).absolute()
    if not path.is_file():
        raise ExportError(f"the file {file} does not exist", hint=f"create it with: {_EXAMPLE}")
    with torch.random.fork_rng(devices=[]):
        torch.manual_seed(seed)
        try:
            model = _create(path, name, examples)
        except FileNotFoundError as error:
            # The program may expect to run in its own folder, where its weights are.
            if not error.filename or not (path.parent / error.filename).exists():
                raise _program_error(source, path, error) from error
            with chdir(path.parent):
                model = _create(path, name, examples)
    named = replace(model, name=path.stem if model.name == UNNAMED else model.name)
    return named if classes is None else with_labels(named, classes, quantity)


def _create(path: Path, name: str, examples: ExampleFormat | None) -> Model:
    """Run a file and return the model that a name in it stands for. Raise FileNotFoundError if it misses a file."""
    source = f"{path.name}:{name}"
    try:
        with _run_program(path) as program:
            if not hasattr(program, name):
                raise ExportError(f"{path.name} has no {name}{_candidates(program)}", hint=f"add it: {_EXAMPLE}")
            value = getattr(program, name)
            if callable(value) and not isinstance(value, torch.nn.Module):
                if missing := _required(value):
                    raise ExportError(
                        f"{source} needs {some_of(missing)}, and is called without arguments",
                        hint=f"give them default values, or write a function that calls {name}",
                    )
                value = value()
            model = _as_model(value, source, examples)
            return replace(model, module=_plain_module(model.module, model.input))
    except FileNotFoundError:
        raise
    except (Exception, SystemExit) as error:
        # The program may raise any exception. The exception's own message explains the failure best.
        raise _program_error(source, path, error) from error


def _as_model(value: object, source: str, examples: ExampleFormat | None) -> Model:
    """Return a model, or a module with its input and classes, as a `Model`."""
    match value:
        case Model():
            return value
        case torch.nn.Module() if examples is not None:
            return Model(value, declared_input(examples))
        case (torch.nn.Module() as module, Images() | Vectors() | Text() as described):
            return Model(module, described)
        case torch.nn.Module():
            raise ExportError(
                f"{source} is a module without a description of its input",
                hint="return a fedbus.Model, such as fedbus.Model(net, fedbus.Images(224), classes=10)",
            )
    raise ExportError(f"{source} returns a {type(value).__name__}, not a fedbus.Model", hint=f"as in: {_EXAMPLE}")


def _required(function: Callable[..., object]) -> list[str]:
    """Return the names of the parameters that a function needs. Some functions do not tell."""
    with suppress(ValueError, TypeError):
        return [
            parameter.name
            for parameter in inspect.signature(function).parameters.values()
            if parameter.default is parameter.empty and parameter.kind not in _OPTIONAL
        ]
    return []


def _candidates(program: ModuleType) -> str:
    """Return the names in a program that may stand for a model, for a message."""
    names = [
        name
        for name, value in vars(program).items()
        if isinstance(value, Model | torch.nn.Module)
        or (callable(value) and getattr(value, "__module__", None) == program.__name__ and not name.startswith("_"))
    ]
    return f"; it has {some_of(names)}" if names else ""


def _plain_module(module: nn.Module, described: Images | Vectors | Text) -> nn.Module:
    """Return a module without `torch.compile` and `DataParallel`, on the CPU, in float32 and with all its parameters.

    A forward pass with the `described` input creates the parameters of lazy layers. This changes the module itself.

    Raises ExportError for TorchScript, if a parameter has no values, or if the forward pass for lazy layers fails.
    """
    module = _unwrapped(module)
    if any(isinstance(part, torch.jit.ScriptModule) for part in module.modules()):
        raise ExportError(
            "the gradient of a TorchScript module cannot be exported",
            hint="pass the module itself, as it is before torch.jit.script or torch.jit.trace",
        )
    tensors = [*module.named_parameters(), *module.named_buffers()]
    if without_values := [name for name, value in tensors if value.is_meta]:
        raise ExportError(
            f"{without_values[0]} is on the device meta, so it has no values",
            hint="create the module without torch.device('meta'), or load its weights with assign=True",
        )
    if any(value.device.type != "cpu" for _, value in tensors):
        module = module.cpu()
    if any(value.is_floating_point() and value.dtype != torch.float32 for value in module.parameters()):
        module = module.float()
    if any(isinstance(layer, _LazyModule) for layer in module.modules()):
        _initialise(module, described)
    return module


def _unwrapped(module: nn.Module) -> nn.Module:
    """Return a module without the wrappers around it and around its parts. They change the names of parameters."""
    while (inner := _inside(module)) is not None:
        module = inner
    for parent in list(module.modules()):
        for name, child in parent.named_children():
            if _inside(child) is not None:
                setattr(parent, name, _unwrapped(child))
    return module


def _inside(module: nn.Module) -> nn.Module | None:
    """Return the module in a wrapper, or None for any other module."""
    inner = module.module if isinstance(module, _PARALLEL) else getattr(module, "_orig_mod", None)
    return inner if isinstance(inner, nn.Module) else None


def _initialise(module: nn.Module, described: Images | Vectors | Text) -> None:
    """Create the parameters of lazy layers with a forward pass."""
    shape = described.spec(architecture="", classes=(), parameters_total=1, licence="").input_shape
    example = torch.zeros(2, *shape, dtype=torch.int64 if isinstance(described, Text) else torch.float32)
    was_training = module.training
    try:
        with torch.no_grad():
            module.eval()(example)
    except Exception as error:
        # The model may raise any exception. The exception's own message explains the failure best.
        raise ExportError(
            f"lazy layers take their sizes from a batch of shape {list(example.shape)}, and {type(module).__name__} "
            f"fails with it{user_location(error)}: {type(error).__name__}: {error}",
            hint="correct the model's code, or the input declared in fedbus.Model",
        ) from error
    module.train(was_training)


@dataclass
class _Imports:
    """Folders on Python's search path and loaded modules that belong to the latest program.

    They stay until the next program runs, because a model may import modules in its forward pass.
    """

    folders: list[str] = field(default_factory=list)
    modules: list[str] = field(default_factory=list)


class _StandardModules(MetaPathFinder):
    """Finds the standard library before a file of the program with the same name, such as ``profile.py``."""

    def find_spec(
        self, fullname: str, path: Sequence[str] | None, target: ModuleType | None = None
    ) -> ModuleSpec | None:
        if path is not None or fullname not in sys.stdlib_module_names:
            return None
        return PathFinder.find_spec(fullname, [folder for folder in sys.path if folder not in _latest.folders])


_latest = _Imports()
_standard_modules = _StandardModules()


@contextmanager
def _run_program(path: Path) -> Iterator[ModuleType]:
    """Run a file, and forget the modules that an earlier program imported from its own folders.

    The file can import modules beside it, the packages around it, and modules in the current folder. Its name is not
    ``__main__``, but inside the block, its module also stands for the main program. So ``torch.load`` finds the classes
    of a module that the file has saved as a program. Inside the block, the command line has no arguments.
    """
    _forget_latest()
    path = path.absolute()
    package = _outermost_package(path)
    folders, modules, main, arguments = list(sys.path), set(sys.modules), sys.modules["__main__"], sys.argv
    own = dict.fromkeys(map(str, (path.parent, (package or path).parent, Path.cwd())))
    _latest.folders = [folder for folder in own if folder not in folders]
    sys.path[:0] = _latest.folders
    sys.meta_path.insert(0, _standard_modules)
    sys.argv = [str(path)]
    try:
        yield _load(path, package)
    finally:
        sys.argv, sys.modules["__main__"] = arguments, main
        # The program may have added folders too.
        _latest.folders = [folder for folder in sys.path if folder not in folders]
        _latest.modules = [name for name in sys.modules if name not in modules and _is_own(sys.modules[name])]


def _load(path: Path, package: Path | None) -> ModuleType:
    """Load a file, or the outermost package that contains it and then the file as a part of the package."""
    outermost = package or path
    name = outermost.stem.replace(".", "_")
    while name in sys.modules or name in sys.stdlib_module_names:
        # Libraries must not get the program instead of the module that they import.
        name += "_"
    spec = spec_from_file_location(name, package / "__init__.py" if package else path)
    assert spec is not None
    assert spec.loader is not None
    module = module_from_spec(spec)
    # Dataclasses and pickle look for a class in the module that it names.
    sys.modules[name] = sys.modules["__main__"] = module
    spec.loader.exec_module(module)
    if package:
        parts = path.relative_to(package).with_suffix("").parts
        module = importlib.import_module(".".join([name, *(part for part in parts if part != "__init__")]))
        sys.modules["__main__"] = module
    return module


def _outermost_package(path: Path) -> Path | None:
    """Return the folder of the outermost package that contains a file, or None."""
    package = None
    for folder in path.parents:
        if not (folder / "__init__.py").is_file():
            break
        package = folder
    return package


def _forget_latest() -> None:
    """Remove the latest program from Python's import system."""
    for name in _latest.modules:
        sys.modules.pop(name, None)
    sys.path[:] = [folder for folder in sys.path if folder not in _latest.folders]
    if _standard_modules in sys.meta_path:
        sys.meta_path.remove(_standard_modules)
    _latest.folders, _latest.modules = [], []


def _is_own(module: ModuleType) -> bool:
    """Return whether a module comes from the folders of the latest program."""
    places = [getattr(module, "__file__", None), *getattr(module, "__path__", ())]
    return any(
        is_user_code(place) and any(Path(place).is_relative_to(folder) for folder in _latest.folders)
        for place in places
        if isinstance(place, str)
    )


def _program_error(source: str, file: Path, error: BaseException) -> FedbusError:
    """Return the error for an exception that a program has raised. `source` names the program in the message."""
    where = user_location(error)
    if isinstance(error, FedbusError):
        # The program has passed wrong arguments to fedbus.
        return type(error)(f"{error.message}{where}", hint=error.hint)
    if isinstance(error, SystemExit):
        return ExportError(
            f"{source} ends the program{where}",
            hint="give arguments of its command line default values, or read them below if __name__ == '__main__'",
        )
    message = shorten(COLOURS.sub("", str(error)), MAX_QUOTED, placeholder=" …")
    return ExportError(f"{source} fails{where}: {type(error).__name__}: {message}", hint=_hint(message, file, error))


def _hint(message: str, file: Path, error: BaseException) -> str:
    if isinstance(error, ImportError) and error.name:
        name = error.name.partition(".")[0]
        if (hidden := file.parent / f"{name}.py").exists() and name in sys.modules:
            return f"rename {hidden.name}: Python has another module of this name"
        if isinstance(error, ModuleNotFoundError):
            return f"install the package that contains {name} beside fedbus, or copy {name}.py beside {file.name}"
    if _NEEDS_GPU.search(message):
        return "artifacts are built on the CPU: leave out .cuda(), and pass map_location='cpu' to torch.load"
    return next((hint for part, hint in _HINTS.items() if part in message), "")
