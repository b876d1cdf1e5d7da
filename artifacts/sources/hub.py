"""Fetch the files of a Hugging Face model from a folder or the hub. Failures become an ExportError.

A check that the model exists comes first, because transformers retries an unreachable hub for about half a minute.
Fetching files does not import transformers, which takes seconds.
"""

from __future__ import annotations

import fnmatch
import json
import re
import sys
from collections.abc import Iterator
from contextlib import contextmanager, suppress
from http import HTTPStatus
from importlib.util import find_spec
from pathlib import Path
from typing import Any

from huggingface_hub import HfApi, get_hf_file_metadata, hf_hub_download, hf_hub_url, try_to_load_from_cache
from huggingface_hub.errors import (
    EntryNotFoundError,
    GatedRepoError,
    HfHubHTTPError,
    HFValidationError,
    RemoteEntryNotFoundError,
    RepositoryNotFoundError,
)
from huggingface_hub.utils.tqdm import disable_progress_bars
from tqdm.std import tqdm

from fedbus.artifacts.errors import ExportError
from fedbus.artifacts.missing_packages import missing_package_error, timm_advice
from fedbus.artifacts.progress import Stage, StageReporter, repeating
from fedbus.data.encodings import read_utf_8
from fedbus.data.hub_cache import drop_damaged
from fedbus.data.model_code import NEEDS_OWN_CODE, is_refused_code
from fedbus.data.tokens import TOKENIZER_NAME, VOCABULARIES, convert_tokenizer
from fedbus.data.wording import some_of

CHECKPOINT = re.compile(r"checkpoint-(\d+)")
"""Name of a folder that a Trainer of transformers writes, with the number of its step."""
_HINT = "check the spelling; name a folder written by save_pretrained, or a model on a hub that this machine can reach"
_TOKEN_HINT = "set HF_TOKEN to the token of an account on huggingface.co, or try again in five minutes"
_TIMM = "timm"
# Seconds to wait for the hub's response.
_TIMEOUT_S = 10
_WEIGHT_FILES = {"model*.safetensors": "model.safetensors", "pytorch_model*.bin": "pytorch_model.bin"}
"""Patterns for files with weights, and the usual name. transformers prefers the first."""
_WEIGHT_ENDINGS = ("", ".index.json")
"""Large models have several files with weights, and an index of them."""


def check_exists(source: str) -> None:
    """Raise ExportError if `source` is neither a folder nor a downloaded model, and the hub does not answer for it."""
    drop_damaged(source)
    if not Path(source).is_dir() and not _cached(source, "config.json"):
        _ask_hub(source)


@contextmanager
def loading(source: str, stage: Stage | None = None) -> Iterator[None]:
    """Turn any exception of the model libraries inside this block into an ExportError of one line.

    With `stage`, the weights of a model on the hub are downloaded before the block, so that the download's progress can
    be shown.

    Raises ExportError before the block runs when `source` is neither a folder nor a downloaded model, and the hub does
    not have it or cannot be reached.
    """
    disable_progress_bars()
    check_exists(source)
    if stage:
        download_weights(source, stage)
        stage(f"loading {source}")
    try:
        with _quiet_transformers(), _without_questions():
            yield
    except ExportError:
        raise
    except Exception as error:
        if is_refused_code(error):
            hint = "use a model of a type that transformers itself has, or upgrade transformers"
            raise ExportError(f"{source!r} {NEEDS_OWN_CODE}", hint=hint) from None
        if _is_rate_limit(error):
            raise _rate_limit_error(source) from error
        # transformers wraps the models of timm, but does not install this library.
        if isinstance(error, ImportError) and _TIMM in str(error) and find_spec(_TIMM) is None:
            raise ExportError(f"{source!r} needs the package {_TIMM}", hint=timm_advice()) from None
        # transformers wraps a failed lazy import in an error without a module's name. Its cause names the package.
        if isinstance(error, ModuleNotFoundError) and error.name is None and error.__cause__ is not None:
            raise missing_package_error(error) from error
        # The libraries raise many unrelated exception types for damaged weights and configurations.
        raise ExportError(f"cannot load {source!r}: {' '.join(str(error).split())}", hint=_HINT) from error


@contextmanager
def _quiet_transformers() -> Iterator[None]:
    """Hide transformers' progress bars, and its warning about missing weights. The callers check what is missing."""
    transformers = sys.modules.get("transformers")
    if transformers is None:
        yield
        return
    transformers.logging.disable_progress_bar()
    verbosity = transformers.logging.get_verbosity()
    transformers.logging.set_verbosity_error()
    try:
        yield
    finally:
        transformers.logging.set_verbosity(verbosity)


