"""Resolve ``--engine`` and ``--device`` of a simulation, before any data or model is loaded.

``--device`` is easily confused with ``--devices``, so each error names the option that was probably meant.
"""

from __future__ import annotations

import importlib
import os
import re

from fedbus.bus.errors import FedbusError
from fedbus.bus.process.installation import import_package
from fedbus.simulation.fleets.drawn import FLEETS

ENGINES = ("onnxruntime", "torch")
_DEVICE = re.compile(r"cpu|mps|cuda(:(0|[1-9][0-9]?))?")


class EngineChoiceError(FedbusError):
    """`--engine`, `--device` or `--devices` has a value that does not exist, or that does not fit the others."""

    code = "engine_choice_invalid"


def named_device(engine: str | None, device: object, devices: object = None) -> str | None:
    """Return the name of the device on which torch trains, or None if onnxruntime trains.

    Args:
        device: a name or a ``torch.device``. It implies the engine torch.
        devices: the users' devices, which are easily confused with it.

    Raises:
        EngineChoiceError: a name is unknown or meant for the other option, or onnxruntime is given a device.
    """
    named = str(devices).lower().replace("gpu", "cuda")
    if _DEVICE.fullmatch(named):
        raise EngineChoiceError(
            f"--devices describes the users' phones, and {devices} is a processor", hint=f"use --device {named}"
        )
    if engine not in (None, *ENGINES):
        meant = f"--device {engine}" if _DEVICE.fullmatch(str(engine)) else f"--engine {' or '.join(ENGINES)}"
        raise EngineChoiceError(f"simulations have no engine {engine!r}", hint=f"use {meant}")
    if device is None and engine != "torch":
        return None
    name = "cpu" if device is None else str(device)
    # A value of ``--devices`` names a built-in fleet of phones or a file, and can add NAME=VALUE after commas.
    has_settings_or_path = any(character in name for character in "=./")
    if name.partition(",")[0] in FLEETS or has_settings_or_path:
        raise EngineChoiceError(
            f"--device is the processor that trains, and {name} describes the users' devices",
            hint=f"use --devices {name}",
        )
    if not _DEVICE.fullmatch(name):
        raise EngineChoiceError(f"there is no device {name!r}", hint="use cuda, cuda:N for GPU number N, mps or cpu")
    if engine == "onnxruntime":
        raise EngineChoiceError("only the engine torch takes a device", hint="omit --engine or --device")
    return name


def torch_device(engine: str | None, device: object, devices: object = None) -> str | None:
    """Do the same as ``named_device``, and open the device on this machine.

    Raises:
        PackageMissingError: torch is not installed.
        DeviceError: torch cannot use the device.
    """
    name = named_device(engine, device, devices)
    if name is None:
        return None
    # Import onnxruntime before torch. If its training build finds torch loaded, it loads its own parts for torch, and
    # configures the root logger.
    importlib.import_module("fedbus.artifacts.engines.sessions")
    # By default, the threads of torch spin while they wait. That is many times slower if other programs use a core.
    os.environ.setdefault("OMP_WAIT_POLICY", "PASSIVE")
    import_package("torch", "torch")
    # Imported here, because torch is optional and loads slowly.
    from fedbus.artifacts.torch_engine.device import open_device

    return str(open_device(name))
