"""Check the folder for a whole run's recording, report and model, before the run begins."""

from __future__ import annotations

from pathlib import Path

from fedbus.bus.recording.lines import RECORDINGS
from fedbus.data.dataset import SCHEMA_NAME
from fedbus.data.tokens import TOKENIZER_NAME
from fedbus.models.export import MODELS, check_model_outputs
from fedbus.reports.write import REPORTS, check_report_outputs
from fedbus.runs.lookup import RECORDING
from fedbus.statistics.fit_tables import COEFFICIENTS, NOTES

_OF_SOME_MODELS = (SCHEMA_NAME, TOKENIZER_NAME, COEFFICIENTS, NOTES)
"""These names count for every run, because a refusal after the run would cost all its work."""


def check_run_outputs(out: Path) -> None:
    """Raise OutputTakenError if the results of a run might replace a foreign or an edited file in ``out``."""
    check_report_outputs(out)
    RECORDINGS.check(out / RECORDING)
    check_model_outputs(out)
    REPORTS.check(out / COEFFICIENTS, out / NOTES)
    MODELS.check(*(out / name for name in _OF_SOME_MODELS))
