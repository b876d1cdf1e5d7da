"""Name the cases in which cells allow two readings, so that a site refuses their column until the analyst has chosen.

The texts are fixed, and so quote no cell. ``fedbus.data.questions`` has the evidence for each.
"""

from __future__ import annotations

from collections.abc import Sequence
from typing import Literal, NamedTuple

from fedbus.data.wording import quoted

Acceptable = Literal[
    "spellings",
    "dashes",
    "none",
    "NA",
    "thousands",
    "minus",
    "labelled_number",
    "placeholders",
    "codes",
    "differences",
    "single_rows",
]
"""The questions for which a schema can accept the usual reading."""
Question = Literal[Acceptable, "years", "labels", "dates", "zones", "mixed", "damaged", "header", "bounds"]
Ids = Literal["named", "plain", "guessed", "none"]
"""A site's ids of persons: under a header such as `patient_id`, under a vaguer one, only suspected, or absent."""


class Wording(NamedTuple):
    """A question's cause, and how a plan and a schema answer it.

    Each has ``{column}`` for the column's name. An answer can also have its ``{key}`` in a plan, and its ``{codes}``.
    """

    cause: str
    in_plan: str
    in_schema: str

    def answer(self, column: str, codes: Sequence[float] = (), *, in_plan: bool) -> str:
        """Return what the analyst or the site has to do."""
        numbers = ", ".join(f"{code:.15g}" for code in codes) or "CODE"
        template = self.in_plan if in_plan else self.in_schema
        answer = template.format(column=quoted(column), key=plan_key(column), codes=numbers)
        return f"{answer} The site's log names the CODE." if "{codes}" in template and not codes else answer

    def in_full(self, column: str, sites: str, *, in_plan: bool) -> str:
        """Return the cause at some sites, and the answer."""
        return f"At {sites}, {self.cause.format(column=quoted(column))}. {self.answer(column, in_plan=in_plan)}"


def plan_key(column: str) -> str:
    """Return a column's name as a key of TOML."""
    # Imported here, because every process loads this module, and few give such advice.
    import tomlkit

    return tomlkit.key(column).as_string()


def value_line(column: str, formula: str) -> str:
    """Return the line of a plan that computes a column by a formula."""
    import tomlkit

    # Between single quotes, the formula's own quotes need no backslashes.
    value = tomlkit.string(formula, literal=formula.isprintable() and "'" not in formula)
    return f"{plan_key(column)} = {{ value = {value.as_string()} }}"


def _of_marks(mark: str, question: str, similar: str, meaning: str) -> Wording:
    as_value = "If it is a category, list it in categories. If it means 0 or no, the site replaces it with --map"
    return Wording(
        f"{{column}} has a mark such as {similar}, which may mean {meaning} instead of a missing value",
        f'If it means a missing value, add missing = ["{mark}"] to {{column}} under [variables]. {as_value}.',
        f'If it means a missing value, add "accept": ["{question}"] to {{column}} in the schema. {as_value}.',
    )


def _of_numbers(question: str, cause: str, reading: str) -> Wording:
    otherwise = "Otherwise the site has to correct these cells; its log names them."
    return Wording(
        cause,
        f"If {reading}, add range = [LOW, HIGH] with the valid numbers to {{column}} under [variables]. {otherwise}",
        f'If {reading}, add "accept": ["{question}"] to {{column}} in the schema. {otherwise}',
    )


def _for_site(cause: str, remedy: str) -> Wording:
    advice = f"The site has to {remedy}; its log names the cells."
    return Wording(cause, advice, advice)


