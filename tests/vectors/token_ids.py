"""Texts and the token ids that they become, for the encoder in TypeScript."""

from __future__ import annotations

import json
import tempfile
from pathlib import Path

from tokenizers import Tokenizer, models, normalizers, pre_tokenizers, processors

from fedbus.data.tokens import open_tokenizer

LENGTH = 12
"""Tokens of a text. Some of the texts are longer."""
TEXTS = (
    "Free prize!",
    "See you at noon, Élodie.",
    "  two\tblanks  ",
    "naïve 漢字 🎁",
    "unaffable unknown unaffable unknown unaffable unknown",
    "a b c d e f g h i j k l m n",
    "[SEP] is a token",
)
WORDS = "free prize see you at noon two blanks naive is a token un able un ##aff ##able ##known ! . ,"


def token_cases() -> list[dict[str, object]]:
    """Return tokenizers with the ids of texts. The first has none: its tokens are bytes."""
    with tempfile.TemporaryDirectory() as folder:
        file = Path(folder) / "tokenizer.json"
        cases: list[dict[str, object]] = [_case(None)]
        for tokenizer in (_like_bert(), _like_roberta()):
            tokenizer.save(str(file))
            cases.append(_case(file))
    return cases


def _case(file: Path | None) -> dict[str, object]:
    ids = open_tokenizer(file).encode_texts(TEXTS, LENGTH)
    return {
        "tokenizer": None if file is None else json.loads(file.read_text()),
        "length": LENGTH,
        "texts": TEXTS,
        "ids": ids.tolist(),
    }


def _like_bert() -> Tokenizer:
    """Return a tokenizer of words and their parts. Like those on the hub, it has a length of its own."""
    letters = "abcdefghijklmnopqrstuvwxyz"
    names = ["[PAD]", "[UNK]", "[CLS]", "[SEP]", *letters, *(f"##{letter}" for letter in letters), *WORDS.split()]
    vocabulary = {name: id_ for id_, name in enumerate(dict.fromkeys(names))}
    tokenizer = Tokenizer(models.WordPiece(vocabulary, unk_token="[UNK]"))
    tokenizer.normalizer = normalizers.BertNormalizer()
    tokenizer.pre_tokenizer = pre_tokenizers.BertPreTokenizer()
    tokenizer.post_processor = processors.TemplateProcessing(
        single="[CLS] $A [SEP]", special_tokens=[("[CLS]", vocabulary["[CLS]"]), ("[SEP]", vocabulary["[SEP]"])]
    )
    tokenizer.add_special_tokens(["[PAD]", "[UNK]", "[CLS]", "[SEP]"])
    tokenizer.enable_truncation(5)
    tokenizer.enable_padding(length=5)
    return tokenizer


def _like_roberta() -> Tokenizer:
    """Return a tokenizer whose tokens are bytes and sequences of them."""
    names = ["<s>", "<pad>", "</s>", "<unk>", *sorted(pre_tokenizers.ByteLevel.alphabet()), "ee", "Ġt", "no", "noo"]
    vocabulary = {name: id_ for id_, name in enumerate(names)}
    tokenizer = Tokenizer(models.BPE(vocabulary, [("e", "e"), ("Ġ", "t"), ("n", "o"), ("no", "o")], unk_token="<unk>"))
    tokenizer.pre_tokenizer = pre_tokenizers.ByteLevel(add_prefix_space=False)
    tokenizer.post_processor = processors.RobertaProcessing(("</s>", 2), ("<s>", 0), add_prefix_space=False)
    tokenizer.add_special_tokens(["<s>", "<pad>", "</s>", "<unk>"])
    return tokenizer
