"""Say in an owner's words what leaves a tab, and how good a model is. ``photos/screen.py`` has the full terms.

The page calls the sums "the summary", and the teacher's answers "the first guesses".
"""

from __future__ import annotations

from collections.abc import Iterator, Sequence

from fedbus.agents.core.privacy.accounting import terms_of
from fedbus.agents.core.schemas.run_config import RunConfig
from fedbus.agents.core.views.side_by_side import MOST_NAMED_CLASSES, comparison_text
from fedbus.class_sums.taught import LABELS_OF_A_REVIEW
from fedbus.data.wording import listed, number_of
from fedbus.sites.photos.grouping import Grouping
from fedbus.sites.photos.scores import FEWEST_TEST_PHOTOS, PhotoScores
from fedbus.sites.photos.sided_photos import Photos
from fedbus.sites.tab.messages import Outlook
from fedbus.sites.tab.run import CHOICES

_STAYS = ("Your photos and their file names.", "Your list of labels.")
_NO_ANONYMITY = (
    "This is not anonymity. The coordinator learns how frequent each class is, and what the groups look like on "
    "average. A coordinator who already has one of your photos can often tell that you have it too."
)
_ALONE = "a model of your photos alone"


def sentence(text: str) -> str:
    """Return a message or a note of a site as a whole sentence."""
    return f"{text[:1].upper()}{text[1:]}{'' if text.endswith(('.', '?')) else '.'}" if text else ""


def notes_on_folder_labels(training: Photos) -> Iterator[str]:
    """Warn if folders label only some classes. These labels can carry over to all photos of the other classes."""
    used = set(training.labels.values())
    missing = [name for index, name in enumerate(training.classes) if index not in used]
    if used and missing and len(training.labels) < len(training):
        yield (
            f"Your folders label no photo as: {listed(missing, MOST_NAMED_CLASSES)}. If you have such photos, label "
            "a few of each class. Until then, they may get the classes of your folders."
        )


def outlook_of(config: RunConfig, training: Photos, grouping: Grouping, labels: int) -> Outlook:
    """Describe the sums of these groups. ``labels`` is the number of the training photos that have one."""
    photos = sum(len(group.photos) for group in grouping.sent)
    return Outlook(
        photos=photos,
        groups=len(grouping.sent),
        labels=labels,
        stays=_STAYS,
        leaves=tuple(_leaves(photos, len(grouping.sent))),
        limits=(_NO_ANONYMITY, *_further_limits(config)),
        notes=tuple(_notes(training, grouping, photos, labels)),
    )


def _leaves(photos: int, groups: int) -> Iterator[str]:
    if not groups:
        yield "Only that you have too few photos so far."
        return
    yield (
        f"Totals over {number_of(photos, 'photos')}. A photo is first turned into numbers, and these are averaged with "
        f"those of similar photos, in {number_of(groups, 'groups')} of at least {CHOICES.min_count}."
    )
    yield "How many photos each class has, which classes you have used, and how many of the first guesses still stand."
    yield f"How many of your photos each shared model gets right, and the same for the first guesses and {_ALONE}."


def _further_limits(config: RunConfig) -> Iterator[str]:
    if config.protection:
        yield (
            f"Your summary is hidden in the total of at least {terms_of(config).min_users} owners. That fails if the "
            "coordinator also runs the helpers, or if only your summary changes between two models."
        )
    yield (
        "After your approval, the coordinator can fetch a new summary whenever this page is open, without asking you "
        "again. The difference shows in which groups your new labels have changed the classes."
    )
    yield "What you have sent stays with the coordinator, even if you withdraw."
    yield "This page comes from the coordinator, so you trust the coordinator that it does what it says."


def _notes(training: Photos, grouping: Grouping, sent: int, labels: int) -> Iterator[str]:
    members = "persons" if training.persons.recur else "different photos"
    if not sent:
        yield f"Nothing can be sent yet, because a group needs {CHOICES.min_count} {members}. Add more photos."
        return
    if labels < LABELS_OF_A_REVIEW:
        yield f"With fewer than {LABELS_OF_A_REVIEW} labels, your photos count only a little in the shared model."
    if grouping.waiting:
        waiting = number_of(grouping.waiting, "photos")
        yield f"Not included yet: {waiting}. A new group needs {CHOICES.min_count} {members}."
    if left_out := len(training) - sent - grouping.waiting:
        yield f"Not included: {number_of(left_out, 'photos')} from groups that have lost photos or had another encoder."


def score_lines(scores: PhotoScores, tests: int, unconfirmed: Sequence[str]) -> Iterator[str]:
    """Say how good a shared model is for an owner with this many test photos. The first line has the figures."""
    if counts := scores.accuracy:
        yield (
            f"Of {number_of(counts.photos, 'test photos')}, the shared model gets {counts.shared:,} right, the first "
            f"guesses {counts.teacher:,}, and {_ALONE} {counts.own:,}."
        )
        yield comparison_text(counts, teacher="the first guesses", own=_ALONE)
        if counts.own > counts.shared:
            yield f"{_ALONE.capitalize()} fits your mix of classes. More labels from all owners help the shared model."
    else:
        yield from _without_accuracy(scores, tests)
    yield from scores.on_test_photos()
    if unconfirmed:
        names = listed(unconfirmed, MOST_NAMED_CLASSES)
        yield f"No owner has labelled these classes, so the model knows them only from the first guesses: {names}."


def _without_accuracy(scores: PhotoScores, tests: int) -> Iterator[str]:
    # The own model has learnt these very labels. Its agreement would read as if sharing had made the model worse.
    if counts := scores.agreement:
        photos = number_of(counts.photos, "photos")
        yield f"For {counts.shared:,} of {photos}, the model gives the class that they have under “Label”."
        yield "That is not its accuracy, because that class can be a guess, and models learn from these photos."
    else:
        yield "There is no score, because none of your photos has a label or a guess."
    if tests >= FEWEST_TEST_PHOTOS:
        yield f"To measure its accuracy, open “Label”, and label at least {FEWEST_TEST_PHOTOS} of the “Test photos”."
    else:
        yield "To see how good it is, try new photos below."
