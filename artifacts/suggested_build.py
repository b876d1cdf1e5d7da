"""Build the artifacts of the suggested model for a dataset.

torch is optional, so it is imported only when a model is built.
"""

from __future__ import annotations

import shlex
from pathlib import Path

from fedbus.artifacts.manifest import SUGGESTED_KEY, ArtifactManifest
from fedbus.artifacts.missing_packages import missing_package_error
from fedbus.artifacts.progress import Stage
from fedbus.data.sites.schema_files import described_by


def build_suggested(
    dataset: Path, out: Path, *, stage: Stage, command: str = "", for_code: bool = False
) -> ArtifactManifest:
    """Write the artifacts of the suggested model for a dataset into the folder `out`, and return their manifest.

    Args:
        dataset: a dataset folder, or the `schema.json` that describes data which stay at sites.
        out: target folder, which is created if necessary. An earlier build in it is replaced.
        stage: called with a short text before each slow part of the build, to show progress.
        command: the command that the manifest records as the origin of the build. The default is `build_command`.
        for_code: whether the researcher's own code will train the model. A table then gets a plain perceptron.

    Raises:
        DatasetError: the dataset is missing or damaged.
        ExportError: torch is not installed, fedbus suggests no model for such data, or `out` is unsuitable.
    """
    manifest = described_by(dataset)
    try:
        from fedbus.artifacts.building.build import build_artifacts
        from fedbus.artifacts.sources.suggested_models import suggest_model
    except ModuleNotFoundError as error:
        raise missing_package_error(error, for_hub=False) from error
    model = suggest_model(manifest, for_code=for_code)
    return build_artifacts(model, model.options, out, command=command or build_command(dataset, out), stage=stage)


def build_command(dataset: Path, out: Path) -> str:
    """Return the command that builds the suggested model for a dataset."""
    return shlex.join(["fedbus", "artifacts", "build", "--data", str(dataset), "-o", str(out)])


def describe_suggested(manifest: ArtifactManifest, dataset: Path, out: Path) -> tuple[str, str]:
    """Return a line with the suggested model and the reason for it, and one with the command that replaces it."""
    model = manifest.model
    command = ["fedbus", "artifacts", "build", "--model", "FILE.py:FUNCTION", "--train", "full"]
    return (
        f"fedbus suggests a {model.architecture} with {model.parameters_total:,} parameters: "
        f"{manifest.base.get(SUGGESTED_KEY)}",
        f"to train your own model instead: {shlex.join([*command, '--data', str(dataset), '-o', str(out)])}",
    )
