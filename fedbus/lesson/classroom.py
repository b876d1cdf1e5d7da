"""Keep the state of a lesson, and apply its rules.

The teacher names the things (``open``), phones join (``seat``), and then ``begin_round`` and ``end_round`` alternate.
This module does no I/O. ``now`` is a time in seconds on a monotonic clock.
"""

from __future__ import annotations

import random
from collections.abc import Collection, Sequence
from dataclasses import dataclass, field
from math import inf
from typing import Literal, get_args

from fedbus.bus.errors import FedbusError
from fedbus.bus.schemas.values import Ref
from fedbus.lesson.messages import (
    MAX_PHONES,
    MAX_PHOTOS,
    MAX_ROUNDS,
    POLL_S,
    Cheating,
    Deleted,
    OwnScore,
    PhoneDot,
    PhoneReport,
    PhoneState,
    PhoneView,
    RoundResult,
    ShownPhoto,
    Step,
    TeacherView,
    Training,
)
from fedbus.lesson.recipe import FEWEST_TO_CHEAT, LOUDNESS, saboteurs_among

ANIMALS = (
    *("🦦 Otter", "🦊 Fox", "🐼 Panda", "🦉 Owl", "🐯 Tiger", "🐨 Koala", "🐬 Dolphin", "🦡 Badger"),
    *("🦩 Flamingo", "🦓 Zebra", "🐈 Cat", "🐧 Penguin", "🐝 Bee", "🦎 Gecko", "🦆 Duck", "🦙 Llama"),
    *("🐴 Horse", "🦚 Peacock", "🐰 Rabbit", "🦈 Shark", "🦋 Butterfly", "🐺 Wolf", "🐙 Octopus", "🦀 Crab"),
    *("🦌 Deer", "🦅 Eagle", "🦒 Giraffe", "🦔 Hedgehog", "🐆 Leopard", "🦘 Kangaroo", "🐸 Frog", "🐹 Hamster"),
    *("🐞 Ladybird", "🦜 Parrot", "🦇 Bat", "🦢 Swan", "🐢 Turtle", "🐻 Bear", "🐊 Crocodile", "🦁 Lion"),
)[:MAX_PHONES]
"""All emoji are in Unicode 12, which iOS 13.2, Android 10 and Windows 10 draw."""
SILENT_S = 2 * POLL_S
"""Seconds without a request after which a phone counts as away."""
QUORUM = 0.8
"""Fraction of the phones that a round waits for."""
_LEVELS: tuple[Cheating, ...] = get_args(Cheating)
"""The kinds of cheating in ascending order: "none", "quiet" and "loud"."""


class LessonError(FedbusError):
    """A lesson rejects a request of the teacher or of a phone. The message has the reason and the next step."""

    code = "lesson"


@dataclass(eq=False)
class Phone:
    """A phone that has joined the lesson.

    Attributes:
        token: the ID of its access token, which identifies it.
        animal: its name on the projector.
        seen: time of its latest request, which ``routes.py`` sets. Minus infinity makes it count as away.
        report: its latest status. ``report.photos`` is its number of photos of each thing.
        progress: how far it is in the round that has begun last, or None if it takes no part. ``rounds.py`` sets
            "sent" when its update arrives.
        sent: the number of updates that it has sent.
        is_stuck: a round has failed without its update, and it has sent none since. No round waits for it.
        was_saboteur: whether it has ever been one, which the end of the lesson reveals.
    """

    token: str
    animal: str
    seen: float
    report: PhoneReport = field(default_factory=lambda: PhoneReport(photos=(), is_loaded=False))
    progress: Literal["learning", "sent"] | None = None
    sent: int = 0
    is_stuck: bool = False
    is_saboteur: bool = False
    was_saboteur: bool = False


