"""Find persons who have examples in both the training data and the held-out data.

A model can recognise such a person, so its score says little about new ones.

In a column of persons, pairs with equal values resemble each other more than pairs with adjacent values: they explain
more of the label, or their inputs have smaller distances.
"""

from __future__ import annotations

import re
import unicodedata
from collections.abc import Iterator
from enum import Enum, auto

import numpy as np

from fedbus.data.checks.advice import finding
from fedbus.data.checks.survey import MIN_PAIRS, Column, Numbers, Survey, typical_distance
from fedbus.data.example_groups import groups_of_numbers, keep_their_label
from fedbus.data.findings import Finding
from fedbus.data.split_defaults import MIN_USERS
from fedbus.data.tables.spellings import words_of
from fedbus.data.tables.useless_columns import PERSON_COLUMN, is_id, may_be_id

MIN_GROUPS = 10
"""Fewest persons that are recognised without a telling column name. Fewer values are usually categories."""
MAX_GROUP_SHARE = 0.15
"""Largest share of the examples that one such person has. A more frequent value is usually a category."""
MIN_SHARED = 0.25
"""Share of the held-out examples or users from which an overlap is reported. A small one hardly changes a score."""
TELLING = 0.2
"""Share of the label from which knowing the person clearly helps a model."""
_MAX_DISTINCT_SHARE = 0.8
"""With more distinct values for each row than this, a column names rows and not persons."""
_DECIDING = 0.85
"""Share of the label that persons explain if nearly each has one label, as patients have one diagnosis."""
_NEXT_VALUE_WEIGHT = 0.2
"""Weight with which the share that adjacent values explain is added to `_DECIDING`. If a measurement decides the label,
adjacent values explain it too. The threshold then exceeds 1, so the measurement is not taken for persons."""
_MAX_CATEGORIES = 30
"""A column with up to this many values that decides the label is more likely a category that gives the label away. It
counts as persons only if its groups are also alike in some input."""
_ALIKE_IN_ONE_INPUT = 0.5
"""Distance of the closest input that is enough beside agreeing labels."""
_ALIKE_IN_MOST_INPUTS = 0.4
"""Typical distance of the inputs that is enough by itself, and therefore stricter."""
_ALIKE_IN_SESSIONS = 0.85
"""Typical distance that is enough for blocks of equal length, which hardly arise by chance."""
_MAX_COUNT_VARIATION = 0.8
"""Largest coefficient of variation of the examples per person. A measurement has frequent values and rare extremes."""
_PERSON_NAME = re.compile(r"(volunteer|respondent|donor|subj|pat|pid|uid|mrn)( ?(id|no|nr))?")
"""Column names that count here besides those of `PERSON_COLUMN`. They are too ambiguous to withhold a column."""
_NUMBER = r"(id|ident(ifier)?|no|nr|num|nbr|number|nummer|numero|key|code)"
_PATIENT = (
    r"(patient(en|in)?|pat|pt|paciente|paziente|u?subj(ect)?|participant|person|proband(en)?|individual|indiv|"
    r"volunteer|respondent|student|pupil|beneficiary|teilnehmer|deelnemer|versicherten|sujet|sujeto)"
)
"""Words for the persons whom a table describes. User, donor and case are too ambiguous."""
_WHOSE_NUMBER = r"(durable|unique|master|enterprise|internal|external|local|source|hospital|study|chart|nhs|epic)"
"""Words between a patient and a number that leave it the patient's, unlike in `pat_enc_id` or `patient_class_id`."""
_RECORD_NUMBER = r"(mrn|ssn|e?mpi ?id|empi|pseudonym|nhs ?(no|num|number)|burgerservicenummer|personnummer)"
_PATIENT_NUMBER = re.compile(
    rf"(\w+ )*{_PATIENT}( ?{_WHOSE_NUMBER})* ?({_NUMBER}|uu?id|guid|ref(erence)?|hash|source value)( value| hash)?"
    rf"|(({_PATIENT}|{_WHOSE_NUMBER}|primary|hashed) ?)*{_RECORD_NUMBER}( ?({_NUMBER}|hash))?"
    rf"|(id|identifiant|identificador|numero) ?(d[eu] |del |permanent (du )?)?{_PATIENT}"
    rf"|(med(ical)? rec(ord)?|health record|chi|social security) {_NUMBER}|(n|no|num|numero) (de )?historia( clinica)?"
    r"|(bene|desynpuf) id|unique ?pid"
)
"""Names such as `patient_num`, `USUBJID`, `PAT_MRN_ID` and `id_paciente`, but not `num_patient`, a possible count."""
_OTHER = r"(donor|case|child|animal|mouse)"
_OTHER_NUMBER = re.compile(rf"(\w+ )*{_OTHER} ?{_NUMBER}|(id|numero) (d[eu] )?{_OTHER}")
_PATIENT_NAME = re.compile(rf"{_PATIENT}[sn]? ?(full ?)?name|(name( of)?|nom( du)?|nombre( del)?) {_PATIENT}")
_KEY = re.compile(r"id|record id")
"""Names of a table's own key. Other ids, such as `ward_id`, recur although the persons do not."""
_POSSIBLE_PERSON = re.compile(
    rf"(study|resident|member|employee|mother|woman|infant|baby|rat|dog|chart|dossier|fall|akten|screening) ?{_NUMBER}"
    r"|id ?(no|nr|num|number|code)|(n|no|num|numero) (de )?(dossier|expediente)|historia clinica"
)


