"""Write the first model of a run with own code (``--code``) as artifacts: one float32 vector and its manifest."""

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

from fedbus.artifacts.code_manifest import CodeManifest, CodeTensor
from fedbus.artifacts.manifest import MANIFEST_NAME, MAX_NAME_LENGTH, TRAINABLE, ArtifactFile
from fedbus.bus.process.digests import sha256_of
from fedbus.own_code.child.messages import FirstModel, Initial, ReadStateDict, RunFacts, Seeds
from fedbus.own_code.child.tensors import first_model
from fedbus.own_code.child.wrong_result import ONLY_ARRAYS, WrongResult
from fedbus.own_code.process import CodeProcess, blames_interpreter
from fedbus.own_code.source import OwnCodeError, Source, read_source

_FILES = (
    "--initial takes a file of numpy.savez (.npz), a .safetensors file, or one of torch.save(net.state_dict(), FILE)"
)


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
                process.import_code(RunFacts(params=dict(params)), Seeds(seed))
            return process

        return write_model(source, folder, initial, seed, start)


def write_model(
    source: Source, folder: Path, initial: Path | None, seed: int, start: Callable[[], CodeProcess]
) -> CodeManifest:
    """Write ``trainable.bin`` and the manifest into ``folder``, and return the manifest.

    ``start`` returns the child process. It is called only to run the code's ``initial`` or to read a file of torch.
    """
    if initial is None:
        model = start().call(Initial(Seeds(seed)))
    elif initial.suffix in (".npz", ".safetensors"):
        model = _read_arrays(initial)
    else:
        model = _read_state_dict(initial, start())
    layout = model.layout
    # A Flower app can wrap a serialised model, such as XGBoost's trees, in arrays of bytes. These cannot be averaged.
    if source.app and all(dtype == "uint8" for dtype in layout.dtypes.values()):
        raise OwnCodeError(f"{initial} holds only bytes", hint=ONLY_ARRAYS)
    tensors = []
    count = 0
    for name, shape in layout.shapes.items():
        tensor = CodeTensor(name=name, shape=shape, offset=count, dtype=layout.dtypes[name])
        tensors.append(tensor)
        count += tensor.count
    folder.mkdir(parents=True, exist_ok=True)
    path = folder / "trainable.bin"
    model.parameters.tofile(path)
    file = ArtifactFile(path=path.name, size=4 * count, sha256=sha256_of(path), media_type="application/octet-stream")
    manifest = CodeManifest(
        name=source.name[:MAX_NAME_LENGTH], trainable=tuple(tensors), trainable_count=count, files={TRAINABLE: file}
    )
    (folder / MANIFEST_NAME).write_text(manifest.model_dump_json(), encoding="utf-8")
    return manifest


def _read_arrays(path: Path) -> FirstModel:
    try:
        return _read_npz(path) if path.suffix == ".npz" else _read_safetensors(path)
    except WrongResult as error:
        raise OwnCodeError(f"{path}: {error.message}", hint=error.hint) from None
    except (OSError, EOFError, ValueError, TypeError, zipfile.BadZipFile, SafetensorError) as error:
        raise OwnCodeError(f"{path} cannot be read: {error}", hint=_FILES) from None


def _read_npz(path: Path) -> FirstModel:
    with path.open("rb") as opened, np.load(opened) as file:
        # numpy names the arrays of a list arr_0, arr_1 and so on, and Flower names them 0, 1 and so on.
        return first_model({re.sub(r"^arr_(?=\d+$)", "", name): file[name] for name in file})


def _read_safetensors(path: Path) -> FirstModel:
    # This import registers the type bfloat16 with numpy, under the kind V.
    import onnx  # noqa: F401

    stored = load_file(path)
    arrays = {}
    # The format has no order, so the names decide.
    for name in sorted(stored, key=_with_padded_numbers):
        array = stored[name]
        arrays[name] = array.astype("f4") if array.dtype.kind == "V" else array
    return first_model(arrays)


def _with_padded_numbers(name: str) -> str:
    """Return a key that sorts layer 2 before layer 10."""
    return re.sub(r"\d+", lambda digits: digits[0].zfill(12), name)


def _read_state_dict(path: Path, process: CodeProcess) -> FirstModel:
    """Read a file of ``torch.save`` in the child, because the Python of fedbus need not have torch."""
    try:
        return process.call(ReadStateDict(str(path)))
    except OwnCodeError as error:
        # If the child's Python cannot start or lacks torch, the file is not at fault.
        if blames_interpreter(error):
            raise
        if error.problem == "wrong_shape":
            raise OwnCodeError(
                f"{path} is not a state_dict that fedbus can use: {error.message}", hint=error.hint
            ) from None
        raise OwnCodeError(f"{path} is not a state_dict", hint=_FILES) from error
