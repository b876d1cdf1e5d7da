"""Recognise technical terms that look like persons' names."""

from __future__ import annotations

import re
from collections import Counter
from collections.abc import Iterable
from itertools import chain

from fedbus.data.sites.personal.word_lists import word_lists, word_set, words_in

_DISEASES = word_set(
    "addison alport alzheimer angelman asperger barré barrett basedow bechterew becker behçet bell bowen brugada "
    "burkitt charcot chiari conn creutzfeldt crohn cushing danlos duchenne dupuytren ehlers ewing fabry fallot fanconi "
    "friedreich gaucher gilbert graves guillain hashimoto hirschsprung hodgkin horton huntington kaposi kawasaki "
    "klinefelter korsakoff lewy lynch marfan ménière merkel noonan paget parkinson perthes pick pompe raynaud reiter "
    "rett sjögren takayasu tourette turner waldenström wegener wernicke willebrand wilms wilson"
)
_OPERATIONS = word_set(
    "bankart bassini belsey bentall billroth blalock bricker burch collis dor fontan frey glenn halsted hartmann "
    "heller ivor kasai kausch kocher latarjet lewis lichtenstein mckeown miles mohs nissen norwood puestow ross roux "
    "shouldice toupet wertheim whipple"
)
_PILLS = word_set(
    "alesse allegra apri aviane belara camila diane errin gianvi heather jasmiel jolessa julie kariva kyleena lessina "
    "levora loryna marvelon maxim mirena natazia nikki ocella portia skyla sronyx valette yasmin yaz zarah zoely"
)
_EPONYMS = _DISEASES | _OPERATIONS | _PILLS
_MAKERS = word_set(
    "abbott abbvie amgen astra bayer biomet biontech biotronik boehringer depuy draeger fresenius glaxo hitachi "
    "medtronic merck moderna nordisk novartis olympus pfizer philips roche sandoz sanofi siemens stryker toshiba zeiss"
)
_ENDINGS = {
    "Latin": "us um ae ii sis tis alis osa ens oides ella cia dia emia oma monas bacter",
    "drugs": "ate ide ine cin lin pin rin tin xin ol ole one mab nib pril artan vir fen xil",
    "other languages": "ung heit keit isch ische ischer gie mie hie pie tion cion zione ica ico ique",
}
_TECHNICAL_WORD = re.compile(rf".{{4}}(?:{'|'.join(' '.join(_ENDINGS.values()).split())})$")
_SOME = 1 / 3
"""Some names of persons have such an ending by chance."""


def is_eponym(words: tuple[str, ...]) -> bool:
    """Return whether these words are the short name of a disease, an operation or a pill, such as "Crohn's"."""
    telling = {*words} - {"en", "morbus"}
    without_possessive = {word.removesuffix("s") for word in telling - _EPONYMS}
    return bool(telling) and without_possessive <= _EPONYMS


def are_technical(values: Iterable[str]) -> bool:
    """Return whether the values of several words look like species, drugs, diagnoses or products."""
    lists = word_lists()
    phrases = [{*words} for words in map(words_in, values) if len(words) > 1]
    no_names = [words - lists.given - lists.family for words in phrases]
    technical = sum(any(map(_TECHNICAL_WORD.search, words)) for words in no_names)
    of_makers = sum(not _MAKERS.isdisjoint(words) for words in phrases)
    # The products of a brand and the kinds of a disease share a word.
    sharing = max(Counter(chain(*no_names)).values(), default=0)
    return technical + of_makers > _SOME * len(phrases) or 2 * sharing > len(phrases)