class Naming(Enum):
    """What a header says about its column. Each member is weaker evidence of persons than the one before."""

    NUMBER = auto()  # patient_id
    PERSON = auto()  # patient
    NAME = auto()  # patient_name
    KEY = auto()  # id
    POSSIBLE = auto()  # user_id
    NONE = auto()  # ward_id


def naming_of(name: str) -> Naming:
    """Return how surely a header names the persons whom a table is about."""
    words = _plain_words(name)
    if _PATIENT_NUMBER.fullmatch(words):
        # A `patient_code` can also be the code of a kind of patient.
        return Naming.PERSON if words.endswith("code") else Naming.NUMBER
    if re.fullmatch(_PATIENT, words):
        return Naming.PERSON
    if _PATIENT_NAME.fullmatch(words):
        return Naming.NAME
    if _KEY.fullmatch(words):
        return Naming.KEY
    is_possible = _has_usual_name(name) or has_person_number_name(name) or _POSSIBLE_PERSON.fullmatch(words)
    return Naming.POSSIBLE if is_possible else Naming.NONE


def has_person_number_name(name: str) -> bool:
    """Return whether a column is called like the number of a person. A site withholds it, and counts by it."""
    words = _plain_words(name)
    return bool(_PATIENT_NUMBER.fullmatch(words) or _OTHER_NUMBER.fullmatch(words))


def _plain_words(name: str) -> str:
    """Return the words of a header such as `Nº Patiënt` without accents."""
    letters = unicodedata.normalize("NFKD", name)
    return words_of("".join(letter for letter in letters if not unicodedata.combining(letter)))


def _has_usual_name(name: str) -> bool:
    """Return whether the name alone is evidence enough to doubt a split. An `Individual ID` can be a nest's, too."""
    return bool(PERSON_COLUMN.fullmatch(name) or _PERSON_NAME.fullmatch(words_of(name)))


def find_shared_users(survey: Survey) -> Iterator[Finding]:
    """Find declared users who are in both the training and the held-out data, if these came already divided.

    Evidence: the same names of users occur in both sources.
    Limits: the overlap is intended if the model is meant for these same users.
    """
    # `new_split` is empty if fedbus has divided the data itself.
    if not survey.new_split:
        return
    trained, evaluated = ({entry.user for entry in part.entries} - {None} for part in survey.parts)
    common = len(trained & evaluated)
    if len(trained) >= MIN_USERS and common > MIN_SHARED * len(evaluated):
        evidence = f"{common:,} of {len(evaluated):,} held-out users have training examples too"
        yield finding("users", evidence, "if the model is for new users, hold out whole ones with", *survey.new_split)


def find_shared_persons(survey: Survey, column: Column) -> Iterator[Finding]:
    """Find persons in both the training and the held-out data, unless the options have asked for such a split.

    Evidence: many held-out examples share their value in `column` with a training example.
    Limits: it relies on the guess of `person_column`, and cannot know whether the model is meant for new persons.
    """
    # Both options hold out some examples of known persons on purpose: a share of each user's, or the newest ones.
    if survey.options.split == "within-users" or (survey.options.latest and not _has_one_label_each(survey, column)):
        return
    held_out = column.values[survey.is_held_out]
    training = column.values[~survey.is_held_out]
    # A missing value names no person.
    share = np.mean(np.isin(held_out, training) & np.isfinite(held_out))
    if share < MIN_SHARED:
        return
    evidence = f"{share:.0%} of the held-out examples share their {column.name} with a training example"
    explained = survey.explained(column.neighbours.equal)
    if explained >= TELLING:
        evidence += f", and it explains {explained:.0%} of {survey.label}"
    advice = "if the model is for new persons or things, hold out whole ones with"
    yield finding("persons", evidence, advice, "--user", column.name, *survey.new_split)