@dataclass
class LessonModel:
    """A model of the lesson, and how it was made.

    Attributes:
        weights: the trained parameters.
        spec: a ``TaskSpec`` that names these weights, with which phones predict.
        changes: the L2 norm of each update, by token.
        ignored: the tokens whose updates the defence has left out.
        guesses: the predicted thing for each test photo, by the photo's ID.
        own_scores: what the phones have reported about their own photos, by token.
    """

    weights: Ref
    spec: Ref
    changes: dict[str, float] = field(default_factory=dict)
    ignored: Collection[str] = ()
    cheating: Cheating = "none"
    is_defended: bool = False
    guesses: dict[str, int] = field(default_factory=dict)
    own_scores: dict[str, OwnScore] = field(default_factory=dict)

    def result(self, photos: dict[str, int], *, is_newest: bool) -> RoundResult:
        """Return how many test photos the model gets right. Without any, add up the phones' scores on their own photos.

        Args:
            photos: the index of each test photo's thing, by the photo's ID.
            is_newest: whether to add the single guesses and the sizes of the updates.
        """
        guesses = tuple(self.guesses[photo] for photo in photos)
        if photos:
            right = sum(guess == thing for guess, thing in zip(guesses, photos.values(), strict=True))
            total = len(photos)
        else:
            right = sum(min(score.right, score.of) for score in self.own_scores.values())
            total = sum(score.of for score in self.own_scores.values())
        # Sorting by size hides which phone has sent which update.
        by_size = sorted(self.changes, key=self.changes.__getitem__) if is_newest else []
        return RoundResult(
            right=right,
            of=total,
            guesses=guesses if is_newest else (),
            changes=tuple(self.changes[token] for token in by_size),
            ignored=tuple(index for index, token in enumerate(by_size) if token in self.ignored),
            cheating=self.cheating,
            is_defended=self.is_defended,
        )


