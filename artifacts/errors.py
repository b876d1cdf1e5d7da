"""Define the errors of building, loading and exporting artifacts, each with a stable code.

The docstrings of these classes are published as the help for each code, so they address the user.
"""

from __future__ import annotations

from fedbus.bus.errors import FedbusError


class ManifestError(FedbusError):
    """The folder has no valid manifest. Build it with `fedbus artifacts build`."""

    code = "artifact_manifest_invalid"


class ArtifactIntegrityError(FedbusError):
    """A file has changed since the artifacts were built. Build them again."""

    code = "artifact_hash_mismatch"


class OptimizerModelError(FedbusError):
    """The optimizer model is malformed or has no learning rate. Build the artifacts with this version."""

    code = "optimizer_model_invalid"


class EngineError(FedbusError):
    """The native engine got invalid input or could not load its artifacts.

    Build the artifacts again, or check their version with `fedbus artifacts show DIR`.
    """

    code = "native_engine_failed"


class ExportError(FedbusError):
    """The model cannot be exported to training artifacts. The message says what is missing."""

    code = "export_failed"


class ModelExportError(FedbusError):
    """The trained model cannot be written in this format, or a file does not contain one.

    Artifacts of earlier versions need `--base DIR`, the folder of the original model. Without `--format`, unavailable
    formats are skipped.
    """

    code = "model_not_exportable"


class SelfCheckError(ExportError):
    """The new artifacts do not compute the same as PyTorch. Nothing was written. Report this with the model's name."""

    code = "artifact_self_check_failed"


class TrainModeError(ExportError):
    """Use `head`, `head-weight`, `last-K`, `lora:R`, `full` or a pattern of parameter names, as far as the model
    supports it.
    """

    code = "train_mode_invalid"