def _has_one_label_each(survey: Survey, column: Column) -> bool:
    """Return whether the values of a column keep their label, so that there is nothing to forecast for them."""
    is_filled = np.isfinite(column.values)
    return keep_their_label(groups_of_numbers(column.values[is_filled]), survey.labels[is_filled])


def person_column(survey: Survey) -> Column | None:
    """Return the column that most likely names persons, if any does.

    Evidence: its name, or many recurring values whose examples have the same label or similar inputs.
    Limits: it knows only English names, and misses a handful of persons under another name. It can mistake a fine
    category, such as a town, for persons.
    """

    def rank(column: Column) -> tuple[float, ...]:
        """Prefer a telling name, then a larger share of the label, then words over numbers, then groups of one size."""
        # Rounding lets the later criteria decide between columns that explain about as much.
        explained = round(survey.explained(column.neighbours.equal), 1)
        counts = column.tally.counts
        evenness = -counts.std() / counts.mean()
        return _has_usual_name(column.name), explained, column.content.kind == "words", evenness

    candidates = [column for column in survey.columns if _names_persons(survey, column)]
    return max(candidates, key=rank, default=None)


def _names_persons(survey: Survey, column: Column) -> bool:
    """Return whether a column may name persons. Its name is tried first, then its groups' labels, then their inputs."""
    if not _has_recurring_names(survey, column):
        return False
    if _has_usual_name(column.name):
        return True
    counts = column.tally.counts
    if column.distinct < MIN_GROUPS or counts.max() > MAX_GROUP_SHARE * counts.sum():
        return False
    explained = survey.explained(column.neighbours.equal)
    has_ids = is_id(column.name, column.content) or may_be_id(column.name, column.content)
    if has_ids and (explained >= TELLING or words_of(column.name) == "id"):
        return True
    distances = survey.distances(column.neighbours.equal, column.neighbours.unequal, without=[column])
    if _groups_share_label(survey, column, explained, distances):
        return True
    return _groups_share_inputs(survey, column, distances, has_ids=has_ids)


def _has_recurring_names(survey: Survey, column: Column) -> bool:
    """Return whether most rows have a word or a whole number, and these recur."""
    values, counts = column.tally
    has_fractions = (values % 1).any()
    # One position of an array is ruled out, because `--user` could not name it.
    if len(values) < MIN_USERS or has_fractions or column.is_time or column.is_in_array:
        return False
    is_mostly_empty = 2 * counts.sum() < len(survey.sample)
    if is_mostly_empty:
        return False
    # Unlike `tally`, `content` covers all rows.
    return column.content.distinct <= _MAX_DISTINCT_SHARE * column.content.filled


def _groups_share_label(survey: Survey, column: Column, explained: float, distances: Numbers) -> bool:
    """Return whether equal values mean equal labels, while adjacent values do not, as they would in a measurement."""
    by_next_value = 0.0
    if column.content.kind != "words":
        # `explained` needs `MIN_PAIRS` pairs, and each value gives only one with its next value. Counting each pair
        # twice makes a column with as few as `MIN_GROUPS` values sufficient.
        adjacent_pairs_twice = np.tile(column.neighbours.unequal, (2, 1))
        by_next_value = max(0, survey.explained(adjacent_pairs_twice))
    decides_label = explained > _DECIDING + _NEXT_VALUE_WEIGHT * by_next_value
    closest_input = distances[0]
    return decides_label and bool(column.distinct > _MAX_CATEGORIES or closest_input < _ALIKE_IN_ONE_INPUT)


def _groups_share_inputs(survey: Survey, column: Column, distances: Numbers, *, has_ids: bool) -> bool:
    """Return whether examples with equal values are alike in most other inputs."""
    counts = column.tally.counts
    # Equal values of a measurement also go with similar inputs. So plain numbers count only if their groups have
    # similar sizes.
    may_be_names = column.content.kind == "words" or has_ids or counts.std() < _MAX_COUNT_VARIATION * counts.mean()
    if not may_be_names or len(column.neighbours.equal) < MIN_PAIRS:
        return False
    distance = typical_distance(distances)
    if distance < _ALIKE_IN_MOST_INPUTS:
        return True
    return distance < _ALIKE_IN_SESSIONS and _are_sessions(survey, column)


def _are_sessions(survey: Survey, column: Column) -> bool:
    """Return whether the values divide the source into equal blocks, as if each person had recorded the same list."""
    # The examples are shuffled, so restore the order of the source.
    values = column.values[np.argsort(survey.positions)]
    block_bounds = np.flatnonzero(np.r_[True, values[1:] != values[:-1], True])
    lengths = np.diff(block_bounds)
    return len(lengths) == column.distinct and bool(lengths.min() == lengths.max())
