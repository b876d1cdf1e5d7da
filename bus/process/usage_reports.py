"""Keep libraries from reporting to their makers.

Most of them read their switch when they are imported, so ``import fedbus`` sets all switches first. Child processes
inherit them, including a site's own code. The programs of exported models run without fedbus, and set them themselves.
"""

from __future__ import annotations

import os
import sys
from collections.abc import Iterator
from contextlib import contextmanager

ONNXRUNTIME = "ORT_DISABLE_TELEMETRY"
HUGGING_FACE = "HF_HUB_DISABLE_TELEMETRY"
SWITCHES = {
    # From version 1.29 on, it stores a device id, and sends events about the machine and its models to Microsoft.
    ONNXRUNTIME: "1",
    # This covers transformers, peft, and the reports of hf_xet on each download.
    HUGGING_FACE: "1",
    # transformers would ask a service of Hugging Face to convert each model that has no safetensors.
    "DISABLE_SAFETENSORS_CONVERSION": "1",
    "MLFLOW_DISABLE_TELEMETRY": "true",
    # wandb sends errors and usage figures even in its offline mode.
    "WANDB_ERROR_REPORTING": "false",
    # The remaining ones are for libraries that own code brings.
    "FLWR_TELEMETRY_ENABLED": "0",
    "FLWR_DISABLE_UPDATE_CHECK": "1",
    "RAY_USAGE_STATS_ENABLED": "0",
    "DO_NOT_TRACK": "1",
}


def turn_off_usage_reports() -> None:
    """Set all switches, whatever this process has inherited."""
    os.environ.update(SWITCHES)
    # A program can import transformers before fedbus. The hub's library has then read its variable already.
    if constants := sys.modules.get("huggingface_hub.constants"):
        vars(constants)[HUGGING_FACE] = True


@contextmanager
def without_openvino_reports() -> Iterator[None]:
    """Hide the package that sends OpenVINO's reports from a block that imports OpenVINO, which then uses a stub.

    That package has no switch in the environment. It would store an id in the home folder, and report the import.
    """
    name = "openvino_telemetry"
    is_imported = name in sys.modules
    imported = sys.modules.get(name)
    # None makes an import fail.
    sys.modules[name] = None  # type: ignore[assignment]
    try:
        yield
    finally:
        del sys.modules[name]
        if is_imported:
            sys.modules[name] = imported  # type: ignore[assignment]


def code_without_reports(variable: str) -> str:
    """Return the first lines of a Python program, which set a switch before it imports the library."""
    return f'import os\nos.environ["{variable}"] = "{SWITCHES[variable]}"  # no usage reports to the library\'s maker'


def command_without_reports(variable: str, command: str) -> str:
    """Return a line for a POSIX shell that runs a library's own command with its switch."""
    return f"{variable}={SWITCHES[variable]} {command}"
