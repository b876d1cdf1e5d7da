"""Select the findings about a dataset that a run repeats beside its scores.

Preparing data records *findings* in their manifest, such as a column that gives the label away. A *doubtful* one is a
reason not to trust a model's score.
"""

from __future__ import annotations

from fedbus.agents.core.schemas.run_config import RunConfig
from fedbus.agents.core.schemas.run_dataset import MAX_FINDING_LENGTH
from fedbus.data.dataset import DatasetManifest
from fedbus.data.wording import one_line, short

_ABOUT_THE_SPLIT = ("copies", "persons", "users", "time")
"""Kinds of findings that concern the division into training examples and held-out ones."""


def doubtful_findings(config: RunConfig, users: DatasetManifest, held_out: DatasetManifest) -> tuple[str, ...]:
    """Return a line for each doubtful finding, unless other held-out data or a labeller make it void."""
    void_kinds: list[str] = []
    if held_out.findings != users.findings:
        # The two datasets were not prepared together.
        void_kinds += _ABOUT_THE_SPLIT
    if config.labelling.provider != "truth":
        void_kinds.append("labels")
    lines = []
    for finding in users.findings:
        if finding.doubtful and finding.kind not in void_kinds:
            where = " (in fedbus data prepare)" if finding.options else ""
            lines.append(short(one_line(f"{finding}{where}"), MAX_FINDING_LENGTH))
    return tuple(lines)
