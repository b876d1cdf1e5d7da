"""``fedbus model``: list its commands. A site's install has only ``predict``, so the help imports no command."""

from __future__ import annotations

import typer

from fedbus.cli.shared.command_groups import lazy

COMMANDS = {
    "Commands": {
        "export": "fedbus.cli.results.model_export:export",
        "predict": "fedbus.cli.results.predict:predict",
    }
}
"""Import paths of the commands, by their heading in the help."""
OVERVIEW = {
    "Commands": {
        "export": "Export a trained model as ONNX, in Hugging Face format and as raw parameters.",
        "predict": "Predict new photos, rows or texts with a trained model, and write a CSV file.",
    }
}
"""The rows of ``fedbus model --help``."""

app = typer.Typer(cls=lazy(COMMANDS, OVERVIEW), help="Use trained models.", no_args_is_help=True)
