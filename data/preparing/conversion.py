"""Convert the content of a source into examples. Image files are converted by `fedbus.data.images` instead."""

from __future__ import annotations

from collections.abc import Mapping, Sequence
from dataclasses import replace
from functools import partial

from fedbus.data.class_names import as_classes, labels_in, unknown_classes_error
from fedbus.data.errors import PreparationError
from fedbus.data.examples import Examples, with_classes
from fedbus.data.formats.text_files import Texts
from fedbus.data.preparing.earlier import EarlierDataset
from fedbus.data.preparing.latest_examples import without_known_persons
from fedbus.data.preparing.options import SourceOptions
from fedbus.data.preparing.related import related_examples, users_to_hold_out
from fedbus.data.preparing.table_rows import vectors_like, vectors_of
from fedbus.data.preparing.text_examples import LabelledTexts, classified_parts, without_labels
from fedbus.data.preparing.text_windows import split_windows
from fedbus.data.splits import FindPersons, Splitter
from fedbus.data.tables.schema import ContinuousLabel
from fedbus.data.tables.table import Table
from fedbus.data.tokens import open_tokenizer
from fedbus.data.wording import Note, number_of, some_of


def examples_of(
    content: Table | Texts | LabelledTexts | Examples,
    options: SourceOptions,
    *,
    other: Table | Texts | LabelledTexts | Examples | None = None,
    share: float | None = None,
    classes: Sequence[str] | None = None,
    values: int | None = None,
    like: EarlierDataset | None = None,
    seed: int = 0,
    find_persons: FindPersons = Splitter.find_persons,
    note: Note = lambda sentence: None,
) -> list[Examples]:
    """Convert the result of `read_sources` into labelled examples for users, followed by held-out ones if requested.

    Args:
        content: a table, texts or images.
        options: the options given to `read_sources`.
        other: another source with the examples to hold out.
        share: fraction of `content` to hold out instead: whole users, or else random rows or the end of each text.
        classes: class names of an existing model, if the examples are for one.
        values: length of this model's input vector.
        like: an earlier dataset. The examples get its columns and classes, and those of other classes are skipped.
        seed: random seed for shuffling rows.
        find_persons: finds the persons of a table, who are held out whole.
        note: receives a sentence on each guess, and on skipped data.
    """
    if other is not None and type(content) is not type(other):
        raise PreparationError(
            "one source has texts, the other a table or images", hint="hold out examples of the same kind"
        )
    contents = [content] if other is None else [content, other]
    splitter = Splitter(share, seed, options.split, note, options.latest, find_persons)
    earlier_classes = None
    if like is not None and like.manifest is not None:
        earlier_classes = like.manifest.classes
    model_classes = classes if earlier_classes is None else earlier_classes

    # All contents have the same type. The filters below only show this to the type checker.
    texts = [part for part in contents if isinstance(part, LabelledTexts)]
    if isinstance(content, Table):
        schema = None if like is None else like.table
        held_out = other if isinstance(other, Table) else None
        if schema is None:
            # This returns no examples of `other`, which are added below.
            parts = vectors_of(content, options, splitter, classes=classes, values=values, other=held_out, note=note)
        else:
            parts = _split(vectors_like(content, schema, options, skip_unknown=True, note=note), splitter, options)
        # A separate held-out table is encoded with the schema of the training rows. A class that this schema lacks is
        # an error, unless the schema is that of an earlier dataset.
        users_schema = parts[0].table
        if held_out is not None and users_schema is not None:
            parts.append(vectors_like(held_out, users_schema, options, skip_unknown=schema is not None, note=note))
    elif isinstance(content, Mapping):
        parts = split_windows([text for text in contents if isinstance(text, Mapping)], options, splitter)
    elif texts and _is_language_model(model_classes, options):
        note("the classes of the texts are not used, because the model learns to continue texts")
        parts = split_windows(list(map(without_labels, texts)), options, splitter)
    else:
        # Texts or images to classify.
        if texts:
            parts = classified_parts(texts, options, note)
        else:
            parts = [images for images in contents if isinstance(images, Examples)]
        if earlier_classes is not None:
            classes = earlier_classes
            parts = [_in_classes(part, classes, note) for part in parts]
        # `others` has the examples of the separate held-out source, or is empty without one.
        first, *others = parts
        parts = _split(first, splitter, options)
        if not classes:
            # The users' examples then decide on the classes, and the held-out ones must have no others.
            others = [_in_classes(part, labels_in(first.entries), note=None) for part in others]
        parts += others
    # A label outside of a model's `classes` is an error here.
    return with_classes(parts, classes)


def _is_language_model(classes: Sequence[str] | None, options: SourceOptions) -> bool:
    """Return whether the classes of a model are the tokenizer's vocabulary, which makes it a language model."""
    if not classes:
        return False
    return tuple(classes) == open_tokenizer(options.tokenizer).classes


def _in_classes(examples: Examples, classes: Sequence[str], note: Note | None) -> Examples:
    """Return the examples whose label is one of `classes`, with each label spelled as it is there.

    With `note`, examples of other classes are skipped and reported to it. With None, they raise PreparationError.
    """
    labels = labels_in(examples.entries)
    names = dict(zip(labels, as_classes(labels, classes), strict=True))
    unknown = sorted(set(names.values()).difference(classes))
    if unknown and note is None:
        raise unknown_classes_error("the source of the test set", unknown, classes)
    entries = [
        entry if entry.label is None else entry.model_copy(update={"label": names[entry.label]})
        for entry in examples.entries
    ]
    kept = [index for index, entry in enumerate(entries) if entry.label not in unknown]
    if unknown and note is not None:
        note(f"skipped {number_of(len(entries) - len(kept), 'examples')} of other classes: {some_of(unknown)}")
    # Unlike a plain selection, `divided` keeps the list of skipped rows.
    (remaining,) = replace(examples, entries=entries).divided([kept])
    return remaining


def _split(examples: Examples, splitter: Splitter, options: SourceOptions) -> list[Examples]:
    """Return the shuffled examples of the users, followed by the held-out ones if the splitter has a share."""
    entries = examples.entries
    # The splitter takes classes into account, and a regression target is no class.
    is_continuous = examples.table is not None and isinstance(examples.table.label, ContinuousLabel)
    labels = [None if is_continuous else entry.label for entry in entries]
    users: Sequence[str | None] = [entry.user for entry in entries]
    if splitter.share:
        users = users_to_hold_out(users, examples.origin, options, splitter.find_persons)
    columns = examples.table.columns if examples.table else ()
    find_related = partial(related_examples, examples.values, columns, examples.origin, options, splitter.find_persons)
    parts = splitter.indices(users, labels, examples.origin, find_related)
    return examples.divided(without_known_persons(parts, users, labels, examples.origin, options, splitter))
