"""Declare the messages between a lesson and its pages: the teacher's on the projector, and those on the phones.

Pages poll for a view of the whole state. The teacher sends orders, and phones send reports.
"""

from __future__ import annotations

from typing import Annotated, Literal

from pydantic import Field, StringConstraints

from fedbus.bus.schemas.values import Frozen, Ref

FEWEST_THINGS = 2
MOST_THINGS = 5
MAX_THING_NAME = 30
"""Maximum characters of a thing's name. Longer ones do not fit on a phone's button."""
MAX_PHONES = 40
WANTED_PHOTOS = 5
"""Photos of each thing that a phone is asked for. A phone with one of each can train."""
MAX_PHOTOS = 10
"""Maximum photos of each thing on a phone, and test photos of each thing."""
MAX_PHOTO_BYTES = 1 << 20
"""Maximum bytes of a test photo. The page shrinks photos to a small part of that."""
MAX_ROUNDS = 1_000
CODE_DIGITS = 6
POLL_S = 4.0
"""Seconds for which a page's request waits for a change. The requests also show that a phone is awake."""

Step = Literal["join", "photos", "train", "try", "cheat", "end"]
"""The parts of a lesson, in their usual order. The teacher chooses which one all pages show.

Phones ``join``, take ``photos``, ``train`` the model, and ``try`` it out. Then saboteurs ``cheat``, and the ``end``
reveals who they were."""
Training = Literal["stopped", "once", "on"]
"""``stopped``: no further round starts. ``once``: one more round starts. ``on``: rounds follow each other."""
Cheating = Literal["none", "quiet", "loud"]
"""``quiet``: saboteurs swap their labels. ``loud``: they may also scale up their updates."""
PhoneState = Literal["away", "blocked", "photos", "ready", "learning", "sent"]
"""What a phone is doing.

- ``away``: it is absent, for example because it is locked.
- ``blocked``: it reaches the laptop, but its WebSocket does not.
- ``photos``: its photos are not ready for training yet.
- ``ready``: it can train.
- ``learning``: it is training.
- ``sent``: it has sent its update.
"""
Count = Annotated[int, Field(ge=0)]
Thing = Annotated[str, StringConstraints(strip_whitespace=True, min_length=1, max_length=MAX_THING_NAME)]


class Joining(Frozen):
    """A phone asks for a seat, with the code from the projector."""

    code: str = Field(max_length=32)


class Seat(Frozen):
    """The response to ``Joining``. The token is the phone's own, and only it opens the phone's tasks."""

    token: str


class OwnScore(Frozen):
    """How many of a phone's photos the model of a round gets right, by their true labels."""

    round: Count
    right: Count
    of: int = Field(ge=1, le=MOST_THINGS * MAX_PHOTOS)


class PhoneReport(Frozen):
    """The status of a phone. Each report replaces the previous one."""

    photos: tuple[Annotated[int, Field(ge=0, le=MAX_PHOTOS)], ...] = Field(
        max_length=MOST_THINGS, description="number of photos of each thing"
    )
    is_loaded: bool = Field(description="the phone has the model, and the features of its photos")
    is_away: bool = Field(default=False, description="the page is hidden, for example because the phone is locked")
    is_blocked: bool = Field(default=False, description="the page reaches the laptop, but its WebSocket does not")
    cheats: Cheating = Field(default="none", description="what a saboteur does now")
    score: OwnScore | None = None


class PhoneView(Frozen):
    """What a phone shows."""

    tag: str = Field(description="changes with the view; a request with this tag waits for another view")
    animal: str = Field(description="an emoji, a space and a name")
    things: tuple[str, ...]
    step: Step
    is_over: bool = Field(description="the teacher has ended the lesson, so the phone deletes its photos and its token")
    artifacts: Ref = Field(description="manifest of the model")
    round: Count = Field(description="number of the newest model; 0 before the training")
    model: Ref = Field(description="TaskSpec whose base model is the newest model")
    state: PhoneState
    sent: Count = Field(description="number of the phone's updates that have arrived")
    update_bytes: Count
    may_cheat: Cheating = Field(description="none, unless the phone is a saboteur")
    cheating: Cheating = Field(description="what the saboteurs of the class may do")
    is_forced: bool = Field(description="the teacher shouts for the saboteurs")
    loudness: float = Field(description="factor on the update of a saboteur who shouts")
    is_ignored: bool = Field(description="the robust strategy has left the phone's update out of the newest model")


