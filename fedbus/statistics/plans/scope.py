"""Resolve the names in a plan to derived variables, the sites' columns, or the site."""

from __future__ import annotations

import json
from collections.abc import Iterable, Mapping, Sequence
from dataclasses import replace
from graphlib import CycleError, TopologicalSorter

from fedbus.data.sites.merging import columns_by_name
from fedbus.data.sites.summary import Summary
from fedbus.data.tables.spellings import plain
from fedbus.data.wording import Note, listed, quoted
from fedbus.statistics.plans.columns import AFTER_APPROVAL, PlanColumn
from fedbus.statistics.plans.functions import value_of
from fedbus.statistics.plans.labels import Labeller
from fedbus.statistics.plans.mistakes import MistakeError, Mistakes, Place, located, nearest
from fedbus.statistics.plans.plan_file import Declaration, declared_names, read_section
from fedbus.statistics.plans.syntax import SITE, Node, parse
from fedbus.statistics.plans.values import Category, Value, condition, sorted_as_in_r
from fedbus.statistics.studies.expressions import Constant, Expression, SiteIndex
from fedbus.statistics.studies.limits import MAX_COLUMNS, MAX_NODES, MAX_TEXT
from fedbus.statistics.studies.plan import DeclaredColumn, PlanVariable
from fedbus.statistics.studies.plan_checks import PlanError, checked_size

_VARIABLES = Place(("variables",))


