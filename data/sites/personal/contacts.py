"""Judge whether a single cell has a phone number, an e-mail address or a postal address."""

from __future__ import annotations

import re

from fedbus.data.sites.personal.word_lists import without_accents, word_set

FEWEST_DIGITS = 7
MOST_DIGITS = 15
"""Digits of a phone number: from a local one to the longest that ITU-T E.164 allows."""
_FEWEST_WITH_AREA = 9
"""Digits of a number with its area code. Dates have eight."""

_EMAIL = re.compile(r"[^\s@]@[\w-]+(?:\.[\w-]+)*\.[^\W\d_]{2}")
_DIGIT_GROUPS = re.compile(r"(?<![\w.,:/+-])\(?\+?\d[\d ()./-]{5,24}\d(?![\d:]|[.,]\d)")
_PHONE = re.compile(
    r"""
      \(?(?:\+|00)[1-9][\d ()./-]+                  # +49 30 5550123
    | (?:\d{1,3}[ -]?)?\(\d{2,5}\)[ -]?\d[\d .-]+   # (202) 555-0123
    | (?:1[ .-])?\d{3}([ .-])\d{3}\1\d{4}           # 202-555-0123
    | 1\d\d([ -])\d{4}\2\d{4}                       # 138 5555 0123
    | 0[1-9]\d{0,4}(?:[ ./-]{1,3}\d{2,8}){1,5}      # 030 / 555 01 23
    """,
    re.VERBOSE,
)
_NO_PHONE = re.compile(
    r"""
      \d\d?([./-])\d\d?\1(?:\d\d|\d{4})(?:[ /-].*)? # a date, and a time or a second date
    | \d\d[./](?:19|20)\d\d\ ?-.*                   # 01/2020 - 06/2020
    | \d{4,5}-\d{3,4}-\d\d?                         # a National Drug Code
    | \+?\d+\.\d+ | \+\d{1,3}(?:\.\d{3})+           # an amount
    """,
    re.VERBOSE,
)
_DIALLED = re.compile(r"[\d ()./+-]+(?:(?:x|ext)[. ]*\d+)?")


def _any_of(words: str) -> str:
    return f"(?:{'|'.join(sorted(word_set(words)))})"


