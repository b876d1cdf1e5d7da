"""Load a user's model from a Python file, for ``fedbus artifacts build --model FILE.py:function``."""

from __future__ import annotations

import inspect
from collections.abc import Callable, Sequence
from contextlib import chdir, suppress
from dataclasses import replace
from pathlib import Path
from types import ModuleType

import torch

from fedbus.artifacts.errors import ExportError
from fedbus.artifacts.model_specs import TargetScale
from fedbus.artifacts.sources.declared_model import NO_NAME, Images, Model, Text, Vectors, declared_input, with_labels
from fedbus.artifacts.sources.plain_module import make_plain
from fedbus.artifacts.sources.program_errors import program_error
from fedbus.artifacts.sources.user_program import run_program
from fedbus.data.dataset import ExampleFormat
from fedbus.data.wording import some_of

_EXAMPLE = "def model(): return fedbus.Model(torch.nn.Linear(784, 10), fedbus.Vectors(784), classes=10)"
_VARIADIC_KINDS = (inspect.Parameter.VAR_POSITIONAL, inspect.Parameter.VAR_KEYWORD)


def load_function(
    source: str,
    *,
    classes: Sequence[str] | None = None,
    target_scale: TargetScale | None = None,
    examples: ExampleFormat | None = None,
    seed: int = 0,
) -> Model:
    """Return the model that ``FILE.py:function`` creates. ``classes`` replace those of the model.

    The name may also be that of a ``torch.nn.Module`` subclass or of a variable. A bare module does not describe its
    input, so it is assumed to take ``examples``, the format of the dataset. ``target_scale`` is set for regression. The
    ``classes`` are then its levels.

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
                raise program_error(source, path, error) from error
            with chdir(path.parent):
                model = _create(path, name, examples)
    named = replace(model, name=path.stem if model.name == NO_NAME else model.name)
    return named if classes is None else with_labels(named, classes, target_scale)


def _create(path: Path, name: str, examples: ExampleFormat | None) -> Model:
    """Run a file and return the model that a name in it stands for.

    Failures become an ExportError, except FileNotFoundError, after which the caller may retry in another folder.
    """
    source = f"{path.name}:{name}"
    try:
        with run_program(path) as program:
            if not hasattr(program, name):
                raise ExportError(f"{path.name} has no {name}{_candidates_text(program)}", hint=f"add it: {_EXAMPLE}")
            value = getattr(program, name)
            if callable(value) and not isinstance(value, torch.nn.Module):
                if missing := _required_parameters(value):
                    raise ExportError(
                        f"{source} needs {some_of(missing)}, and is called without arguments",
                        hint=f"give them default values, or write a function that calls {name}",
                    )
                value = value()
            model = _as_model(value, source, examples)
            return replace(model, module=make_plain(model.module, model.input))
    except FileNotFoundError:
        raise
    except (Exception, SystemExit) as error:
        # The program may raise any exception. The exception's own message explains the failure best.
        raise program_error(source, path, error) from error


def _as_model(value: object, source: str, examples: ExampleFormat | None) -> Model:
    """Convert a `Model`, a bare module, or a pair of a module and the description of its input into a `Model`."""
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


def _required_parameters(function: Callable[..., object]) -> list[str]:
    """Return the names of the parameters that a function needs, or none if it has no readable signature."""
    with suppress(ValueError, TypeError):
        return [
            parameter.name
            for parameter in inspect.signature(function).parameters.values()
            if parameter.default is parameter.empty and parameter.kind not in _VARIADIC_KINDS
        ]
    return []


def _candidates_text(program: ModuleType) -> str:
    """Return the names in a program that may stand for a model, for a message."""
    names = []
    for name, value in vars(program).items():
        is_model = isinstance(value, Model | torch.nn.Module)
        is_defined_here = callable(value) and getattr(value, "__module__", None) == program.__name__
        if is_model or (is_defined_here and not name.startswith("_")):
            names.append(name)
    return f"; it has {some_of(names)}" if names else ""
