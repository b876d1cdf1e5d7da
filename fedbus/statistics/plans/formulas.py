"""Turn a model's formula into a regression: its outcome, its terms, and the terms that have other roles."""

from __future__ import annotations

from fedbus.data.wording import quoted, short
from fedbus.statistics.plans.factors import as_factor
from fedbus.statistics.plans.functions import ROLES
from fedbus.statistics.plans.mistakes import MistakeError, Mistakes, Place, each, located, nearest
from fedbus.statistics.plans.outcomes import read_outcome
from fedbus.statistics.plans.plan_file import RegressionSection
from fedbus.statistics.plans.scope import Scope
from fedbus.statistics.plans.syntax import Node, parse
from fedbus.statistics.plans.terms import Expansion, Term
from fedbus.statistics.plans.values import Value, joined
from fedbus.statistics.studies.conditions import varies
from fedbus.statistics.studies.expressions import Expression
from fedbus.statistics.studies.limits import MAX_MODEL_COEFFICIENTS
from fedbus.statistics.studies.models.design import design_width, term_name
from fedbus.statistics.studies.plan import PlanTerm, PlanVariable, Regression


def parse_formula(text: str, section: Place) -> Node:
    """Return a node whose two operands are a formula's sides."""
    node = parse(text, section / "formula")
    if not node.joins("~") or len(node.operands) != 2:
        raise MistakeError("a formula reads outcome ~ terms, with one ~", node.place)
    return node


def input_variable(value: Value, scope: Scope) -> PlanVariable:
    """Return a value as a number, or as a factor with its levels."""
    variable = scope.variable(value, value.indices(), value.levels)
    check_varies(value.text, variable.expression)
    return variable


def check_varies(text: str, expression: Expression) -> None:
    """Refuse an expression without a column, which is usually a name in the wrong quotes."""
    if not varies(expression):
        raise MistakeError(f"{short(text)} is the same in all rows; write a column's name plainly, or in backticks")


class ModelFormula:
    """A formula's ``regression``, and the ``values`` of its inputs by their texts. It can raise MistakeError."""

    def __init__(self, section: RegressionSection, place: Place, scope: Scope) -> None:
        formula = parse_formula(section.formula, place)
        self.left_side, right_side = formula.operands
        self.values: dict[str, Value] = {}
        self._scope = scope
        self._is_survival = self.left_side.calls("Surv")
        self._has_site = False
        self._terms: dict[Term, PlanTerm] = {}
        self._offsets: list[Value] = []
        self._strata: list[PlanVariable] = []
        self._clusters: set[str] = set()
        with Mistakes() as mistakes:
            with mistakes.at():
                outcome = read_outcome(self.left_side, section.family, place, scope)
            with mistakes.at(place / "formula"):
                self._add_terms(Expansion(right_side))
            if section.cluster is not None:
                with mistakes.at():
                    self._clusters.add(scope.cluster(scope.parse(section.cluster, place / "cluster")))
        if len(self._clusters) > 1:
            raise MistakeError("a model can have only one cluster", place / "formula")
        self.regression = Regression(
            text=formula.text,
            family=outcome.family,
            outcome=outcome.variable,
            event=outcome.event,
            terms=tuple(self._terms.values()),
            offset=self._offset(),
            has_site_intercepts=self._has_site and not self._is_survival,
            strata=tuple(self._strata),
            cluster=next(iter(self._clusters), None),
        )

    def compared_term(self, node: Node) -> int:
        """Return the index of the term that ``by_site`` names."""
        if self._scope.is_site(node):
            raise MistakeError("name the term whose effect each site estimates, such as the treatment")
        wanted = Expansion(node).terms
        if len(wanted) != 1 or wanted[0] not in self._terms:
            names = map(term_name, self._terms.values())
            raise MistakeError(f"the formula has no term {quoted(node.text)}{nearest(node.text, names)}")
        for variables, term in self._terms.items():
            if wanted[0] < variables:
                raise MistakeError(
                    f"{node.text} has no single effect, because it is part of {term_name(term)}; compare the sites in "
                    "a model without this interaction"
                )
        return [*self._terms].index(wanted[0])

    def _add_terms(self, expansion: Expansion) -> None:
        each(lambda term: self._add_term(term, expansion), expansion.terms)
        self._drop_absorbed_terms()
        width = design_width([*self._terms.values()])
        if width > MAX_MODEL_COEFFICIENTS:
            raise MistakeError(
                f"the model has {width:,} coefficients, more than {MAX_MODEL_COEFFICIENTS}; merge categories, or "
                "leave out terms"
            )
        if self._is_survival and not self._terms:
            raise MistakeError(
                "Cox's model needs a term besides site and strata; for survival alone, write [curves.NAME]"
            )

    def _drop_absorbed_terms(self) -> None:
        """Drop the terms for which R prints NA, because they are strata too. The others keep their coding."""
        texts = {stratum.text for stratum in self._strata}
        expressions = {stratum.expression for stratum in self._strata}
        for key, term in list(self._terms.items()):
            if all(variable.text in texts or variable.expression in expressions for variable in term.variables):
                del self._terms[key]
                self._scope.note(f"{term_name(term)} has no coefficient in a model whose strata absorb it")

    def _add_term(self, term: Term, expansion: Expansion) -> None:
        nodes = expansion.nodes_of(term)
        if len(nodes) == 1 and self._scope.is_site(nodes[0]):
            self._has_site = True
        elif len(nodes) == 1 and nodes[0].calls(*ROLES):
            with located(nodes[0].place):
                self._add_role(nodes[0])
        else:
            variables = each(self._input, nodes)
            with_reference = tuple(
                index
                for index, variable in enumerate(variables)
                if variable.levels and expansion.needs_reference(term, variable.text)
            )
            self._terms[term] = PlanTerm(variables=tuple(variables), with_reference=with_reference)

    def _input(self, node: Node) -> PlanVariable:
        with located(node.place):
            if self._scope.is_site(node):
                raise MistakeError('site cannot be in an interaction; for each site\'s effect, add by_site = "TERM"')
            if node.text == self.left_side.text:
                raise MistakeError("the outcome cannot also be a term")
            value = self.values[node.text] = self._scope.value(node)
            variable = input_variable(value, self._scope)
            if len(variable.levels) == 1:
                raise MistakeError(f"{node.text} has only the level {quoted(value.levels[0])}; list all in [variables]")
        if value.kind == "date":
            return variable.model_copy(update={"label": f"{variable.label} in days"})
        return variable

    def _add_role(self, node: Node) -> None:
        scope = self._scope
        if node.calls("cluster"):
            self._clusters.add(scope.cluster(node.only_argument()))
        elif node.calls("offset"):
            value = scope.value(node.only_argument())
            self._offsets.append(Value("number", value.as_number(), value.text))
        elif not self._is_survival:
            raise MistakeError("strata() needs the outcome Surv(time, event); write the variable as a plain term")
        elif any(node.tags) or not node.operands:
            raise MistakeError("strata() takes only variables, as in strata(sex, stage)")
        else:
            # Each site has its own baseline hazard anyway.
            values = each(scope.value, [operand for operand in node.operands if not scope.is_site(operand)])
            self._strata += [input_variable(as_factor(value, scope), scope) for value in values]

    def _offset(self) -> PlanVariable | None:
        if not self._offsets:
            return None
        total = joined("+", [value.expression for value in self._offsets])
        text = " + ".join(value.text for value in self._offsets)
        return self._scope.variable(Value("number", total, text), total)
