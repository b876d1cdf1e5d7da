"""Declare the settings that name the files of a run: its data, its model and any code.

They are declared like those in ``run_config/``, but are not part of a ``RunConfig``, because paths mean nothing on
other machines.
"""

from __future__ import annotations

from pathlib import Path
from typing import Any

from fedbus.agents.core.schemas.setting import Group, setting
from fedbus.bus.schemas.values import Frozen

SITE_SOURCES = ("like", "plan", "code", "initial", "python")
"""The sources of runs at sites or with own code. The Python API also takes them as top-level arguments."""
_NO_PATHS = "the dashboard must not open paths on the gateway's machine"


def _file(help: str, group: Group = "Own code") -> Any:
    """Declare an optional path that the dashboard does not offer."""
    return setting(None, help, group=group, metavar="FILE", why_no_form=_NO_PATHS)


class SourcesSpec(Frozen):
    """The table ``sources`` of a run file. Events do not contain it, but the objects that were made from its files."""

    artifacts: Path | None = setting(
        None,
        "Folder of the training artifacts, or perceptron: a bundled model whose updates contain the images.",
        default_text="those of the demo, or a small model that is built for the data",
        why_no_form=_NO_PATHS,
    )
    data: Path | None = setting(
        None,
        "Photos, a table or texts, of which a fifth is the test set; or a folder that fedbus data prepare wrote.",
        default_text="the bundled sample",
        why_no_form=_NO_PATHS,
        is_main=True,
    )
    model: str | None = setting(
        None,
        "A pretrained model for photos or texts, or additive or linear for a table. "
        "Take additive for predictions, and linear for odds or hazard ratios. Both come from sums, "
        "at sites or in a simulation. For photos: a pretrained classifier on the Hugging Face hub, such as "
        "google/vit-base-patch16-224, or a folder written by save_pretrained. For texts with labels: an encoder, such "
        "as sentence-transformers/all-MiniLM-L6-v2. It is built once, and kept.",
        min_length=1,
        metavar="NAME",
        why_no_form="the dashboard asks for it with the upload",
        is_main=True,
    )
    held_out: Path | None = setting(
        None,
        "Data for evaluation: a prepared dataset, or files like those of the users.",
        default_text="the folder held_out next to that of the data",
        why_no_form=_NO_PATHS,
    )
    partition: str = setting(
        "in-order",
        "How examples are distributed: in-order, iid (at random), by-user (to their owners), dirichlet:ALPHA or "
        "shards:COUNT (users get different classes), or another scheme of fedbus data partition.",
        first_screen=3,
    )
    like: Path | None = _file("Schema of the data of sites or visitors. fedbus site schema writes one.", "Sites")
    plan: Path | None = _file("TOML file with all analyses of a study at sites. It needs no schema.", "Sites")
    code: Path | None = _file("Own code that trains: a Python file, or flower:FOLDER. Each site needs a copy.")
    initial: Path | None = _file("File with the first model of own code, in place of its function initial.")
    python: Path | None = _file("Interpreter that calls the code here, if not that of fedbus.")
    classes: tuple[str, ...] = setting(
        (),
        "Your own classes, for a new head of the pretrained model. A labeller finds them in the photos, or visitors "
        "choose among them. For photos on the server or at sites, SigLIP 2 is then the default labeller and model. "
        "Give names with commas between them, or a file with one on each line. To describe them to "
        "the labeller or to a text encoder, give a CSV file with the header name,description.",
        default_text="those of the model",
        metavar="NAMES",
        why_no_form="the dashboard asks for them with the upload, or in the form for visitors",
        is_main=True,
    )
    trusted: Path | None = setting(
        None,
        "With visitors and class sums: a few labelled texts or photos of each class. The model starts from them, and "
        "leaves out labels that they contradict.",
        metavar="FILE",
        group="Visitors",
        why_no_form=_NO_PATHS,
        is_main=True,
    )