_HOUSE = r"\d{1,5}[a-z]?(?:[/-]\d{1,4}[a-z]?)?"
_WORD = r"[^\W\d_]++[.-]?"
_STREET_LAST = _any_of("street road rd avenue ave lane boulevard blvd crescent hwy parkway pkwy mews marg nagar")
_MAY_BE_STREET_LAST = _any_of(
    "st ln drive dr court ct place pl terrace close way square highway circle trail gardens grove plaza"
)
"""These need a comma or a number with two digits, unlike the answers "1 Very close" and "2 Head CT"."""
_AFTER_NUMBER = _any_of("rue avenue boulevard chemin impasse allée quai calle rua đường jalan")
_STREET_FIRST = _any_of(
    "rue avenue avda avenida boulevard chemin impasse allée quai calle carrer carrera camino paseo plaza pasaje ronda "
    "rua travessa praça alameda estrada viale piazza corso vicolo strada ulica aleja jalan đường улица проспект "
    "вулиця οδός λεωφόρος"
)
_SHORT_STREET_FIRST = _any_of("av bd str ul jl ул пр пер вул")
"""These need their full stop, unlike "AV block 2"."""
_STREET_ENDING = _any_of(
    "straße str gasse weg allee straat laan plein gracht dijk singel gatan vägen gränd gata vej veien vegen katu kuja"
)
_MAY_BE_STREET_ENDING = _any_of("platz damm ufer kade gade")
"""Without a header or a postcode, these are too often ordinary words, as in "Arbeitsplatz 2"."""
_STREET_APART = _any_of("utca út útja körút ulica cesta sokak sok sk caddesi cad")
_UNITS = _any_of(
    "mg ml g kg mcg mm cm m km h min day days week weeks month months year years hour hours x gb tb lane way wheel"
)
"""These words show that the number before them is an amount."""
_ROUTES = _any_of("oral intra sub rectal nasal")
"""In Romance languages, "via" also begins the route of a drug."""
_STREET_BEGINS = rf"(?:{_STREET_FIRST}[. ]|{_SHORT_STREET_FIRST}\.|via (?!{_ROUTES})|c/) ?"
_STREET_ENDS = rf"(?:{_STREET_LAST}|{_MAY_BE_STREET_LAST})\b"
_PART_BEGINS = "(?:^|, )"
_CODED_ANSWER = rf"\d \D+ {_MAY_BE_STREET_LAST}\b[^,]*$"
_HOUSE_FIRST = rf"{_PART_BEGINS}(?!{_CODED_ANSWER}){_HOUSE},? (?!{_UNITS}\b)"
_HOUSE_LAST = rf"(?:n[or°][.:]? ?)?{_HOUSE}\b(?! ?{_UNITS}\b)"
_AFTER_STREET = rf"\.?(?:$|,|.*\d|(?: {_WORD}){{1,2}}$)"
"""The cell ends, or goes on with a flat, a postcode or a town."""
_ADDRESSES = {
    "12 Example Road": rf"{_HOUSE_FIRST}(?:(?:{_WORD}|\d+(?:st|nd|rd|th)) ){{1,4}}{_STREET_ENDS}{_AFTER_STREET}",
    "12 rue Exemple": rf"{_HOUSE_FIRST}(?:bis )?(?:{_AFTER_NUMBER} {_WORD}|(?:av|bd|place|route)\.? (?:des?|du) )",
    "Via Esempio 12": rf"{_PART_BEGINS}{_STREET_BEGINS}(?:{_WORD},? ?){{1,5}}{_HOUSE_LAST}",
    "Musterstraße 12": rf"[^\W\d_]{{2}}(?:[ -]?{_STREET_ENDING}| {_STREET_APART})[., ]+{_HOUSE_LAST}",
    "Flat 2, Example House": rf"^(?:flat|apt|apartment|suite)\.? {_HOUSE}, .*[^\W\d_]{{3}}",
    "PO Box 12": r"\b(?:p\.? ?o\.? box|postfach|postbus|apartado|casella postale) \d",
    "12 Elm, NY 10001": r"\d.*, [a-z]{2} \d{5}(?:-\d{4})?$",
    "12 Elm, London N1 1AA": r"\d.*[ ,][a-z]{1,2}\d[a-z\d]? \d[a-z]{2}$",
    "Am Markt 1, 12345 Musterstadt": rf"[^\W\d_]{{3}}\.?,? {_HOUSE}, (?:\d{{4,5}}|\d{{2,4}}[ -]\d{{2,3}}) {_WORD}",
    "示例路12号": r"[路街道巷]\w{0,3}\d+[号號]|\d丁目|\d番地|[가-힣][로길] ?\d",
}
"""The pattern of each form of address, in lower case and without accents, by an example."""
_STREET = re.compile("|".join(_ADDRESSES.values()))
_ANY_STREET = re.compile(
    rf"\w (?:{_STREET_ENDS}|{_STREET_APART}\b)|\b{_STREET_BEGINS}\w|"
    rf"\w[ -]?(?:{_STREET_ENDING}|{_MAY_BE_STREET_ENDING})\b"
)
_NUMBER_BESIDE_WORD = re.compile(r"[^\W\d_]{3}\W{1,3}\d|\d[a-z]?\W{1,3}[^\W\d_]{3}")
_AMOUNT = re.compile(rf"\d ?{_UNITS}\b")
_LONGEST_CELL = 200
_BLANKS = re.compile(r"[\s_]+")
_LINE_BREAK = re.compile(r",?\s*\n")


def has_email(cell: str) -> bool:
    """Return whether a cell contains an e-mail address."""
    return "@" in cell and _EMAIL.search(cell) is not None


def has_phone(cell: str) -> bool:
    """Return whether a cell contains digits that are grouped as only phone numbers are."""
    for digits in _DIGIT_GROUPS.findall(cell[:_LONGEST_CELL]):
        is_long_enough = _FEWEST_WITH_AREA <= _count_digits(digits) <= MOST_DIGITS + len("00")
        if is_long_enough and _PHONE.fullmatch(digits) and not _NO_PHONE.fullmatch(digits):
            return True
    return False


def may_be_phone(cell: str) -> bool:
    """Return whether a cell has enough digits for a phone number, in any groups."""
    is_dialled = _DIALLED.fullmatch(cell) is not None and not _NO_PHONE.fullmatch(cell.removesuffix(".0"))
    return is_dialled and _count_digits(cell) >= FEWEST_DIGITS


def _count_digits(text: str) -> int:
    return sum(map(str.isdigit, text))


def has_address(cell: str) -> bool:
    """Return whether a cell has a street with a house number, or a postcode in its place in an address."""
    return any(map(str.isdigit, cell)) and _STREET.search(_in_one_line(cell)) is not None


def has_street(cell: str) -> bool:
    """Return whether a cell has a word for a street, with or without a house number."""
    return _ANY_STREET.search(_in_one_line(cell)) is not None


def has_word_and_number(cell: str) -> bool:
    """Return whether a cell has a word and a number without a unit, as the addresses of any language have."""
    line = _in_one_line(cell)
    return _NUMBER_BESIDE_WORD.search(line) is not None and _AMOUNT.search(line) is None


def _in_one_line(cell: str) -> str:
    return _BLANKS.sub(" ", _LINE_BREAK.sub(", ", without_accents(cell[:_LONGEST_CELL])))