_ADD_IDS = (
    "The site adds a column patient_id, or names its own with --map OWN=patient_id; its log has any that it suspects. "
    "If each row there is another person,"
)
WORDINGS: dict[Question, Wording] = {
    "spellings": Wording(
        "{column} has words that differ only in case, or codes that differ only in zeros",
        'If they mean the same, add spellings = "merge" to {column} under [variables]. Otherwise list each, as in '
        'categories = ["AA", "Aa", "aa"], or under missing.',
        'If they mean the same, add "accept": ["spellings"] to {column} in the schema. Otherwise list each there.',
    ),
    "dashes": _of_marks("-", "dashes", "- or --", "negative, none or 0"),
    "none": _of_marks("none", "none", "none or nil", "no or 0"),
    "NA": _of_marks("NA", "NA", "NA or null", "a category"),
    "thousands": _of_numbers(
        "thousands", "{column} has numbers such as 1,234 that may be fractions", "they are thousands"
    ),
    "minus": _of_numbers(
        "minus", "{column} has cells such as 65- or (5) that may not be negative", "they are negative"
    ),
    "labelled_number": Wording(
        "{column} has a code with a value label, which may not be a measurement",
        "If it means a missing value, add missing = [CODE] to {column} under [variables]. Otherwise add "
        "range = [LOW, HIGH] with the valid numbers. The site's log names the code.",
        'If it means a missing value, add "gap_codes": [CODE] to {column} in the schema. Otherwise add '
        '"accept": ["labelled_number"]. The site\'s log names the code.',
    ),
    "codes": Wording(
        "{column} has a number far from its others, which may be a code for a missing value",
        "If it means a missing value, add under [variables]: {key} = {{ missing = [{codes}] }}. If it is a real value, "
        'add: {key} = {{ accept = ["codes"] }}.',
        'If it means a missing value, add "gap_codes": [{codes}] to {column} in the schema. If it is a real value, add '
        '"accept": ["codes"].',
    ),
    "differences": Wording(
        "{column} differs so much between the sites that they may use other units or codes",
        'If the sites really differ so, add under [variables]: {key} = {{ accept = ["differences"] }}.',
        'If the sites really differ so, add "accept": ["differences"] to {column} in the schema.',
    ),
    "single_rows": Wording(
        "persons may have several rows, but no column names them, so the intervals could be far too narrow",
        f'{_ADD_IDS} add under [variables]: {{key}} = {{{{ accept = ["single_rows"] }}}}.',
        f'{_ADD_IDS} add "accept": ["single_rows"] to {{column}} in the schema.',
    ),
    "years": Wording(
        "{column} has two-digit years, whose century is unclear",
        # An example with real dates would be pasted, and move the dates beyond it by a century.
        "Add range = [YYYY-MM-DD, YYYY-MM-DD] to {column} under [variables], with its earliest and latest possible "
        "date. They must be less than 100 years apart.",
        'Add "last": "YYYY-MM-DD" to {column} in the schema, with its latest possible date.',
    ),
    "placeholders": Wording(
        "{column} has dates such as 1899-12-30, which programs write for a missing one",
        'Add range = [YYYY-MM-DD, YYYY-MM-DD] and misfits = "missing" to {column} under [variables], with its earliest '
        "and latest possible date.",
        'If they are real, add "accept": ["placeholders"] to {column} in the schema. Otherwise the site empties them '
        "with --map; its log names them.",
    ),
    "labels": Wording(
        "{column} has value labels that give its codes another meaning",
        'Declare {column} under [variables] with the labels of all sites, as in categories = ["Alive", "Dead"], and '
        'without a type. If other sites have only codes, name both, as in {{ 1 = "Dead", Dead = "Dead" }}. As an event '
        'or a condition, compare it with a name, as in == "Dead".',
        'List the labels of {column} in the schema instead of its codes, as in "categories": ["Female", "Male"].',
    ),
    "bounds": Wording(
        "{column} has cells such as <0.5 or >20, which only limit a value",
        "To count each as its limit, add under [variables]: {key} = {{ bounds = true }}. That narrows the spread, so "
        "if they are many, analyse bands of cut() with the limits inside the outer ones.",
        "The site replaces each with a number, with --map.",
    ),
    "dates": _for_site("{column} does not have dates in a known notation", "write these dates as 2024-05-31"),
    "zones": _for_site(
        "{column} has dates that a time zone seems to have moved to the evening before",
        "write these dates as 2024-05-31",
    ),
    "mixed": _for_site(
        "{column} mixes notations, such as two orders of day and month, or percentages and fractions",
        "write all its cells in one notation, with dates as 2024-05-31",
    ),
    "damaged": _for_site("{column} has cells that have lost letters or digits", "export it again, as text in UTF-8"),
    "header": _for_site("{column} may mean either of two columns", "give them different names"),
}
