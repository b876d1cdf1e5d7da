"""Read what a column's header suggests about its cells. A header alone withholds nothing."""

from __future__ import annotations

import re
from enum import Enum, auto
from itertools import pairwise

from fedbus.data.sites.personal.word_lists import word_set, words_in
from fedbus.data.tables.spellings import words_of

_NAMES = word_set("name names nm nom nombre nome naam navn namn nimi nazwa név ime isim")
_OF_PERSONS = word_set(
    "surname forename firstname lastname fullname fname lname mname nickname vorname nachname familienname "
    "geburtsname zuname prénom apellido apellidos cognome sobrenome apelido voornaam achternaam fornavn etternavn "
    "efternavn förnamn efternamn etunimi sukunimi imię nazwisko jméno příjmení vezetéknév keresztnév soyad soyadı "
    "имя фамилия фио отчество 姓名 氏名 이름 성명"
)
"""Words that by themselves mean the name of a person."""
_PERSONS = word_set(
    "pt pat patient patienten paciente paziente person subject participant client customer member employee child "
    "mother father parent spouse partner kin nok guardian contact kontakt physician doctor surgeon nurse gp arzt "
    "médecin médico owner clinician provider therapist relative caregiver by"
)
_PARTS = word_set("first last middle given family full maiden birth completo complet famille f l s of de du del next")
"""Words that say which name of a person a column has."""
_PHONE = re.compile(
    r"\b(?:tel|tlf|ph|mob|cell|fax|handy|gsm|movil|celular|cellulare|portable|contact|kontakt)\b|phone|telefo|mobil|"
    r"rufnummer|\btel(?:no|nr)|puhelin|телефон|电话|電話|전화"
)
_ADDRESS = re.compile(
    r"\baddr|ad+ress?e?\b|street|strasse|anschrift|direccion|domicil|indirizzo|endereco|morada|osoite|straat|ulica|"
    r"\b(?:rue|calle)\b|адрес|地址|住所|주소"
)
_THINGS = word_set(
    "city town county state country region district province village municipality borough neighborhood neighbourhood "
    "place location area site centre center hospital clinic ward school college university station airport origin "
    "dest destination stadt ort wohnort land kreis klinik ville pays ciudad provincia città comune cidade "
    "company firm brand make maker manufacturer model car product team club drug medication species genus breed "
    "variety cultivar organism diagnosis disease syndrome procedure method test scale storm hurricane color colour "
    "language race ethnicity title"
)
"""Things that are often named after persons."""
_MEASURES = word_set(
    "time timestamp ts date datetime epoch created updated at amount sum total price cost value revenue sales income "
    "gross profit assets budget cap volume gdp gnp pop population count bytes size code snomed ndc ean gtin upc "
    "isbn barcode fips geoid tract"
)
"""Numbers that often have as many digits as a phone number."""


class Topic(Enum):
    """What a header speaks of."""

    NAME = auto()
    PERSON = auto()
    PHONE = auto()
    ADDRESS = auto()
    THING = auto()
    MEASURE = auto()


def topics_of(header: str) -> set[Topic]:
    """Return the topics of a header. `V3` has none, and `contact` has two."""
    text = " ".join(words_in(re.sub(r"\d+", " ", words_of(header))))
    words = {part for word in text.split() for part in _parts_of(word)}
    others = words - _NAMES
    is_of_person = others <= _PERSONS | _PARTS
    # The last word decides: `referring_doctor` has doctors, and `doctor_grade` has not.
    last_word = "".join([word for word in text.split() if word not in _NAMES][-1:])
    says_whose = any(whose in _PERSONS | _PARTS and word in _NAMES for whose, word in pairwise(text.split()))
    found = {
        Topic.NAME: bool(words & _OF_PERSONS or (words & _NAMES and is_of_person) or says_whose),
        Topic.PERSON: bool(words and is_of_person) or last_word in _PERSONS,
        Topic.PHONE: _PHONE.search(text) is not None,
        Topic.ADDRESS: _ADDRESS.search(text) is not None,
        Topic.THING: bool(words & _THINGS),
        Topic.MEASURE: bool(words & _MEASURES),
    }
    return {topic for topic, is_found in found.items() if is_found}


def _parts_of(word: str) -> tuple[str, ...]:
    """Divide a word such as `ptname` or `Patientenname`."""
    for name in _NAMES:
        if word.endswith(name) and word.removesuffix(name) in _PERSONS | _THINGS:
            return word.removesuffix(name), name
    return (word,)
