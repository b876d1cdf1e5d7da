"""The JSON between the page and Python in a tab. ``calls.py`` says which buffers go with it."""

from __future__ import annotations

from pydantic import Field

from fedbus.agents.core.schemas.protection import Statement
from fedbus.agents.core.schemas.real_users import Problem
from fedbus.agents.core.schemas.side_by_side import SideBySide
from fedbus.bus.schemas.values import Frozen, Name, Sha256
from fedbus.labels.messages import PhotoId

MAX_TAB_PHOTOS = 20_000
"""Most different photos in a tab."""


class Refusal(Frozen):
    """Why the site cannot do what it was asked to."""

    problem: Problem = Field(description="all that the coordinator may learn")
    message: str = Field(description="whole sentences for the owner, which say what to do next")


class Opening(Frozen):
    """Who is asked to take part in a run."""

    site: Name
    coordinator: str = Field(description="the gateway's address")
    start_id: str = Field(description="ID of the event run.started")
    teacher_shapes: tuple[tuple[int, ...], ...] = Field(description="of the captions and the broad captions")


class Study(Frozen):
    """A run in which the tab can take part."""

    run: str
    by: str = Field(description="who asks, as the coordinator states")
    classes: tuple[str, ...]
    width: int = Field(description="number of features of a photo")
    digest: Sha256 = Field(description="an approval holds only for this digest")
    lines: tuple[str, ...] = Field(description="the full terms, each as `topic: text`")
    is_masked: bool
    min_count: int = Field(description="fewest photos in a group")
    most_tasks: int = Field(description="different tasks that one approval covers")
    most_models: int = Field(description="different models whose scores one approval covers")


class NewPhotos(Frozen):
    """Photos that have passed the encoder."""

    ids: tuple[PhotoId, ...]


class Guess(Frozen):
    """The teacher's answer for a photo."""

    label: str | None = Field(description="null if the photo fits no class")
    probability: float | None = Field(description="of the best class")


class Guesses(Frozen):
    """The teacher's answers, in the order of the photos."""

    guesses: tuple[Guess, ...]


class PhotoPath(Frozen):
    """A file that shows a photo."""

    path: str = Field(description="relative, with / between folders")
    photo: PhotoId


class PhotoSide(Frozen):
    """Whether a photo is held out, which never changes."""

    photo: PhotoId
    is_held_out: bool
    was_loose: bool = Field(description="whether it had no label when it got its side")
    file: str = Field(description="its latest path")


class Folder(Frozen):
    """All files that the site has now, and all sides that it has ever stored."""

    files: tuple[PhotoPath, ...]
    sides: tuple[PhotoSide, ...]


class Listed(Frozen):
    """The site's photos after a listing."""

    sides: tuple[PhotoSide, ...] = Field(description="the new and the changed ones")
    training: int = Field(description="number of different training photos")
    held_out: int = Field(description="number of different photos that training never sees")
    labelled: int = Field(description="number of the photos of both sides that their folders label")
    has_enough: bool = Field(description="whether there are as many training photos as a group needs")
    notes: tuple[str, ...] = Field(description="sentences on copies, and on folders that name no class")


class OwnLabel(Frozen):
    """The owner's newest correction of a photo."""

    photo: PhotoId
    label: str | None = Field(description="null if it was taken back")
    number: int = Field(description="later corrections have higher numbers")


class Labels(Frozen):
    """All of the owner's labels."""

    corrections: tuple[OwnLabel, ...]
    looking_at: PhotoId | None = Field(default=None, description="the photo that stays first in the order")


class Outlook(Frozen):
    """What would leave the site now, in numbers and in a few plain sentences."""

    photos: int = Field(description="number of the photos in the sums")
    groups: int = Field(description="number of their groups; 0: the site can send nothing")
    labels: int = Field(description="number of the training photos that the owner or a folder has labelled")
    stays: tuple[str, ...]
    leaves: tuple[str, ...]
    limits: tuple[str, ...] = Field(description="what the coordinator can still learn")
    notes: tuple[str, ...] = Field(description="on photos that are in no group, and on too few labels")


class AskedTask(Frozen):
    """A task, and what the helpers have promised for its run."""

    round: int
    seed: int
    has_state: bool
    helpers: tuple[Statement, ...]


class Admitted(Frozen):
    """A task that follows from the approved run."""

    digest: Sha256 = Field(description="equal for a task that is assigned again")


class Summed(Frozen):
    """What goes with a site's sums."""

    examples: int = Field(description="the weight of the update")
    outlook: Outlook


class AskedScores(Frozen):
    """A model to score, with all of the owner's labels."""

    round: int
    unconfirmed: tuple[int, ...] = Field(description="as in the head of model.published")
    corrections: tuple[OwnLabel, ...]


class Scored(Frozen):
    """The scores of a shared model at this site."""

    digest: Sha256 = Field(description="equal for the same round and model")
    message: str = Field(description="the body of POST /site/evaluations")
    counts: SideBySide | None = Field(description="for the owner: the accuracy, or else the agreement")
    lines: tuple[str, ...] = Field(description="for the owner; the first has the figures")
