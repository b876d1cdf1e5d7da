"""Find the doubts that a site reports when it joins a run: codes that warn the coordinator about its scores.

A doubt names only the kind of a finding, and the evidence stays at the site.
"""

from __future__ import annotations

import hashlib

from fedbus.agents.core.learning.task_types import traits_of
from fedbus.agents.core.schemas.class_sums import MAX_LISTED_CLASSES
from fedbus.agents.core.schemas.real_users import Doubt
from fedbus.bus.process.files import write_atomically
from fedbus.bus.schemas.values import Frozen
from fedbus.sites.learner import SiteRun, SiteSetup

_READING = "own-reading.json"
_FIRST_DATA = "own-first-data.txt"
"""File in the run's folder with the fingerprint of the data with which the site first joined."""
_CHANGED = "changed"
"""Replaces that fingerprint after a change, so that no later one matches it.

The doubt must stay even if the change is undone, because the rounds with the other data remain in the model."""
_DOUBT_BY_FINDING: dict[str, Doubt] = {
    # These two mean that the same persons are in the training data and in the held-out data.
    "persons": "persons",
    "users": "persons",
    # The held-out data contain copies of training examples.
    "copies": "copies",
    # Held-out examples lie between training examples in time.
    "time": "time",
    # An input gives the label away.
    "leak": "leak",
}


class PersonCounts(Frozen):
    """The persons among a site's examples, and in the half of its held-out examples that has fewer."""

    training: int
    held_out: int
    smaller_half: int


class Reading(Frozen):
    """What fedbus found when it last read a site's data for a run. It stays in the run's folder.

    Attributes:
        fingerprint: a number that changes with the examples.
        findings: the kinds of the findings that make scores doubtful.
        trains: whether the site has enough examples of a class to train.
        persons: None if each example is a person, and in a fit, whose learner counts them.
        classes: the indices of the classes that it trains on. None in a fit.
    """

    fingerprint: int
    findings: tuple[str, ...]
    trains: bool
    persons: PersonCounts | None = None
    classes: tuple[int, ...] | None = None

    @classmethod
    def of(cls, run: SiteRun) -> Reading | None:
        """Return the latest reading, or None if the site's own code reads the data."""
        path = run.folder / _READING
        return cls.model_validate_json(path.read_bytes()) if path.exists() else None

    def write(self, run: SiteRun) -> None:
        """Replace the earlier reading."""
        write_atomically(run.folder / _READING, self.model_dump_json().encode())


def doubts_of(setup: SiteSetup, run: SiteRun) -> tuple[Doubt, ...]:
    """Return the doubts about a site that has just read its data for a run."""
    doubts: list[Doubt] = []
    if reading := Reading.of(run):
        fingerprint = str(reading.fingerprint)
        if not reading.trains:
            # Every class has fewer examples than the site's ``--min-count``, so its updates are empty.
            doubts.append("few_persons" if reading.persons else "no_full_class")
        # Findings only qualify scores, so a site that sends none (``--keep-scores``) does not report them.
        if not setup.keeps_scores:
            doubts += [_DOUBT_BY_FINDING.get(kind, "other_finding") for kind in reading.findings]
    else:
        fingerprint = _fingerprint_of_files(setup)
    if _has_changed(run, fingerprint):
        doubts.append("changed_data")
    return tuple(dict.fromkeys(doubts))


def classes_to_report(setup: SiteSetup, run: SiteRun) -> tuple[int, ...] | None:
    """Return the classes that a site trains on, or None if the run need not or must not know them."""
    reading = Reading.of(run)
    if reading is None or setup.code:
        return None
    if not reading.trains:
        return ()
    return reading.classes if names_classes(setup, run) else None


def names_classes(setup: SiteSetup, run: SiteRun) -> bool:
    """Return whether a site says on joining which classes it trains on."""
    config = run.started.config
    # Class sums show the classes themselves. Secure aggregation hides what each site has trained on.
    if setup.code or config.has_class_sums or config.protection or not run.started.lacks_classes:
        return False
    return traits_of(config.kind).named_classes and len(run.dataset.classes) <= MAX_LISTED_CLASSES


def _fingerprint_of_files(setup: SiteSetup) -> str:
    """Return a digest of data that only the site's own code reads. Folders do not count, because code writes caches."""
    digests = ["files"]
    for path in filter(None, (setup.data, setup.held_out)):
        if path.is_file():
            with path.open("rb") as file:
                digests.append(hashlib.file_digest(file, "sha256").hexdigest())
    return " ".join(digests)


def _has_changed(run: SiteRun, fingerprint: str) -> bool:
    """Return whether the data have ever differed from the first ones of this run. The first call records those."""
    path = run.folder / _FIRST_DATA
    if not path.exists():
        write_atomically(path, fingerprint.encode())
    elif path.read_text("utf-8") != fingerprint:
        write_atomically(path, _CHANGED.encode())
        return True
    return False
