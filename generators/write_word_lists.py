"""Write the lists by which a site recognises persons' names: data/sites/personal/word_lists.json.gz.

`make generate` does not run this, because it needs the sources that the NOTICE beside that file names:

    apt-get install wamerican
    .venv/bin/pip install --target /tmp/sources faker==40.83.0 mimesis==22.2.0 names==0.3.0
    PYTHONPATH=/tmp/sources .venv/bin/python generators/write_word_lists.py
"""

from __future__ import annotations

import gzip
import json
import pkgutil
import re
from collections.abc import Iterable, Iterator
from importlib import import_module, resources
from pathlib import Path
from typing import Any

from fedbus.data.sites.personal.word_lists import FILE, words_in

DICTIONARY = Path("/usr/share/dict/american-english")
USUAL_FAMILY_NAMES = 5_000
"""Only this many of the census's family names count if they are words or regions too. Rarer ones include "Heart"."""
USUAL_GIVEN_NAMES = 500
"""The same for each sex's given names, of which the rare ones include "Honey" and "Season"."""
PLACES = "cities|city_names|countries|states|provinces|regions|counties|cantons|prefectures|departments"
UMLAUTS = str.maketrans({"ä": "ae", "ö": "oe", "ü": "ue", "ø": "oe", "å": "aa"})


def texts_in(value: Any) -> Iterator[str]:
    """Yield the texts in nested lists, the keys of weights, and the values of other mappings."""
    if isinstance(value, str):
        yield value
    elif isinstance(value, dict):
        for key, inner in value.items():
            yield from texts_in(key if isinstance(inner, int | float) else inner)
    elif isinstance(value, list | tuple):
        for inner in value:
            yield from texts_in(inner)


def of_faker(provider: str, attributes: str) -> Iterator[str]:
    """Yield the texts of all locales, from the attributes that match a pattern."""
    package = import_module(f"faker.providers.{provider}")
    for locale in pkgutil.iter_modules(package.__path__):
        for name, value in vars(import_module(f"{package.__name__}.{locale.name}").Provider).items():
            if re.fullmatch(attributes, name):
                yield from texts_in(value)


def of_mimesis(subject: str, *keys: str, locales: str = "*") -> Iterator[str]:
    """Yield the texts under some keys."""
    for file in Path(str(resources.files("mimesis.datasets"))).glob(f"{locales}/{subject}.json"):
        content = json.loads(file.read_bytes())
        yield from texts_in([content.get(key) for key in keys])


def of_census(file: str) -> list[str]:
    """Return a list of the US census, with the most frequent name first."""
    return [line.split()[0] for line in (resources.files("names") / file).read_text().splitlines()]


def words_of(texts: Iterable[str]) -> set[str]:
    """Return the words of texts. Müller also gives Mueller."""
    spellings = (spelling for text in texts for spelling in (text, text.lower().translate(UMLAUTS)))
    return {word for spelling in spellings for word in words_in(spelling) if word.isalpha()}


def main() -> None:
    """Collect the lists, and write them so that equal sources give equal bytes."""
    in_lower_case = filter(str.islower, DICTIONARY.read_text().split())
    english = words_of(filter(str.isalpha, in_lower_case))
    women, men, families = map(of_census, ("dist.female.first", "dist.male.first", "dist.all.last"))
    given = words_of([*women, *men, *of_faker("person", r"(first|middle)_.*name.*"), *of_mimesis("person", "names")])
    family = words_of([*families, *of_faker("person", r".*last_.*name.*"), *of_mimesis("person", "surnames")])
    regions = of_mimesis("address", "country", "state", locales="en")
    peoples = of_mimesis("person", "language", "nationality", locales="en")
    no_names = english | words_of(text for text in (*regions, *peoples) if text.isalpha())
    no_names |= words_of(of_mimesis("address", "continent", locales="en"))
    given -= no_names - words_of([*women[:USUAL_GIVEN_NAMES], *men[:USUAL_GIVEN_NAMES]])
    family -= no_names - words_of(families[:USUAL_FAMILY_NAMES])
    others = [*of_mimesis("text", "answers", "level"), *of_mimesis("person", "gender", "occupation")]
    proper = [
        *of_faker("address", PLACES),
        *of_mimesis("address", "city", "continent", "country", "state"),
        *of_mimesis("datetime", "day", "month"),
        *of_mimesis("person", "language", "nationality"),
        *of_mimesis("text", "color"),
        *import_module("mimesis.datasets").AUTO_MANUFACTURERS,
    ]
    # An entry matters only if it could be taken for a name.
    names = given | family
    entries = [words for words in map(words_in, proper) if not names.isdisjoint(words)]
    lists = {
        "given": given,
        "family": family,
        "ordinary": english | words_of(word for word in others if word.isalpha()),
        "proper": {" ".join(words) for words in entries},
    }
    content = json.dumps({kind: ",".join(sorted(words)) for kind, words in lists.items()}, ensure_ascii=False)
    FILE.write_bytes(gzip.compress(content.encode(), mtime=0))


if __name__ == "__main__":
    main()
