"""Texts to classify become token ids of equal length, from bytes or any `tokenizer.json`."""

from __future__ import annotations

from pathlib import Path

import numpy as np
import pytest
from tokenizers import Tokenizer, models, pre_tokenizers, processors

from fedbus.data.dataset import load_dataset
from fedbus.data.errors import TextError
from fedbus.data.examples import with_classes, write_examples
from fedbus.data.preparing.text_examples import LabelledTexts, texts_to_classify
from fedbus.data.tokens import MAX_BYTES, MAX_TOKENS, PADDING, open_tokenizer, usual_length

WORDS = ("[PAD]", "[CLS]", "[SEP]", "[UNK]", "win", "a", "prize", "see", "you")


@pytest.fixture
def tokenizer_file(tmp_path: Path) -> Path:
    """Return a word tokenizer with BERT's special tokens, and with a maximum length as files from the hub have one."""
    tokenizer = Tokenizer(models.WordLevel({word: id_ for id_, word in enumerate(WORDS)}, unk_token="[UNK]"))
    tokenizer.pre_tokenizer = pre_tokenizers.Whitespace()
    tokenizer.post_processor = processors.BertProcessing(("[SEP]", 2), ("[CLS]", 1))
    tokenizer.enable_truncation(3)
    tokenizer.enable_padding(length=3)
    tokenizer.save(str(tmp_path / "tokenizer.json"))
    return tmp_path / "tokenizer.json"


def test_texts_are_cut_and_padded_between_special_tokens(tokenizer_file: Path, tmp_path: Path) -> None:
    texts = ["win a prize", "see you", " \n", None, "see you win a prize"]
    labels, users, rows = (
        ["spam", "ham", "ham", None, None],
        ["al", None, "", "bo", "bo"],
        [f"row {n}" for n in range(5)],
    )
    # A folder that contains a tokenizer.json is as good as the file.
    tokenizer = open_tokenizer(tokenizer_file.parent)
    examples = texts_to_classify(LabelledTexts(texts, labels, users, rows), tokenizer, tokens=5)
    assert examples.values.tolist() == [[1, 4, 5, 6, 2], [1, 7, 8, 2, PADDING], [1, 7, 8, 4, 2]]
    assert [(entry.id, entry.label, entry.user) for entry in examples.entries] == [
        ("row 0", "spam", "al"), ("row 1", "ham", None), ("row 4", None, "bo")
    ]  # fmt: skip
    assert [skipped.source for skipped in examples.skipped] == ["row 2", "row 3"]
    write_examples(tmp_path / "data", with_classes([examples])[0], name="n", licence="l")
    written = load_dataset(tmp_path / "data")
    assert (written.classes, written.labels.tolist()) == (("ham", "spam"), [1, 0, -1])
    assert str(written.manifest.form) == "texts of up to 5 tokens from a vocabulary of 9"
    np.testing.assert_array_equal(written.examples, examples.values)


def test_the_length_for_which_a_tokenizer_was_saved_does_not_cut_windows(tokenizer_file: Path) -> None:
    assert open_tokenizer(tokenizer_file).encode("see you win a prize").tolist() == [7, 8, 4, 5, 6]


def test_bytes_are_the_default_tokens() -> None:
    examples = texts_to_classify(
        LabelledTexts(["é\ud800", "abcdef"], ["a", "b"], [None] * 2, ["1", "2"]), open_tokenizer(), tokens=4
    )
    assert examples.values.tolist() == [[0xC3, 0xA9, ord("?"), PADDING], [*b"abcd"]]


def test_the_default_length_cuts_few_texts(tokenizer_file: Path) -> None:
    texts = ["a " * 20] * 97 + ["a " * 1_000] * 3
    assert usual_length(texts, open_tokenizer(tokenizer_file)) == 32
    assert usual_length(texts, open_tokenizer()) == 48
    assert usual_length(["a " * 1_000], open_tokenizer(tokenizer_file)) == MAX_TOKENS
    assert usual_length(["a " * 1_000], open_tokenizer()) == MAX_BYTES
    assert usual_length(["", None], open_tokenizer()) == 16


def test_texts_need_room_and_content(tokenizer_file: Path) -> None:
    tokenizer = open_tokenizer(tokenizer_file)
    with pytest.raises(TextError, match=r"2 tokens.* 2 special"):
        texts_to_classify(LabelledTexts(["a"], ["x"], [None], ["1"]), tokenizer, tokens=2)
    with pytest.raises(TextError, match="all texts are empty"):
        texts_to_classify(LabelledTexts(["", " "], ["x"] * 2, [None] * 2, ["1", "2"]), tokenizer, tokens=16)
