"""How the gateway reads the form for a run with visitors, and the owner's page."""

from __future__ import annotations

import shlex

import pytest

from fedbus.dashboard.control.embedding import MAX_OWNER, EmbeddingPage
from fedbus.dashboard.forms.visitors import VisitorForm

PAGE = {"address": "shop.example", "owner": "x" * MAX_OWNER, "gateway": "https://fl.example/"}


@pytest.mark.parametrize(
    ("typed", "option"),
    [
        (" billing, delivery, ", "billing,delivery"),
        ("billing,\r\n\r\nit's late\r\n", "billing,it's late"),
        ("請求、配送", "請求,配送"),
        ("16:9\n4:3", "16:9,4:3"),
        ("a, b\nc", '{"a, b": "", "c": ""}'),
        ("Rückgabe: zu groß, kaputt\nLob\tdanke", '{"Rückgabe": "zu groß, kaputt", "Lob": "danke"}'),
    ],
)
def test_command_and_request_have_the_classes_that_were_typed(typed: str, option: str) -> None:
    form = VisitorForm(examples="texts", classes=typed)
    assert form.problems() == {}
    assert form.request().draft.as_tables()["sources"]["classes"] == (option,)
    assert option in shlex.split(form.command())


@pytest.mark.parametrize(
    "typed", ["", "classes.txt", "a\nb\na", "a\nA", "1,2", ":\nb", "a: a bird\nb", "a," + "b" * 999]
)
def test_unusable_classes_are_found_before_the_build(typed: str) -> None:
    assert VisitorForm(examples="photos", classes=typed, visitors="0").problems().keys() == {"classes", "visitors"}


@pytest.mark.parametrize("wrong", [{}, {"address": "*"}, {"owner": "x" * (MAX_OWNER + 1)}, {"policy": "javascript:a"}])
def test_a_problem_of_the_page_names_its_field(wrong: dict[str, str]) -> None:
    assert EmbeddingPage(**PAGE | wrong).problems().keys() == wrong.keys()


def test_the_owner_is_warned_if_visitors_cannot_reach_the_gateway() -> None:
    def warning(**changes: str) -> str:
        return EmbeddingPage(**PAGE | changes).warning()

    assert warning() == warning(gateway="http://127.0.0.1:8700/", address="localhost:8000") == ""
    assert "Only this machine" in warning(gateway="http://127.0.0.1:8700/")
    assert "https page" in warning(gateway="http://fl.example/")


@pytest.mark.parametrize(("address", "problems"), [("shop.example", {"address"}), ("localhost:8000", set())])
def test_the_forms_undefended_run_is_only_for_a_local_page(address: str, problems: set[str]) -> None:
    assert set(EmbeddingPage(**PAGE | {"address": address}, is_trial=True).problems()) == problems