@dataclass
class Classroom:
    """The state of a lesson.

    Attributes:
        code: the digits with which phones join.
        deleted: the counts of the previous lesson's deleted data.
        artifacts: manifest of the model; None until the lesson is open.
        step: what the pages show, usually in the order "join", "photos", "train", "try", "cheat" and "end".
        phones: by the ID of their token.
        models: the untrained model, and that of each round.
        test_photos: the thing of each test photo, by ID.
        training: whether no further round starts ("stopped"), one does ("once"), or one after the other ("on").
        failure: why the latest round has no model.
        cheating: what saboteurs may do: nothing, swap their labels ("quiet"), or also shout ("loud").
        is_forced: whether the teacher makes the saboteurs shout, instead of leaving that to the pupils.
        updates: the number of updates that have arrived.
        is_over: whether the teacher has closed the lesson. The step "end" alone only stops the training.
    """

    code: str
    deleted: Deleted | None = None
    things: tuple[str, ...] = ()
    artifacts: Ref | None = None
    step: Step = "join"
    phones: dict[str, Phone] = field(default_factory=dict)
    models: list[LessonModel] = field(default_factory=list)
    test_photos: dict[str, int] = field(default_factory=dict)
    training: Training = "stopped"
    is_in_round: bool = False
    failure: str = ""
    cheating: Cheating = "none"
    is_forced: bool = False
    updates: int = 0
    is_defended: bool = False
    is_over: bool = False

    # The teacher

    def check_things(self, things: Sequence[str]) -> None:
        """Check that the lesson can have these things. Names can always be corrected.

        Raises:
            LessonError: two things have one name, or the class has begun with another number or order of things.
        """
        if len({thing.casefold() for thing in things}) < len(things):
            raise LessonError("Two things have the same name. Give each its own.")
        has_photos = any(any(phone.report.photos) for phone in self.phones.values())
        has_begun = has_photos or self.is_in_round or len(self.models) > 1
        if has_begun and not self.is_renaming(things):
            raise LessonError("The phones have photos already, so you can only correct names.")

    def is_renaming(self, things: Sequence[str]) -> bool:
        """Return whether these are the lesson's things in their order, some perhaps with a new name."""
        if len(things) != len(self.things):
            return False
        new_names = {new for old, new in zip(self.things, things, strict=True) if new != old}
        # If a changed name is that of another thing, the order has changed, and the photos would get wrong labels.
        return new_names.isdisjoint(self.things)

    def open(self, things: Sequence[str], artifacts: Ref, untrained: LessonModel) -> None:
        """Open the lesson, or start again with other things. That removes the test photos."""
        self.check_things(things)
        self.things = tuple(things)
        self.artifacts = artifacts
        self.models = [untrained]
        self.test_photos = {}
        self.deleted = None

    def check_open(self) -> None:
        """Raise LessonError unless the teacher has named the things, and has not ended the lesson."""
        if self.is_over:
            raise LessonError("The lesson is over.")
        if not self.things:
            raise LessonError("The teacher has not opened the lesson yet.")

    def check_test_photo(self, thing: int) -> None:
        """Raise LessonError unless the lesson has this thing, and room for another test photo of it."""
        self.check_open()
        if not 0 <= thing < len(self.things):
            raise LessonError("The lesson has no such thing. Reload the page.")
        if sum(shown == thing for shown in self.test_photos.values()) >= MAX_PHOTOS:
            raise LessonError(f"A thing can have {MAX_PHOTOS} test photos. Remove one first.")

    def go_to(self, step: Step) -> None:
        """Show another step."""
        self.step = step
        if step == "end":
            self.training = "stopped"

    def set_cheating(self, cheating: Cheating, now: float, choice: random.Random, *, is_forced: bool = False) -> None:
        """Set what saboteurs may do. When the cheating begins, they are chosen at random from the ready phones.

        With ``is_forced``, the teacher makes them shout. If none of them is ready then, others are chosen.

        Raises:
            LessonError: too few phones are ready.
        """
        ready = self.ready(now)
        begins_or_ends = self.cheating == "none" or cheating == "none"
        has_ready_saboteur = any(phone.is_saboteur for phone in ready)
        if begins_or_ends or (is_forced and not has_ready_saboteur):
            count = 0 if cheating == "none" else saboteurs_among(len(ready))
            if cheating != "none" and not count:
                raise LessonError(f"Cheating needs {FEWEST_TO_CHEAT} ready phones. Ask the class to open the page.")
            chosen = choice.sample(ready, count)
            for phone in self.phones.values():
                phone.is_saboteur = phone in chosen
                phone.was_saboteur |= phone.is_saboteur
        self.cheating = cheating
        self.is_forced = is_forced

    # The phones

    def seat(self, token: str, now: float, choice: random.Random) -> None:
        """Give a phone a seat. In a full lesson, it replaces a phone that has left without photos.

        Raises:
            LessonError: the lesson is not open, or it is full.
        """
        self.check_open()
        if len(self.phones) >= MAX_PHONES:
            absent = (phone for phone in self.phones.values() if now - phone.seen > SILENT_S)
            unused = next((phone for phone in absent if not any(phone.report.photos)), None)
            if unused is None:
                raise LessonError(f"The lesson has its {MAX_PHONES} phones. Share one with your neighbour.")
            del self.phones[unused.token]
        taken = {phone.animal for phone in self.phones.values()}
        self.phones[token] = Phone(token, choice.choice([name for name in ANIMALS if name not in taken]), now)

    def take_report(self, phone: Phone, report: PhoneReport) -> None:
        """Replace a phone's report."""
        phone.report = report
        if report.score is not None and report.score.round < len(self.models):
            self.models[report.score.round].own_scores[phone.token] = report.score

    def state_of(self, phone: Phone, now: float) -> PhoneState:
        """Return what a phone is doing. The first state that applies counts.

        - "away": its page is hidden, or has stopped sending requests.
        - "blocked": its page reaches the server, but the WebSocket that it needs for training does not.
        - "photos": it lacks a photo of some thing, or is still loading the model.
        - "learning" or "sent": it takes part in the latest round, before or after sending its update.
        - "ready": it can take part in the next round.
        """
        report = phone.report
        if report.is_away or now - phone.seen > SILENT_S:
            return "away"
        if report.is_blocked:
            return "blocked"
        if not (self._has_photos(phone) and report.is_loaded):
            return "photos"
        return phone.progress or "ready"

    def _has_photos(self, phone: Phone) -> bool:
        return len(phone.report.photos) == len(self.things) and all(phone.report.photos)

    def ready(self, now: float) -> list[Phone]:
        """Return the phones that can train."""
        return [phone for phone in self.phones.values() if self.state_of(phone, now) in ("ready", "learning", "sent")]

    def cheats(self, phone: Phone) -> Cheating:
        """Return the cheating that a phone reports, but at most what the teacher allows it."""
        allowed = self.cheating if phone.is_saboteur else "none"
        return min(phone.report.cheats, allowed, key=_LEVELS.index)

    # The rounds

    def begin_round(self, now: float) -> list[Phone]:
        """Begin a round if the teacher wants one and phones are ready, and return its phones."""
        if self.training == "stopped" or self._obstacle(now):
            return []
        ready = self.ready(now)
        self.is_in_round = True
        for phone in self.phones.values():
            phone.progress = "learning" if phone in ready else None
        return ready

    def end_round(self, phones: Sequence[Phone], result: LessonModel | str) -> None:
        """End a round of these phones with its model, or with the reason why it failed. A failed round is repeated."""
        self.is_in_round = False
        self.failure = result if isinstance(result, str) else ""
        for phone in phones:
            if phone.progress == "sent":
                phone.is_stuck = False
                continue
            if self.failure:
                phone.is_stuck = True
            # A phone without an update counts as away, so the next round leaves it out. Phones long-poll their view,
            # and this change ends the poll. A phone that is awake then polls again at once, which renews ``seen``.
            phone.progress = None
            phone.seen = -inf
        if isinstance(result, LessonModel):
            self.models.append(result)
            if self.training == "once":
                self.training = "stopped"

    def _obstacle(self, now: float) -> str:
        """Return why no round can begin, or an empty text."""
        if len(self.models) > MAX_ROUNDS:
            return f"A lesson has at most {MAX_ROUNDS:,} rounds. End it, and open a new one."
        if self.ready(now):
            return ""
        if any(self._has_photos(phone) and self.state_of(phone, now) != "away" for phone in self.phones.values()):
            return "No phone is ready. Those with all their photos are still loading the model, or connecting."
        return "No phone is ready. A phone needs the page open, and a photo of each thing."

    # The views. ``routes.py`` fills in their ``tag``, a hash with which a page waits for the next change.

    def phone_view(self, phone: Phone, now: float) -> PhoneView:
        """Return what a phone shows, with an empty tag."""
        assert self.artifacts is not None, "phones join only an open lesson"
        return PhoneView(
            tag="",
            animal=phone.animal,
            things=self.things,
            step=self.step,
            is_over=self.is_over,
            artifacts=self.artifacts,
            round=len(self.models) - 1,
            model=self.models[-1].spec,
            state=self.state_of(phone, now),
            sent=phone.sent,
            update_bytes=self.models[-1].weights.size,
            may_cheat=self.cheating if phone.is_saboteur else "none",
            loudness=LOUDNESS,
            cheating=self.cheating,
            is_forced=self.is_forced,
            is_ignored=phone.token in self.models[-1].ignored,
        )

    def teacher_view(self, addresses: Sequence[str], now: float) -> TeacherView:
        """Return what the projector shows, with an empty tag."""
        phones = self.phones.values()
        counted = [phone.report.photos for phone in phones if len(phone.report.photos) == len(self.things)]
        saboteurs = sum(phone.is_saboteur for phone in phones)
        problem = ""
        if self.training != "stopped":
            problem = self._obstacle(now) or self.failure
        revealed = []
        if self.step == "end":
            revealed = sorted(phone.animal for phone in phones if phone.was_saboteur)
        return TeacherView(
            tag="",
            addresses=tuple(addresses),
            code=self.code,
            things=self.things,
            step=self.step,
            is_over=self.is_over,
            phones=tuple(PhoneDot(animal=phone.animal, state=self.state_of(phone, now)) for phone in phones),
            photos=tuple(sum(photos[thing] for photos in counted) for thing in range(len(self.things))),
            test_photos=tuple(ShownPhoto(id=photo, thing=thing) for photo, thing in self.test_photos.items()),
            rounds=tuple(model.result(self.test_photos, is_newest=model is self.models[-1]) for model in self.models),
            training=self.training,
            is_in_round=self.is_in_round,
            problem=problem,
            cheating=self.cheating,
            # Before the cheating begins, show how many there would be.
            saboteurs=saboteurs or saboteurs_among(len(self.ready(now))),
            shouting=sum(self.cheats(phone) == "loud" for phone in phones),
            revealed=tuple(revealed),
            updates=self.updates,
            loudness=LOUDNESS,
            is_defended=self.is_defended,
            update_bytes=self.models[-1].weights.size if self.models else 0,
            deleted=self.deleted,
        )


def quorum_among(phones: Sequence[Phone], *, is_defended: bool) -> int:
    """Return how many updates close a round of these phones.

    The quorum is rounded down, so that even a round of two phones ends if one has its screen locked. The defence needs
    an honest majority among the updates, so it waits for at least ``FEWEST_TO_CHEAT`` if there are that many phones.
    """
    awaited = sum(not phone.is_stuck for phone in phones)
    quorum = max(1, int(QUORUM * awaited))
    if is_defended:
        return max(quorum, min(awaited, FEWEST_TO_CHEAT))
    return quorum


def worst(cheating: Sequence[Cheating]) -> Cheating:
    """Return the worst of what phones did."""
    return max(cheating, key=_LEVELS.index, default="none")
