"""Recognise a site whose photos lack the labels for a run with a schema. It takes part only in runs with a teacher."""

from __future__ import annotations

import json
import logging
from collections import Counter
from contextlib import ExitStack

from fedbus.bus.process.installation import require_extra
from fedbus.data.errors import PreparationError, TableError
from fedbus.data.examples import Examples
from fedbus.data.file_access import files_below
from fedbus.data.images.image_folders import has_images
from fedbus.data.images.recognising import has_image_suffix
from fedbus.data.sites.photo_files import PhotoListing
from fedbus.data.sites.source import SiteSource
from fedbus.data.wording import number_of
from fedbus.sites.examples.data_files import data_errors_as_problems
from fedbus.sites.learner import SiteProblemError, SiteSetup

ASK_FOR_A_TEACHER = (
    "ask the coordinator for a run in which a teacher labels them: fedbus run start --sites all --classes NAME,NAME"
)
log = logging.getLogger(__name__)


def check_labelled(source: SiteSource, setup: SiteSetup) -> None:
    """Raise SiteProblemError if most photos have no label, and the others do not fill two classes."""
    data = source.data
    if isinstance(data, Examples) and data.form.name == "images" and not any(entry.label for entry in data.entries):
        raise PreparationError(f"{setup.data} has no labels", hint="join with --data FOLDER of the photos themselves")
    if not isinstance(data, list):
        return
    classes = Counter(photo.label for photo in data if photo.label)
    if sum(count >= setup.min_count for count in classes.values()) >= 2:
        return
    total = len(data)
    if setup.data.is_dir():
        # A table in the folder may name only some of its photos.
        total = sum(has_image_suffix(file.path.name) for file in files_below(setup.data)) or total
    if 2 * classes.total() < total:
        # A run with a teacher knows the classes, so it may find more labels. A count here would contradict that one.
        labelled = "most of them without a label" if classes else "and no labels"
        message = f"{setup.data} has {number_of(total, 'photos')}, {labelled}"
        raise SiteProblemError("no_labels", message, hint=ASK_FOR_A_TEACHER)


def needs_teacher(setup: SiteSetup, problem: SiteProblemError) -> bool:
    """Return whether this problem with a summary leaves the site free for runs with a teacher, and log that."""
    if problem.problem != "no_labels":
        # Such a run's classes settle which folders are classes, and the run can ignore a broken table.
        if not (isinstance(problem.__cause__, PreparationError | TableError) and has_images(setup.data)):
            return False
        with data_errors_as_problems(), ExitStack() as stack:
            # This raises the errors that no run can settle, such as a misspelt --without.
            PhotoListing((), setup.without, setup.mapping, lambda sentence: None).of(setup.data, setup.held_out, stack)
        require_extra("photos")
    log.info("%s. So the site sends no summary, and takes part only in runs with --classes", problem.message)
    return True


def is_worth_sending(summary: bytes, setup: SiteSetup) -> bool:
    """Return False for the summary of too few photos to train on, which would only give away their number."""
    described = json.loads(summary)
    if described["data"] != "images" or not has_images(setup.data):
        return True
    if described["training_examples"] < setup.min_count:
        log.info("%s has too few photos for a summary (--min-count)", setup.data)
        return False
    log.info("only a run with a schema needs the summary of the photos, and one with --classes does not")
    return True
