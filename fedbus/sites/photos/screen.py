"""Say in plain words what leaves a site in a run whose teacher labels its photos, and what stays."""

from __future__ import annotations

from collections.abc import Iterator

from fedbus.agents.core.schemas.run_config import RunConfig
from fedbus.class_sums.taught import LABELS_OF_A_REVIEW
from fedbus.sites.learner import SiteSetup


def class_lines(classes: str) -> Iterator[str]:
    """Yield the lines on these classes, and on where the labels come from."""
    yield f"classes: {classes}"
    yield "labels: a teacher from the coordinator guesses each photo's class here, and your own labels correct it"


def taught_model_line(model: str) -> str:
    """Return the line on the model with this description."""
    return f"model: {model}; its encoder and the teacher come as data, and the site runs no code of the coordinator"


def sites_line(config: RunConfig) -> str:
    """Return the line that stands in for the run's settings."""
    return f"sites: {', '.join(config.sites)}; a round goes on without those that are away"


def taught_lines(setup: SiteSetup, config: RunConfig, *, has_options: bool = True) -> Iterator[str]:
    """Yield the lines on what leaves. ``has_options`` says whether the site has a command line."""
    yield "stays here: the photos, their file names, each photo's vector from the encoder, and each of your labels"
    yield "sends on joining: whether it has enough photos, or the kind of a problem. If too few, after each change too"
    times = "once" if config.rounds == 1 else f"in each round that it takes part in, up to {config.rounds:,} times"
    yield (
        f"sends {times}: for each class, the number of photos and the sum of their vectors; over all vectors, the "
        "total length and the sums of products (the Gram matrix). New labels and photos need no further approval"
    )
    yield (
        "sends with these sums: which classes you have given to any photo, whether you have given at least "
        f"{LABELS_OF_A_REVIEW} labels (if not, your photos count less), and how many photos keep the teacher's class"
    )
    yield from group_lines(setup.min_count, has_options=has_options)
    yield (
        "reveals over time: the difference of two rounds shows in which groups your labels have changed the classes, "
        "and the means of new groups"
    )
    if config.protection:
        yield (
            "reveals despite secure aggregation: the coordinator can subtract two totals. If only your site has "
            "joined, left or changed its labels between them, it sees your sums or their change"
        )
    yield "if you refuse later: the next model is made without your sums; what was sent stays with the coordinator"
    if setup.keeps_scores:
        yield "scores: stay at the site"
        return
    yield (
        f"sends for each model: four counts, namely a number of photos (at least {setup.min_count}), and how many of "
        "them get the class of their label from the teacher, from this site's own model and from the shared model"
    )


def group_lines(min_count: int, *, has_options: bool = True) -> Iterator[str]:
    """Describe how the groups of ``grouping.py`` protect photos, and what their sums still reveal."""
    if min_count == 1:
        yield (
            "reveals: single photos' vectors and classes, because --min-count 1 forms no groups. Whoever has the sums "
            "can test whether a given photo is among them, and may reconstruct what it shows. If this site has sent "
            "groups before, they may then show their removed photos too"
        )
        return
    option = " (--min-count)" if has_options else ""
    yield (
        f"groups: each photo's vector is replaced by the mean of a group of at least {min_count} similar photos"
        f"{option}. A photo keeps its group in all rounds and runs, and new photos wait until they fill one"
    )
    yield (
        "reveals: how frequent each class is, even one with a single photo, and each group's average content and "
        "classes. Differences of the sums can show one photo's class, but no single photo's vector. Whoever has a "
        "photo can still often tell whether it is among them, and a crafted encoder or teacher can single out any photo"
    )