class Scope:
    """The variables of one plan. ``summaries`` lacks the sites that have sent none yet."""

    def __init__(self, summaries: Mapping[str, Summary], sites: Sequence[str], *, is_masked: bool, note: Note) -> None:
        self.sites = tuple(sites)
        self.is_masked = is_masked
        self.note = note
        self._summaries = summaries
        self._by_name = columns_by_name(summaries)
        self._usual_names = {
            plain(column.name): name for name, by_site in self._by_name.items() for column in by_site.values()
        }
        self._columns: dict[str, PlanColumn] = {}
        # None stands for a variable whose mistake is recorded, so that its uses add no further ones.
        self._values: dict[str, Value | None] = {}
        self.definitions: dict[str, str] = {}
        self._size = 0
        self._labeller = Labeller(self.without_categories)

    def declare(self, variables: Mapping[str, object], mistakes: Mistakes) -> None:
        """Resolve all entries of ``[variables]``, so that a misspelt one cannot go unnoticed."""
        entries = list(declared_names(variables))
        if len(entries) > MAX_COLUMNS:
            raise MistakeError(f"there are more than {MAX_COLUMNS} variables; delete unused ones", _VARIABLES)
        derived: dict[str, tuple[Node, str]] = {}
        corrections: dict[str, Node] = {}
        for written, content in entries:
            place = _VARIABLES / written
            name = self._usual(written)
            with mistakes.at(place):
                if name in self._values:
                    raise MistakeError(f"{name} is declared twice")
                self._values[name] = None
                declaration = read_section(Declaration, content, place, mistakes)
                if declaration.value is None:
                    self._values[name] = self._column(name, declaration)
                elif self._corrects_column(name, node := parse(declaration.value, place / "value")):
                    corrections[name] = node
                    # The summaries have the numbers before their correction.
                    accept = [*declaration.accept, "differences"]
                    self._values[name] = self._column(name, declaration.model_copy(update={"accept": accept}))
                elif declaration.model_fields_set - {"value", "label"}:
                    raise MistakeError("only label can go with value; declare its columns, or use factor(x, levels)")
                elif name in self._by_name:
                    raise MistakeError(f"{name} is a column already; give the derived variable another name")
                else:
                    derived[name] = node, declaration.label
        for name, node in corrections.items():
            with mistakes.at(node.place):
                self._values[name] = replace(self.value(node), label=self._named(name).label)
        self.definitions = {name: node.text for name, (node, _) in derived.items()}
        for name in self._in_order({name: node for name, (node, _) in derived.items()}, mistakes):
            node, label = derived[name]
            with mistakes.at(node.place):
                value = self.value(node)
                self._count(value.expression)
                self._values[name] = replace(value, label=label or name)

    def _corrects_column(self, name: str, value: Node) -> bool:
        """Return whether a value replaces the column of its name, depending on the site."""
        return name in map(self._usual, value.names()) and f"{SITE}()" in value.text

    def has(self, name: str) -> bool:
        """Return whether the plan declares a name, or a summary has it."""
        return self._usual(name) in self._values or self._usual(name) in self._by_name

    def parse(self, text: str, place: Place) -> Node:
        """Parse a text. If all of it is a variable's name, that needs no backticks."""
        is_name = text != SITE and self.has(text)
        return Node("name", text, Place(place.key, text)) if is_name else parse(text, place)

    def value(self, node: Node) -> Value:
        """Return the value of an expression, or raise MistakeError."""
        with located(node.place):
            if self.is_site(node):
                value = self._site()
            elif node.kind == "name":
                value = self._with_categories(self._usual(node.word))
            else:
                value = replace(value_of(node, self), label=self._labeller.label(node))
        return replace(value, text=node.text)

    def without_categories(self, node: Node) -> Value:
        """Return a value for its label or its missing values. A column may lack its categories then."""
        if node.kind != "name" or self.is_site(node):
            return self.value(node)
        with located(node.place):
            return self._named(self._usual(node.word))

    def variable(self, value: Value, expression: Expression, levels: tuple[str, ...] = ()) -> PlanVariable:
        """Return a value as sites get it, in the form that its role needs."""
        self._count(expression)
        return PlanVariable(text=value.text, label=value.label or value.text, expression=expression, levels=levels)

    def is_site(self, node: Node) -> bool:
        """Return whether a node means the row's site. Raise MistakeError if it may as well mean a column."""
        if node.calls("factor", "as.factor") and len(node.operands) == 1:
            return self.is_site(node.operands[0])
        if node.text == SITE and self._has_other_site():
            message = "site is also a variable here; write `site` in backticks for it, or site() for the study's site"
            raise MistakeError(message, node.place)
        return node.text in (SITE, f"{SITE}()")

    def cluster(self, node: Node) -> str:
        """Return the name of the column that marks a patient's rows. It needs no declaration."""
        name = self._usual(node.word)
        with located(node.place):
            if self.is_site(node):
                raise MistakeError("errors cannot be clustered by site; write + site, and compare sites with by_site")
            if node.kind != "name" or name in self.definitions:
                raise MistakeError("a cluster must be the name of a column")
            self._check_everywhere(name)
        return name

    def declared_column(self, name: str) -> DeclaredColumn:
        """Return the declaration of a column that the plan uses."""
        return self._columns[name].declared if name in self._columns else DeclaredColumn(name=name, type="id")

    def names_of_codes(self, columns: Iterable[str]) -> list[tuple[str, str]]:
        """Return the entries of ``StudyPlan.definitions`` for these columns, without those that are too long."""
        named = {name: self._columns[name].names_of_codes for name in columns if name in self._columns}
        texts = {name: json.dumps(names, ensure_ascii=False) for name, names in named.items() if names}
        return [(name, text) for name, text in texts.items() if len(text) <= MAX_TEXT]

    def rely_on_shown_values(self, value: Value) -> None:
        """Make levels of the values that the summaries show, if a number is a plain column."""
        for column in self._columns.values():
            if column.value.expression is value.expression:
                column.rely_on_shown_values()

    def with_uncertain_levels(self) -> list[str]:
        """Return the columns whose levels come from summaries that hide some cells."""
        return [name for name, column in self._columns.items() if column.may_lack_levels]

    def category_names(self) -> dict[str, list[str]]:
        """Return the printed name of each category, by column."""
        return {name: [each.name for each in column.value.categories] for name, column in self._columns.items()}

    def _usual(self, name: str) -> str:
        return self._usual_names.get(plain(name), plain(name))

    def _with_categories(self, name: str) -> Value:
        value = self._named(name)
        if name in self._columns and self._columns[name].lacks_categories:
            self._values[name] = None
            self._columns[name].rely_on_shown_values()
        return value

    def _named(self, name: str) -> Value:
        if not self.has(name):
            if name in ("T", "F"):
                return condition(Constant(value=float(name == "T")))
            no_summary = f"in [variables], and no site has sent a summary yet {AFTER_APPROVAL}"
            where = "at any site" if self._summaries else no_summary
            known = [*self._by_name, *(name for name, value in self._values.items() if value), SITE]
            raise MistakeError(f"there is no column {quoted(name)} {where}{nearest(name, known)}")
        if name not in self._values:
            self._values[name] = None
            self._values[name] = self._column(name, Declaration())
        value = self._values[name]
        if value is None:
            raise MistakeError
        return value

    def _column(self, name: str, declaration: Declaration) -> Value:
        self._check_everywhere(name)
        self._columns[name] = PlanColumn(name, declaration, self._by_name.get(name, {}))
        return replace(self._columns[name].value, label=declaration.label or name)

    def _check_everywhere(self, name: str) -> None:
        lacking = [site for site in self._summaries if site not in self._by_name.get(name, {})]
        if not lacking:
            return
        if name not in self._by_name:
            raise MistakeError(f"there is no column {quoted(name)} at any site{nearest(name, self._by_name)}")
        raise MistakeError(
            f'the column {quoted(name)} is missing at {listed(lacking)}; rename it there with --map "OLD={name}", or '
            "leave out the column or these sites"
        )

    def _has_other_site(self) -> bool:
        """Return whether a variable named site may be more than the name of each site, such as a tumour's place."""
        name = self._usual(SITE)
        if name not in self._by_name:
            return name in self._values
        shown = [column for column in self._by_name[name].values() if column.shows_values]
        words = {word for column in shown for word in column.frequent or ()}
        has_one_each = all(len(column.frequent or ()) == 1 and not column.hidden for column in shown)
        return not (shown and has_one_each and len(words) == len(shown))

    def _site(self) -> Value:
        if self.is_masked:
            raise MistakeError(
                "with secure aggregation, the site cannot be a value, because that shows its own sums; "
                "write + site in a formula, or choose the run's sites with --sites"
            )
        categories = tuple(Category(self.sites.index(site), site, site) for site in sorted_as_in_r(self.sites))
        return Value("factor", SiteIndex(), label=SITE, categories=categories)

    def _count(self, expression: Expression) -> None:
        """Enforce the limits as the plan grows, because variables that use each other can double it at each step."""
        if self._size > MAX_NODES:
            raise MistakeError
        try:
            self._size = checked_size([expression], self._size)
        except PlanError:
            self._size = MAX_NODES + 1
            raise

    def _in_order(self, derived: Mapping[str, Node], mistakes: Mistakes) -> list[str]:
        """Return the derived variables, each after those that it uses."""
        uses = {name: sorted(derived.keys() & map(self._usual, node.names())) for name, node in derived.items()}
        try:
            return list(TopologicalSorter(uses).static_order())
        except CycleError as error:
            cycle = error.args[1][::-1]
            mistakes.add(f"{cycle[0]} is derived from itself ({' -> '.join(cycle)})", _VARIABLES / cycle[0])
            return []