@contextmanager
def _without_questions() -> Iterator[None]:
    """Make transformers refuse a model's code without asking, also where one of its models loads a part by itself."""
    if sys.modules.get("transformers") is None:
        yield
        return
    from transformers import dynamic_module_utils

    seconds_to_answer = dynamic_module_utils.TIME_OUT_REMOTE_CODE
    dynamic_module_utils.TIME_OUT_REMOTE_CODE = 0
    try:
        yield
    finally:
        dynamic_module_utils.TIME_OUT_REMOTE_CODE = seconds_to_answer


def download_weights(source: str, stage: Stage) -> None:
    """Download the weights of a model on the hub unless they are cached, and show the progress."""
    weights = [f"{name}{end}" for name in _WEIGHT_FILES.values() for end in _WEIGHT_ENDINGS]
    if not Path(source).is_dir() and not any(_cached(source, name) for name in weights):
        with repeating(stage) as progress:
            _download_weights(source, progress)


def load_config(source: str) -> Any:
    """Return the configuration of a model, or None if it cannot be loaded. Loading the model then raises the error."""
    import transformers

    with suppress(ExportError), loading(source):
        return transformers.AutoConfig.from_pretrained(source, trust_remote_code=False)
    return None


def load_pretrained(model_class: Any, source: str, *, optional: tuple[str, ...] = (), **options: Any) -> Any:
    """Load a text model in float32 with a class of transformers, such as `AutoModel`.

    Raises ExportError if weights are missing, except those whose names begin with one of `optional`.
    """
    with loading(source):
        model, loaded = model_class.from_pretrained(
            source, dtype="float32", output_loading_info=True, trust_remote_code=False, **options
        )
    missing = sorted(name for name in loaded["missing_keys"] if not name.startswith(optional))
    if missing:
        raise ExportError(f"{source!r} lacks weights: {some_of(missing)}")
    # Otherwise the key-value cache for generating text would be exported as additional outputs.
    model.config.use_cache = False
    return model


def _cached(source: str, name: str) -> Path | None:
    try:
        path = try_to_load_from_cache(source, name)
    except HFValidationError, OSError:
        return None
    return Path(path) if isinstance(path, str) else None


def _ask_hub(source: str) -> None:
    """Raise ExportError with the reason unless the hub confirms that it has the model."""
    try:
        _look_up(source)
    except Exception as error:
        if _is_rate_limit(error):
            raise _rate_limit_error(source) from error
        if isinstance(error, HFValidationError | RepositoryNotFoundError):
            why = "has no model of this name"
        elif isinstance(error, HfHubHTTPError):
            why = f"answers the request for a model of this name with status {error.response.status_code}"
        else:
            # Network failures have many exception types without a common base class.
            why = f"could not be reached to look for a model of this name: {' '.join(str(error).split())}"
        message = f"the folder {source!r} does not exist, and the Hugging Face hub {why}"
        raise ExportError(message, hint=_HINT) from error


def _look_up(source: str) -> None:
    """Raise the error of the hub's client unless the hub has this model."""
    try:
        HfApi().model_info(source, timeout=_TIMEOUT_S)
    except HfHubHTTPError as error:
        if not _is_rate_limit(error):
            raise
        # Requests for files have a separate and higher limit. These two errors also show that the model exists.
        with suppress(EntryNotFoundError, GatedRepoError):
            get_hf_file_metadata(hf_hub_url(source, "config.json"), timeout=_TIMEOUT_S)


def _is_rate_limit(error: BaseException | None) -> bool:
    """Return whether the hub's rate limit has caused an error. The libraries wrap it in errors of their own."""
    while error is not None and not isinstance(error, HfHubHTTPError):
        error = error.__cause__
    return error is not None and error.response.status_code == HTTPStatus.TOO_MANY_REQUESTS


def _rate_limit_error(source: str) -> ExportError:
    return ExportError(f"cannot download {source!r}: the Hugging Face hub's rate limit is reached", hint=_TOKEN_HINT)


def _weight_files(source: str) -> list[str]:
    """Return the files with weights that transformers will load, or the usual one if the hub does not list them."""
    try:
        files = [file.rfilename for file in HfApi().model_info(source, timeout=_TIMEOUT_S).siblings or ()]
    except HfHubHTTPError:
        files = list(_WEIGHT_FILES.values())
    by_format = [fnmatch.filter(files, pattern) for pattern in _WEIGHT_FILES]
    return next(filter(None, by_format), [])


def _download_weights(source: str, progress: StageReporter) -> None:
    """Download the files that transformers will load, and report the number of megabytes.

    If that fails, transformers tries again, and reports the cause.
    """

    class Bar(tqdm):  # type: ignore[misc]
        """A progress bar for the hub's client that passes the downloaded bytes to `progress` instead of printing."""

        def __init__(self, *args: Any, **options: Any) -> None:
            options.pop("name", None)
            self.done = options.get("initial") or 0
            super().__init__(*args, **{**options, "disable": True})

        def update(self, n: float | None = 1) -> None:
            self.done += n or 0
            progress.detail = f"{self.done / 1e6:.0f} of {(self.total or 0) / 1e6:.0f} MB"

    with suppress(Exception):
        for name in _weight_files(source):
            progress(f"downloading {name} of {source}")
            hf_hub_download(source, name, tqdm_class=Bar)


