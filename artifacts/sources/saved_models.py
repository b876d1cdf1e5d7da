"""Find the model in what training tools leave behind: checkpoints of a Trainer, adapters of PEFT, and single files."""

from __future__ import annotations

from collections.abc import Callable
from pathlib import Path

from fedbus.artifacts.errors import ExportError
from fedbus.artifacts.exported.pretrained import ADAPTER_CONFIG, CONFIG
from fedbus.artifacts.sources.adapters import write_merged
from fedbus.artifacts.sources.hub import CHECKPOINT, check_exists, fetch_file, fetch_json
from fedbus.data.wording import some_of

_HINT_FORMAT = "write a function that {}, and returns it as a fedbus.Model; pass it as --model FILE.py:FUNCTION"
_LAYERS_HINT = _HINT_FORMAT.format("creates the same layers in PyTorch, copies the weights into them")
_FILE_ADVICE = {
    (".pt", ".pth", ".bin"): (
        "a file of PyTorch, which does not contain the model's Python code",
        _HINT_FORMAT.format("creates the module, calls load_state_dict(torch.load({file!r}, map_location='cpu'))"),
    ),
    (".safetensors",): (
        "a file of weights, which does not contain the model's code",
        _HINT_FORMAT.format("creates the module, calls safetensors.torch.load_model(module, {file!r})"),
    ),
    (".ckpt",): (
        "a checkpoint, which does not contain the model's code",
        _HINT_FORMAT.format("loads the module, for Lightning with load_from_checkpoint({file!r}, map_location='cpu')"),
    ),
    (".onnx", ".tflite", ".pb", ".gguf"): ("a graph for predictions, and fedbus trains PyTorch modules", _LAYERS_HINT),
    (".h5", ".hdf5", ".keras"): ("a model of Keras, and fedbus trains PyTorch modules", _LAYERS_HINT),
    (".pkl", ".pickle", ".joblib"): ("a pickled object, and fedbus trains PyTorch modules", _LAYERS_HINT),
}
"""A description and a hint for files that cannot be loaded, by their endings. `_file_error` fills in `{file!r}`."""


def prepare_model_folder(source: str, cache: Path, *, report: Callable[[str], None] = lambda _: None) -> str:
    """Return the folder or the name on the hub from which transformers can load the model that `source` stands for.

    For the folder of a Trainer, this is its best checkpoint, or else its last. An adapter is merged into its base
    model, and the result is stored below `cache`. `report` is called with a line about each such decision.

    Raises:
        ExportError: `source` is a file or a folder without such a model, or the adapter cannot be merged.
    """
    path = Path(source)
    if path.is_file():
        # A file that save_pretrained wrote stands for its folder. No other file can be loaded.
        if not (_has_model(path.parent) and path.stem in ("config", "model", "pytorch_model", "adapter_model")):
            raise _file_error(path)
        path = path.parent
        source = str(path)
    if path.is_dir() and not _has_model(path):
        source = str(_checkpoint(path, report))
    check_exists(source)
    if fetch_file(source, CONFIG) is None and fetch_file(source, ADAPTER_CONFIG) is not None:
        return str(write_merged(source, cache, report))
    return source


def _has_model(folder: Path) -> bool:
    return (folder / CONFIG).is_file() or (folder / ADAPTER_CONFIG).is_file()


def _file_error(file: Path) -> ExportError:
    unknown = "a file, not the folder of a model", _HINT_FORMAT.format("creates the module")
    what, hint = next((texts for endings, texts in _FILE_ADVICE.items() if file.suffix.lower() in endings), unknown)
    return ExportError(f"{file} is {what}", hint=hint.format(file=str(file)))


def _checkpoint(folder: Path, report: Callable[[str], None]) -> Path:
    """Return the best or the last checkpoint in a Trainer's folder.

    Raises ExportError if there is none, with advice on the models or files that the folder has instead.
    """
    model_folders = sorted(path for path in folder.iterdir() if _has_model(path))
    by_step = {}
    for path in model_folders:
        if match := CHECKPOINT.fullmatch(path.name):
            by_step[int(match[1])] = path
    if not by_step:
        if model_folders:
            raise ExportError(
                f"{folder} has no {CONFIG}", hint=f"name one of its models: {some_of([*map(str, model_folders)])}"
            )
        model_endings = {ending for endings in _FILE_ADVICE for ending in endings}
        files = sorted(path for path in folder.iterdir() if path.suffix.lower() in model_endings)
        if files:
            error = _file_error(files[0])
            raise ExportError(f"{folder} has no {CONFIG}, and {error.message}", hint=error.hint)
        raise ExportError(f"{folder} has no {CONFIG}", hint="name a folder that save_pretrained wrote")
    last = by_step[max(by_step)]
    # The recorded path starts at the Trainer's working directory, so only its last name is used. If nothing was
    # recorded, or that checkpoint is gone, `best` is not among the folders.
    recorded = fetch_json(str(last), "trainer_state.json").get("best_model_checkpoint")
    best = folder / Path(str(recorded)).name
    chosen, why = (best, "best") if best in model_folders else (last, "last")
    report(f"using {chosen}, the {why} checkpoint in {folder}")
    return chosen
