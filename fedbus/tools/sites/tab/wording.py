"""Say in a few plain sentences what leaves a tab. ``photos/screen.py`` has the full terms."""

from __future__ import annotations

from collections.abc import Iterator

from fedbus.agents.core.privacy.accounting import terms_of
from fedbus.agents.core.schemas.run_config import RunConfig
from fedbus.class_sums.taught import LABELS_OF_A_REVIEW
from fedbus.data.wording import number_of
from fedbus.tools.sites.photos.grouping import Grouping
from fedbus.tools.sites.photos.sided_photos import Photos
from fedbus.tools.sites.tab.messages import Outlook
from fedbus.tools.sites.tab.run import CHOICES

_STAYS = ("Your photos and their file names.", "Your list of labels.")
_NO_ANONYMITY = (
    "This is not anonymity. The coordinator learns how frequent each class is, and what the groups look like on "
    "average. A coordinator who already has one of your photos can often tell that you have it too."
)


def sentence(text: str) -> str:
    """Return a message or a note of a site as a whole sentence."""
    return f"{text[:1].upper()}{text[1:]}{'' if text.endswith(('.', '?')) else '.'}" if text else ""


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
    yield "For each shared model, how many of your photos it gets right."


def _further_limits(config: RunConfig) -> Iterator[str]:
    if config.protection:
        yield (
            f"Your totals are hidden in those of at least {terms_of(config).min_users} sites. That fails if the "
            "coordinator also runs the helpers, or if only your totals change between two models."
        )
    yield "If you send again, the difference shows in which groups your new labels have changed the classes."
    yield "What you have sent stays with the coordinator, even if you withdraw."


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
