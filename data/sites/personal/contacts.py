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
_LOCAL_PHONE = re.compile(
    r"""
      \d\d(?:\ \d\d){3}          # 20 12 34 56
    | \d{3}([ -])\d\d\1\d{2,3}   # 400 12 345
    | \d{3,4}[ -]\d{4}           # 555-0123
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
_LANDMARKS = _any_of(
    "alley approach bank bay bend bluff branch bridge broadway brook burg bypass camp canyon cape causeway "
    "chase cliff club common corner cottage course cove creek crest croft cross crossing crossroad curve dale dam "
    "divide end estate expressway extension fall farm ferry field flat ford forest forge fork fort freeway garden gate "
    "gateway glen green harbor harbour haven heath height hill hollow house inlet island isle junction key knoll lake "
    "land landing lawn light lock lodge loop mall manor mead meadow mill mission motorway mount mountain neck orchard "
    "oval overpass parade park pass passage path pike pine plain point port prairie quay ramp ranch rapid rest ridge "
    "rise river route row run shoal shore skyway spring spur station stream summit trace track tunnel turnpike "
    "underpass union vale valley viaduct view village villa ville vista walk wall well wharf wood wynd yard"
)
"""These end the names of English streets too, but more often mean something else."""
_AFTER_NUMBER = _any_of("rue avenue boulevard chemin impasse allée quai calle rua đường jalan")
_STREET_FIRST = _any_of(
    "rue avenue avda avenida boulevard chemin impasse allée quai calle carrer carrera camino paseo plaza pasaje ronda "
    "rua travessa praça alameda estrada viale piazza corso vicolo strada ulica aleja jalan đường улица проспект "
    "вулиця οδός λεωφόρος"
)
_SHORT_STREET_FIRST = _any_of("av bd str ul jl ул пр пер вул")
"""These need their full stop, unlike "AV block 2"."""
_STREET_ENDING = _any_of(
    "straße str gasse weg allee straat laan plein gracht dijk singel gatan vägen gränd gata vej veien vegen katu kuja "
    "polku bulevardi boulevard"
)
_MAY_BE_STREET_ENDING = _any_of(
    "platz damm ufer pfad steig markt hof kade steeg baan dreef pad gade vænget torget stigen backen vei tie "
    "kaari rinne raitti ranta tori kenttä väylä tänav iela gatvė"
)
"""In a single cell, these are too often ordinary words, as in "Arbeitsplatz 2"."""
_STREET_APART = _any_of("utca út útja körút ulica cesta sokak sok sk caddesi cad")
_UNITS = _any_of(
    "mg ml g kg mcg mm cm m km h min day days week weeks month months year years hour hours x gb tb lane way wheel "
    "minute minutes second meter metre yard mile step point lead"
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
_QUANTITY = rf"\d ?{_UNITS}\b"
_FLAT = r"(?:flat|apt|apartment|suite)\.?"
_ADDRESSES = {
    "12 Example Road": rf"{_HOUSE_FIRST}(?:(?:{_WORD}|\d+(?:st|nd|rd|th)) ){{1,4}}{_STREET_ENDS}{_AFTER_STREET}",
    "12 rue Exemple": rf"{_HOUSE_FIRST}(?:bis )?(?:{_AFTER_NUMBER} {_WORD}|(?:av|bd|place|route)\.? (?:des?|du) )",
    "Via Esempio 12": rf"{_PART_BEGINS}{_STREET_BEGINS}(?:{_WORD},? ?){{1,5}}{_HOUSE_LAST}",
    "Musterstraße 12": rf"[^\W\d_]{{2}}(?:[ -]?{_STREET_ENDING}| {_STREET_APART})[., ]+{_HOUSE_LAST}",
    "Flat 2, Example House": rf"^{_FLAT} {_HOUSE}, .*[^\W\d_]{{3}}",
    "12 Example Glen Apt. 3": rf"{_HOUSE_FIRST}(?:{_WORD},? ){{2,4}}{_FLAT} {_HOUSE}\b",
    "Rose Cottage, Example Lane, Town": rf"^[^,]+, (?:{_WORD} ){{1,3}}{_STREET_LAST}, {_WORD}",
    "PO Box 12": r"\b(?:p\.? ?o\.? box|postfach|postbus|apartado|casella postale) \d",
    "Elm House, NY 10001": r"[\d,].*, [a-z]{2} \d{5}(?:-\d{4})?$",
    "Elm House, London N1 1AA": rf"[\d,].*[ ,][a-z]{{1,2}}\d[a-z\d]? (?!{_QUANTITY})\d[a-z]{{2}}(?:$|,)",
    "Am Markt 1, 12345 Musterstadt": rf"[^\W\d_]{{3}}\.?,? {_HOUSE}, (?:\d{{4,5}}|\d{{2,4}}[ -]\d{{2,3}}) {_WORD}",
    "示例路12号": r"[路街道巷]\w{0,7}[a-z\d][号號座栋棟弄]|\d丁目|\d番地|[가-힣][로길] ?\d",
}
"""The pattern of each form of address, in lower case and without accents, by an example."""
_STREET = re.compile("|".join(_ADDRESSES.values()))
_DOUBTFUL_END = rf"(?:{_LANDMARKS}|{_MAY_BE_STREET_LAST})s?\b"
_DOUBTFUL_STREET = re.compile(
    rf"{_PART_BEGINS}{_HOUSE},? (?!{_UNITS}\b)(?:{_WORD} ){{1,3}}{_DOUBTFUL_END}{_AFTER_STREET}|"
    rf"[^\W\d_]{{3}}[ -]?{_MAY_BE_STREET_ENDING} {_HOUSE_LAST}"
)
_ANY_STREET = re.compile(
    rf"\w (?:{_STREET_ENDS}|{_STREET_APART}\b)|\b{_STREET_BEGINS}\w|"
    rf"\w[ -]?(?:{_STREET_ENDING}|{_MAY_BE_STREET_ENDING})\b"
)
_SIGN_OF_ADDRESS = re.compile(r"\d|[路街道巷]|[,\n][^,\n]+[,\n]")
_LETTERS = re.compile(r"[^\W\d_]{3}|[^\x00-\u024f]")
"""Most cells lack one of these, and need no further look."""
_NUMBER_BESIDE_WORD = re.compile(r"[^\W\d_]{3}\W{1,3}\d|\d[a-z]?\W{1,3}[^\W\d_]{3}")
_AMOUNT = re.compile(_QUANTITY)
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


def is_local_phone(cell: str) -> bool:
    """Return whether a cell has the groups of a number without an area code. A range such as 1000-1999 has them too."""
    return _LOCAL_PHONE.fullmatch(cell) is not None


def _count_digits(text: str) -> int:
    return sum(map(str.isdigit, text))


def has_address(cell: str) -> bool:
    """Return whether a cell has a street with a house, or a postcode in its place in an address."""
    has_signs = _SIGN_OF_ADDRESS.search(cell) is not None and _LETTERS.search(cell) is not None
    return has_signs and _STREET.search(_in_one_line(cell)) is not None


def may_be_address(cell: str) -> bool:
    """Return whether a cell has a house number beside a word that only sometimes means a street, such as "Green"."""
    return _NUMBER_BESIDE_WORD.search(cell) is not None and _DOUBTFUL_STREET.search(_in_one_line(cell)) is not None


def has_street(cell: str) -> bool:
    """Return whether a cell has a word for a street, with or without a house number."""
    return _ANY_STREET.search(_in_one_line(cell)) is not None


def has_word_and_number(cell: str) -> bool:
    """Return whether a cell has a word and a number without a unit, as the addresses of any language have."""
    line = _in_one_line(cell)
    return _NUMBER_BESIDE_WORD.search(line) is not None and _AMOUNT.search(line) is None


def _in_one_line(cell: str) -> str:
    return _BLANKS.sub(" ", _LINE_BREAK.sub(", ", without_accents(cell[:_LONGEST_CELL])))