class PhoneDot(Frozen):
    """A phone on the projector."""

    animal: str
    state: PhoneState


class ShownPhoto(Frozen):
    """A test photo, which anybody can see at ``/lesson/photos/ID``."""

    id: str
    thing: Count


class RoundResult(Frozen):
    """A model of the lesson. The first one is untrained, and only the newest has ``guesses`` and ``changes``."""

    right: Count = Field(description="right answers for the test photos, or without any for the phones' own photos")
    of: Count = Field(description="number of these photos; 0 until a phone has reported")
    guesses: tuple[Count, ...] = Field(description="the predicted thing for each test photo")
    changes: tuple[float, ...] = Field(description="L2 norm of each update, in ascending order and so without names")
    ignored: tuple[Count, ...] = Field(description="indices of the changes that the robust strategy has left out")
    cheating: Cheating = Field(description="the worst that a phone did in this round")
    is_defended: bool


class Deleted(Frozen):
    """What the laptop has deleted at the end of a lesson."""

    phones: Count
    updates: Count
    models: Count
    test_photos: Count
    bytes: Count = Field(description="size of the deleted folder")


class TeacherView(Frozen):
    """What the projector shows."""

    tag: str = Field(description="changes with the view; a request with this tag waits for another view")
    addresses: tuple[str, ...] = Field(
        description="URLs for phones without the code, the likeliest first; none if only the laptop can reach the page"
    )
    code: str = Field(description="a phone joins at an address followed by this code")
    things: tuple[str, ...] = Field(description="empty until the teacher opens the lesson")
    step: Step
    is_over: bool = Field(description="the lesson is being deleted")
    phones: tuple[PhoneDot, ...]
    photos: tuple[Count, ...] = Field(description="number of photos of each thing on all phones")
    test_photos: tuple[ShownPhoto, ...]
    rounds: tuple[RoundResult, ...]
    training: Training
    is_in_round: bool
    problem: str = Field(description="why the training does not advance, and what to do; empty if it does")
    cheating: Cheating
    saboteurs: Count = Field(description="number of saboteurs, or of those that would be chosen; 0: too few phones")
    shouting: Count = Field(description="number of saboteurs who shout")
    revealed: tuple[str, ...] = Field(description="the saboteurs' animals, only in the step end")
    loudness: float
    is_defended: bool
    updates: Count = Field(description="number of updates that have arrived from all phones")
    update_bytes: Count
    deleted: Deleted | None = Field(description="set between the end of a lesson and the opening of the next")


class OpenLesson(Frozen):
    """Open the lesson. Repeating this corrects names, and until a phone has a photo also the number of things."""

    type: Literal["open"] = "open"
    things: tuple[Thing, ...] = Field(min_length=FEWEST_THINGS, max_length=MOST_THINGS)


class GoToStep(Frozen):
    """Show another step on the projector and on all phones. The step end stops the training."""

    type: Literal["step"] = "step"
    step: Step


class SetTraining(Frozen):
    """Start or stop the training. A round that has begun is completed."""

    type: Literal["train"] = "train"
    training: Training


class SetCheating(Frozen):
    """Choose saboteurs secretly, let them shout, or make them honest again."""

    type: Literal["cheat"] = "cheat"
    cheating: Cheating
    is_forced: bool = Field(default=False, description="with loud: the saboteurs shout without pressing a button")


class SetDefence(Frozen):
    """Switch between the average and the robust strategy, from the next round on."""

    type: Literal["defend"] = "defend"
    is_defended: bool


class RemovePhoto(Frozen):
    """Delete a test photo."""

    type: Literal["remove"] = "remove"
    photo: str = Field(max_length=64)


class EndLesson(Frozen):
    """End the lesson and delete everything. The page cannot be reached for some seconds."""

    type: Literal["end"] = "end"


Order = Annotated[
    OpenLesson | GoToStep | SetTraining | SetCheating | SetDefence | RemovePhoto | EndLesson,
    Field(discriminator="type"),
]
"""A command that the teacher's page sends when the teacher presses a button."""
