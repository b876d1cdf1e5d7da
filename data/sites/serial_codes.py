"""Recognise the serial codes that record systems give to persons, such as `RX700100`, under any header.

Evidence: nearly all values are UUIDs or hashes, are called like `Patient/22`, or have one form with at least six digits
in a row. Plain numbers need seven, unless the header ends like `id` or `no`. Four digits suffice under a header such as
`Hospital No`, which can also have the small numbers of hospitals.
Limits: it is wrong about the long codes of things under a header that does not say so.
"""

from __future__ import annotations

import re
from collections import Counter
from collections.abc import Sequence

from fedbus.data.sites.personal.headers import Topic, topics_of
from fedbus.data.tables.spellings import words_of

OF_OTHERS = re.compile(
    r"\b(dr|gp|prov|by|ward|unit|site|staff|agent|lab)\b|doctor|physician|surgeon|nurse|clinic|provider|therapist|consultant|"
    r"performer|organi[sz]ation|facility|"
    r"attending|referr|investigator|examiner|interviewer|rater|reader|operator|manager|teacher|officer|hospital|"
    r"cent(re|er)|practi[ct]|office|department|pharmac|insur|company|arzt|m[eé]d[ei]c(in|o)"
)
"""Headers of the names and numbers of those who treat or serve the persons."""
_AMBIGUOUS = re.compile(
    r"(hosp(ital)?|unit|clinic|ur|reg(istration)?|file|folder|record|rec|mr) ?(no|nr|num|number)|"
    r"((n|no|num|numero) )?(ipp|nip|nir|ins|nhc|cip|dni|nuhsa|sip|bsn|kvnr|svnr|piz|urn|crn|cpr|pnr|nhi|chi|nhs|fin)"
)
"""Headers of patients' numbers that have other meanings too. IPP is also a drug, and a measure of the prostate."""
_OF_THINGS = re.compile(
    r"\b(lot|kit|rs|rsid|nct|cpt|icd\w*|atc|ops|pzn|cui|rxcui|npi|zip|plz|pin|utm|[xy]c?|pos|start|end|day|month|year|"
    r"week|period|test|run|job|plot|block|unit ?id|series)\b|"
    r"batch|charge|device|serial|plate|assay|concept|snp|gene|probe|"
    r"variant|trial|protocol|loinc|rxnorm|post(al|code)|item|sku|store|sensor|machine|version|type|status|class|"
    r"categor|diagnos|east|north|coord|position|salary|wage|weight|dose|load|platelet"
)
"""Headers of other long codes and numbers, besides the things and measures of `topics_of`."""
_NUMBERING = re.compile(r".*(id|\bno|nr|num|number|nummer|key|\bref)|(n|no|num|numero) .*")
_NAMED = re.compile(r"(?i)(.*/)?(pat(ient)?|subj(ect)?|participant|proband|person)(/\S+|[\W_]?\d+)")
_HASH = re.compile(r"(?i)(\S*[:/])?(?=.*[a-f])([\da-f]{8}(-[\da-f]{4}){3}-[\da-f]{12}|[\da-f]{12,})")
_CODE = re.compile(r"([A-Za-z]{1,5}[-_ ]?)?(\d{1,4}[-_/])?(?P<digits>\d{4,})(-?[A-Za-z\d])?")
_OF_CATALOGUE = re.compile(r"(?i)(rs|nct|ens[a-z]+|lot|chr|db|cid|sku|hp)[-_ ]?\d+")
_DATE = re.compile(r"(19|20)\d\d(0[1-9]|1[0-2])([0-3]\d(\d{4}|\d{6})?)?|[0-3]?\d[01]\d(19|20)\d\d")
_DIGITS = 6
"""Postcodes and the codes of diagnoses and procedures have up to five."""
_FEWEST_CODES = 3
_NEARLY_ALL = 0.9


def are_serial_codes(header: str, values: Sequence[str]) -> bool:
    """Return whether the different values of a column look like the codes of persons."""
    if len(values) < _FEWEST_CODES:
        return False
    words = words_of(header)
    enough = _NEARLY_ALL * len(values)
    if sum(_NAMED.fullmatch(value) is not None for value in values) >= enough:
        return True
    codes = [code for value in values if (code := _CODE.fullmatch(value))]
    if _AMBIGUOUS.fullmatch(words) and len(codes) >= enough:
        return True
    lengths = Counter(len(code["digits"]) for code in codes if _is_serial(code))
    if all(map(str.isdigit, values)) and _may_be_amounts(words, values):
        return False
    hashes = sum(_HASH.fullmatch(value) is not None for value in values)
    return max([hashes, *lengths.values()]) >= enough and not _is_of_things(header)


def _is_serial(code: re.Match[str]) -> bool:
    is_other = _DATE.fullmatch(code[0]) or _OF_CATALOGUE.fullmatch(code[0])
    return len(code["digits"]) >= _DIGITS and not is_other


def _may_be_amounts(words: str, numbers: Sequence[str]) -> bool:
    """Return whether plain numbers may be amounts: they are rounded, or have few digits or several lengths."""
    if _NUMBERING.fullmatch(words):
        return False
    are_rounded = 2 * sum(number.endswith("00") for number in numbers) > len(numbers)
    lengths = {*map(len, numbers)}
    return are_rounded or len(lengths) > 1 or max(lengths) <= _DIGITS


def _is_of_things(header: str) -> bool:
    words = words_of(header)
    has_topic = bool(topics_of(header) & {Topic.THING, Topic.MEASURE, Topic.PHONE})
    return has_topic or OF_OTHERS.search(words) is not None or _OF_THINGS.search(words) is not None