def fetch_json(source: str, name: str) -> dict[str, Any]:
    """Return the object in a model's JSON file, or {} without the file. Raises ExportError for other content."""
    return read_json(source, fetch_file(source, name))


def known_config(source: str) -> dict[str, Any]:
    """Return a model's ``config.json`` as `fetch_json` does, but without asking the hub for a newer one."""
    with loading(source):
        cached = None if Path(source).is_dir() else _cached(source, "config.json")
        return read_json(source, cached or fetch_file(source, "config.json"))


def read_json(source: str, path: Path | None) -> dict[str, Any]:
    """Return the object in a fetched file of a model, as `fetch_json` does."""
    if path is None:
        return {}
    try:
        content = json.loads(read_utf_8(path))
    except (ValueError, RecursionError) as error:
        raise ExportError(f"{path.name} of {source!r} is not JSON: {error}") from error
    if not isinstance(content, dict):
        raise ExportError(f"{path.name} of {source!r} is not a JSON object")
    return content


def fetch_once(source: str, name: str) -> Path | None:
    """Return the path of a file like `fetch_file`, but never ask the hub about a file that it has sent already.

    None means that the model lacks the file. A download that fails raises ExportError.
    """
    if Path(source).is_dir():
        return fetch_file(source, name)
    drop_damaged(source)
    if try_to_load_from_cache(source, name) is not None:
        # The cache also remembers which files a model lacks.
        return _cached(source, name)
    try:
        return Path(hf_hub_download(source, name))
    except RemoteEntryNotFoundError:
        return None
    except Exception as error:
        if _is_rate_limit(error):
            raise _rate_limit_error(source) from error
        # Network failures have many exception types, and the hub's client wraps some in advice for programmers.
        why = " ".join(str(error.__cause__ or error).split())
        hint = "check the connection to the Hugging Face hub and the free disk space, and repeat the command"
        raise ExportError(f"cannot download {name} of {source!r}: {why}", hint=hint) from error


def fetch_file(source: str, name: str) -> Path | None:
    """Return the path of a file in a local model folder, or of a downloaded file of a model on the hub.

    For a checkpoint of a Trainer, the file may also be in the folder above. Return None when the file does not exist or
    cannot be downloaded, but raise ExportError if the hub's rate limit is the reason.
    """
    if not Path(source).is_dir():
        return _downloaded(source, name)
    candidates = [Path(source) / name]
    folder = Path(source).resolve()
    if CHECKPOINT.fullmatch(folder.name):
        candidates.append(folder.parent / name)
    return next((file for file in candidates if file.is_file()), None)


def _downloaded(source: str, name: str) -> Path | None:
    drop_damaged(source)
    try:
        return Path(hf_hub_download(source, name))
    except Exception as error:
        # Network failures have many exception types. None of them should hide a file that is here already.
        if cached := _cached(source, name):
            return cached
        # The cache also remembers which files a model lacks. Any other file may exist, and hold needed settings.
        if _is_rate_limit(error) and try_to_load_from_cache(source, name) is None:
            raise _rate_limit_error(source) from error
        if isinstance(error, EntryNotFoundError | HfHubHTTPError):
            return None
        raise


def fetch_tokenizer(source: str) -> Path | None:
    """Return the `tokenizer.json` of a model, converted from its vocabulary if necessary, or None if it has neither."""
    if file := fetch_file(source, TOKENIZER_NAME):
        return file
    for name in VOCABULARIES:
        if file := fetch_file(source, name):
            with loading(source):
                return convert_tokenizer(str(file.parent) if Path(source).is_dir() else source)
    return None


def fetch_licence(source: str) -> str:
    """Return the licence in the front matter of a model card, several with commas between them, or "unknown"."""
    import yaml  # type: ignore[import-untyped]

    card = fetch_file(source, "README.md")
    front = re.match(r"\s*---\s*\n(.*?)\n---", card.read_text("utf-8-sig", "replace"), re.DOTALL) if card else None
    try:
        facts = yaml.load(front[1], yaml.BaseLoader) if front else None
    except yaml.YAMLError, RecursionError:
        facts = None
    declared = facts.get("license") if isinstance(facts, dict) else None
    entries = declared if isinstance(declared, list) else [declared]
    names = [entry for entry in entries if isinstance(entry, str)]
    return ", ".join(filter(None, names)) or "unknown"
