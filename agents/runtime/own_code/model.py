"""Give the coordinator what a run with own code starts from: the code's digest, and the first model."""

from __future__ import annotations

import contextlib
import re
import zipfile
from collections.abc import Callable, Mapping
from pathlib import Path
from typing import Any

import numpy as np
from safetensors import SafetensorError
from safetensors.numpy import load_file

from fedbus.agents.runtime.own_code.child.task import ONLY_ARRAYS, WrongResult, first_model
from fedbus.agents.runtime.own_code.process import CodeProcess
from fedbus.agents.runtime.own_code.source import OwnCodeError, Source, read_source
from fedbus.artifacts.code_manifest import CodeManifest, CodeTensor
from fedbus.artifacts.manifest import MANIFEST_NAME, MAX_NAME_LENGTH, TRAINABLE, ArtifactFile
from fedbus.bus.process.files import sha256_of

_FILES = (
    "--initial takes a file of numpy.savez (.npz), a .safetensors file, or one of torch.save(net.state_dict(), FILE)"
)


def code_digest(code: str) -> str:
    """Return the SHA-256 of a file or of ``flower:FOLDER``. Line ends make no difference."""
    return read_source(code).digest


def write_initial(
    code: str, folder: Path, *, initial: Path | None, python: Path | None, seed: int, params: Mapping[str, Any]
) -> CodeManifest:
    """Write the artifacts of the model in the file ``initial``, or else of the one that the code's ``initial`` returns.

    Raises:
        OwnCodeError: there is no such model, or the code failed.
    """
    source = read_source(code)
    if initial is None and "initial" not in source.functions:
        raise OwnCodeError(f"{code} has no function initial, so the run needs --initial FILE", hint=_FILES)
    if initial is not None and not initial.is_file():
        raise OwnCodeError(f"{initial} is not a file", hint=_FILES)
    with contextlib.ExitStack() as stack:

        def start() -> CodeProcess:
            process = stack.enter_context(contextlib.closing(CodeProcess(source, python)))
            if initial is None:
                process.import_code(seed=seed, params=dict(params))
            return process

        return write_model(source, folder, initial, seed, start)


def write_model(
    source: Source, folder: Path, initial: Path | None, seed: int, start: Callable[[], CodeProcess]
) -> CodeManifest:
    """Do the same as ``write_initial``. ``start`` returns the code's process, which a file of arrays does not need."""
    if initial is not None and initial.suffix in (".npz", ".safetensors"):
        model = _read_arrays(initial)
    else:
        model = _read_state_dict(initial, start()) if initial else start().call("initial", seed=seed)
    if source.app and all(dtype == "uint8" for dtype in model["dtypes"].values()):
        raise OwnCodeError(f"{initial} holds only bytes", hint=ONLY_ARRAYS)
    tensors, count = [], 0
    for name, shape in model["shapes"].items():
        tensors.append(CodeTensor(name=name, shape=tuple(shape), offset=count, dtype=model["dtypes"][name]))
        count += tensors[-1].count
    folder.mkdir(parents=True, exist_ok=True)
    model["parameters"].tofile(path := folder / "trainable.bin")
    file = ArtifactFile(path=path.name, size=4 * count, sha256=sha256_of(path), media_type="application/octet-stream")
    manifest = CodeManifest(
        name=source.name[:MAX_NAME_LENGTH], trainable=tuple(tensors), trainable_count=count, files={TRAINABLE: file}
    )
    (folder / MANIFEST_NAME).write_text(manifest.model_dump_json(), encoding="utf-8")
    return manifest


def _read_arrays(path: Path) -> dict[str, Any]:
    try:
        if path.suffix == ".npz":
            with path.open("rb") as opened, np.load(opened) as file:
                # Flower names the arrays of a list 0, 1 and so on.
                return first_model({re.sub(r"^arr_(?=\d+$)", "", name): file[name] for name in file})
        # This import registers the type bfloat16 with numpy, under the kind V.
        import onnx  # noqa: F401

        # The format has no order, so the names decide, with 2 before 10.
        arrays = load_file(path)
        names = sorted(arrays, key=lambda name: re.sub(r"\d+", lambda digits: digits[0].zfill(12), name))
        return first_model(
            {name: arrays[name].astype("f4") if arrays[name].dtype.kind == "V" else arrays[name] for name in names}
        )
    except WrongResult as error:
        raise OwnCodeError(f"{path}: {error.args[0]}", hint=error.args[1]) from None
    except (OSError, EOFError, ValueError, TypeError, zipfile.BadZipFile, SafetensorError) as error:
        raise OwnCodeError(f"{path} cannot be read: {error}", hint=_FILES) from None


def _read_state_dict(path: Path, process: CodeProcess) -> dict[str, Any]:
    try:
        return process.call("torch.load", path=str(path))
    except OwnCodeError as error:
        if "--python" in error.hint:
            raise
        if error.problem == "wrong_shape":
            raise OwnCodeError(
                f"{path} is not a state_dict that fedbus can use: {error.message}", hint=error.hint
            ) from None
        raise OwnCodeError(f"{path} is not a state_dict", hint=_FILES) from error
