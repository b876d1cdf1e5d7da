"""Messages name what a guess about the columns of a table has left out or taken in, and the option that changes it."""

from __future__ import annotations

import pytest

from fedbus.data.errors import PreparationError, QuestionError
from tests.unit.data.tables.prepared import prepared


def rows(line, count=60):
    return "".join(f"{line(at)}\n" for at in range(count))


TUMOURS = rows(lambda at: f"{8_000 + at**3},{'MB'[at % 2]},{at % 7}.5,0.{at}1")
CONNECTIONS = rows(lambda at: f"{at % 5},{('tcp', 'udp')[at % 2]},0.{at}1,attack{at % 22},{at % 9}")
RATINGS = rows(lambda at: f"{at % 13},{at % 17},{1 + at % 5},{880_000_000 + at**3}")
CHARGES = "age,region,charges\n" + rows(lambda at: f"{20 + at % 9},{('north', 'south')[at % 2]},{at**2}.5")


@pytest.mark.parametrize(
    ("table", "example"),
    [
        (TUMOURS, "'column 2' with 2 values ('M', 'B'), or --label 'column 4'"),
        (CONNECTIONS, "'column 4' with 22 values ('attack0', 'attack1', 'attack2', …)"),
        (RATINGS, "'column 3' with 5 values ('1', '2', '3', …)"),
        (CHARGES, "'charges' with 60 values"),
    ],
    ids=["behind an id", "before a score", "before a time", "last"],
)
def test_the_question_for_the_label_shows_the_likeliest_column(table, example, tmp_path):
    with pytest.raises(QuestionError) as asked:
        prepared(table, tmp_path)
    assert f"for example --label {example}" in asked.value.hint


def test_further_columns_of_texts_are_named(tmp_path):
    table = "label,title,body,by\n" + rows(lambda at: f"{at % 2},{'a title ' * 5}{at},{'a body ' * 9}{at},Ann {at}b")
    assert (
        "the texts are those of title; left out: body, by; "
        "to read another column instead, add --text body --label label"
    ) in prepared(table, tmp_path).notes
    assert not any("left out" in note for note in prepared(table, tmp_path, text="body", label="label").notes)


def test_an_input_that_may_be_an_id_is_a_warning(tmp_path):
    def warnings(table, **options):
        return [note for note in prepared(table, tmp_path, **options).notes if "may be an id" in note]

    assert warnings(TUMOURS, label="column 2") == [
        "warning: column 1 may be an id, but is used as an input; to leave it out, add --without 'column 1'"
    ]
    assert not warnings(TUMOURS, label="column 2", without=["column 1"])
    assert not warnings(RATINGS, label="column 3")
    table = "Sample Number,Atomic Number,label\n" + rows(lambda at: f"{at % 25},{at % 7},{at % 2}")
    assert [note.split(" may")[0] for note in warnings(table)] == ["warning: Sample Number"]


def test_unknown_held_out_classes_name_the_command_that_skips_them(tmp_path):
    with pytest.raises(PreparationError) as refused:
        prepared("a,label\n1,x\n2,y\n", tmp_path, held_out="a,label\n1,x\n2,z\n")
    assert f"fedbus data prepare {tmp_path / 'other.csv'} --like users -o held_out" in refused.value.hint
