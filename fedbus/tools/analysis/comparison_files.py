"""Write the comparison of two models, ``a`` and ``b``, into the output folder of ``fedbus evaluate``."""

from __future__ import annotations

from pathlib import Path

from fedbus.bus.process.outputs import NO_CONTENT, check_output
from fedbus.tools.analysis.confusion_plot import confusion_matrices
from fedbus.tools.analysis.model_comparison import ModelComparison
from fedbus.tools.analysis.report.content import Confusion


def check_comparison_outputs(out: Path) -> None:
    """Raise OutputTakenError if ``out`` has a comparison.json or a comparison.svg that fedbus did not write."""
    # The pattern matches the beginning of the file as fedbus writes it.
    check_output(out / "comparison.json", r'\{\s*"classes": \[')
    if not (out / "comparison.json").exists():
        # The content of an SVG does not show which program wrote it. Without a comparison.json beside it, reject any.
        check_output(out / "comparison.svg", NO_CONTENT)


def write_comparison(result: ModelComparison, out: Path) -> None:
    """Write ``comparison.json`` and ``comparison.svg`` (both confusion matrices) into ``out``."""
    out.mkdir(parents=True, exist_ok=True)
    confusion = Confusion(base=result.a.by_class.confusion, final=result.b.by_class.confusion)
    names = Path(result.a.name).name, Path(result.b.name).name
    # The classes of a model that estimates a number are ranges of it.
    is_classifier = bool(result.a.measures)
    labels = ("true class", "predicted class") if is_classifier else ("true value", "estimate")
    svg = confusion_matrices(confusion, result.classes, names, labels)
    (out / "comparison.json").write_text(result.model_dump_json(indent=2) + "\n", encoding="utf-8")
    (out / "comparison.svg").write_text(svg, encoding="utf-8")
