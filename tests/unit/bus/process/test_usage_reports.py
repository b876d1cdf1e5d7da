"""Libraries find their usage reports turned off, in fedbus and in the programs that it writes."""

from __future__ import annotations

import os
import subprocess
import sys
from importlib.util import find_spec
from pathlib import Path

import pytest

from fedbus.bus.process.usage_reports import SWITCHES

ASKING = {
    "huggingface_hub": "from huggingface_hub import constants; reports = not constants.HF_HUB_DISABLE_TELEMETRY",
    "wandb": "from wandb import env; reports = env.error_reporting_enabled()",
    "mlflow": "from mlflow.environment_variables import MLFLOW_DISABLE_TELEMETRY as off; reports = not off.get()",
}
"""Code that asks each library whether it would report. onnxruntime has no such function: see tests/installed."""


def reports(code: str) -> bool:
    environment = {name: value for name, value in os.environ.items() if name not in SWITCHES}
    command = [sys.executable, "-c", f"{code}; print(reports)"]
    return subprocess.run(command, env=environment, capture_output=True, text=True, check=True).stdout == "True\n"


@pytest.mark.parametrize("library", ASKING)
@pytest.mark.in_ci("huggingface_hub")
def test_importing_fedbus_turns_a_library_off(library: str) -> None:
    assert not reports(f"import fedbus; {ASKING[library]}")


def test_the_hub_is_turned_off_even_if_it_was_imported_first() -> None:
    assert reports(ASKING["huggingface_hub"])
    assert not reports(f"import huggingface_hub.constants, fedbus; {ASKING['huggingface_hub']}")


USING_OPENVINO = """
import sys

def refuse(event, arguments):
    if event in ("socket.connect", "socket.getaddrinfo", "socket.sendto", "os.fork"):
        print(event)
        raise PermissionError(event)

sys.addaudithook(refuse)
from fedbus.artifacts.engines.openvino_encoder import openvino, ops

values = ops.parameter([1])
openvino.Core().compile_model(openvino.Model([ops.relu(values)], [values]), "CPU")()
print([name for name in sys.modules if name.startswith("openvino_telemetry")])
"""


@pytest.mark.skipif(not find_spec("openvino"), reason="needs OpenVINO")
def test_openvino_neither_sends_reports_nor_writes_to_the_home_folder(tmp_path: Path) -> None:
    # The variable CI, among others, would turn the reports off.
    environment = {"HOME": str(tmp_path)}
    printed = subprocess.check_output([sys.executable, "-c", USING_OPENVINO], env=environment, text=True)
    assert printed == "[]\n"
    assert list(tmp_path.iterdir()) == []
