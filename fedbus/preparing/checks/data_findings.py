"""Select the findings about a dataset that are reasons to doubt a run's scores."""

from __future__ import annotations

from fedbus.agents.core.schemas.run_config import RunConfig
from fedbus.agents.core.schemas.run_dataset import MAX_FINDING_LENGTH
from fedbus.data.dataset import DatasetManifest
from fedbus.data.findings import LEFT_OUT_COPIES
from fedbus.data.wording import one_line, short

_ABOUT_THE_SPLIT = ("copies", LEFT_OUT_COPIES, "persons", "users", "time")
"""Kinds of findings that concern the division into training examples and held-out ones."""


def without_copies(manifest: DatasetManifest) -> DatasetManifest:
    """Return a manifest that does not mention left-out copies, for the start of a run. Its result names them."""
    findings = tuple(finding for finding in manifest.findings if finding.kind != LEFT_OUT_COPIES)
    skipped = tuple(entry for entry in manifest.skipped if not entry.is_copy)
    return manifest.model_copy(update={"findings": findings, "skipped": skipped})


def doubtful_findings(config: RunConfig, users: DatasetManifest, held_out: DatasetManifest) -> tuple[str, ...]:
    """Return a line for each doubtful finding that applies to this run.

    Args:
        users, held_out: the manifests of the training examples and of the held-out examples.
    """
    void_kinds: list[str] = []
    if held_out.findings != users.findings:
        # Datasets that were prepared together have the same findings. These were not, so the run does not use the split
        # that was checked.
        void_kinds += _ABOUT_THE_SPLIT
    if config.labelling.provider != "truth":
        # The run takes its labels from a model or a file, so faults in the dataset's own labels do not apply.
        void_kinds.append("labels")
    lines = []
    for finding in users.findings:
        # Copies that were left out cannot flatter a score, but they explain why it rests on fewer photos.
        concerns_scores = finding.doubtful or finding.kind == LEFT_OUT_COPIES
        if concerns_scores and finding.kind not in void_kinds:
            # If the finding's advice names options, say which command takes them.
            where = " (in fedbus data prepare)" if finding.options else ""
            lines.append(short(one_line(f"{finding}{where}"), MAX_FINDING_LENGTH))
    return tuple(lines)
