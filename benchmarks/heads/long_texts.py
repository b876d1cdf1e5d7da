"""Compare ways to classify texts that are too long for the model: ``python -m benchmarks.heads.long_texts FOLDER``.

The folder has clones of the data sets' repositories; a missing one is named. Figures are percentages of right
predictions. A letter is a real request behind a greeting that a language model has written. The encoder runs in torch.
browser_client/src/texts/pieces.ts has the chosen way: sentences, and the strongest evidence.

With mean logits, the greeting drowns the request, and longer pieces mix the two. Training keeps the first 128 tokens,
because training on the sentence that best fits the label gets at most a fifth of the letters right.
"""

from __future__ import annotations

import argparse
import re
from collections.abc import Callable, Sequence
from functools import cache
from pathlib import Path

import numpy as np
import torch
from scipy.special import softmax

from benchmarks.heads.sources import ARTICLES, SOURCES, TEXT_ENCODER, Example
from fedbus.agents.core.learning.class_sums import ClassSums, unit_rows
from fedbus.agents.core.learning.integer_sums import Floats
from fedbus.artifacts.sources.text_models import load_text_classifier
from fedbus.class_sums.discriminant import solve_head
from fedbus.data.tokens import PADDING, open_tokenizer

TOKENS, SPECIAL_TOKENS, MAX_PIECES = 128, 2, 32
ANSWERS_PER_CLASS = 5
TESTED_LETTERS, TESTED_ARTICLES = 120, 60
GREETING = (
    "Dear Sir or Madam, I hope that this letter finds you well.",
    "I have been with you for more than eleven years now, and have always paid on time.",
    "First of all, let me thank your whole team for the friendly help last spring.",
    "My wife and I have often recommended you to our friends and neighbours.",
    "I am sorry to trouble you at such a busy time of the year.",
    "I tried to call on Monday, but nobody picked up, so I am writing instead.",
    "Please forgive the length of this message, as I am not used to computers.",
    "We have just come back from a visit to our daughter, who lives by the sea.",
    "I know that you get a great many letters, and I appreciate your patience.",
    "Your colleague was kind enough to give me this address.",
    "I trust that you and your families had a pleasant holiday.",
    "Until now I have never had any reason to write to you.",
)
CLOSING = "Thank you in advance for your help. Yours faithfully, Sam Taylor"
DIFFERENT_GREETINGS, FEWEST_SENTENCES = 12, 8

RULES: dict[str, Callable[[Floats], Floats]] = {
    "mean logits": lambda logits: logits.mean(axis=0),
    "mean probabilities": lambda logits: softmax(logits, axis=1).mean(axis=0),
    "surest piece": lambda logits: softmax(logits, axis=1).max(axis=0),
    "strongest evidence": lambda logits: (logits - logits.mean(axis=1, keepdims=True)).max(axis=0),
}
"""Each turns logits [pieces, classes] into a score for each class."""


class Reader:
    """Divides texts, and computes their features."""

    def __init__(self) -> None:
        self._tokenizer = open_tokenizer(Path(TEXT_ENCODER))
        self._encoder = load_text_classifier(TEXT_ENCODER, classes=["0", "1"]).module.eval()
        self._encoder.head = torch.nn.Identity()
        self._remembered = cache(self._encode)

    def _encode(self, text: str) -> Floats:
        ids = self._tokenizer.encode_texts([text], TOKENS)
        batch = torch.from_numpy(ids[ids != PADDING]).long()[None]
        with torch.no_grad():
            return np.asarray(self._encoder(batch)[0].numpy(), np.float64)

    def features(self, texts: Sequence[str]) -> Floats:
        """Return the features of the beginning of each text."""
        return unit_rows(np.array([self._remembered(text) for text in texts]))

    def pieces(self, text: str, *, joined: bool) -> list[str]:
        """Return the sentences. With ``joined``, or if they are too many, a piece has as many of them as fit."""
        sentences = re.split(r"(?<=[.!?])\s+|\n\s*\n", text.strip())
        if not joined and len(sentences) <= MAX_PIECES:
            return sentences
        pieces = sentences[:1]
        for sentence in sentences[1:]:
            longer = f"{pieces[-1]} {sentence}"
            if len(self._tokenizer.encode(longer)) + SPECIAL_TOKENS <= TOKENS:
                pieces[-1] = longer
            else:
                pieces.append(sentence)
        return pieces[:MAX_PIECES]


def letters_with(requests: Sequence[str]) -> list[str]:
    """Put each request between a greeting and a closing."""
    random = np.random.default_rng(0)
    greetings = []
    for _ in range(DIFFERENT_GREETINGS):
        sentences = random.permutation(GREETING)
        greetings.append(" ".join(sentences[: random.integers(FEWEST_SENTENCES, len(GREETING))]))
    return [f"{greetings[index % len(greetings)]} {text}\n\n{CLOSING}" for index, text in enumerate(requests)]


def compare(reader: Reader, examples: Sequence[Example], *, as_letters: bool) -> None:
    """Print a line for each way to read, with a column for each kind of text from which the head has learned."""
    classes = sorted({example.label for example in examples})
    answers = ANSWERS_PER_CLASS * len(classes)
    examples = examples[: answers + (TESTED_LETTERS if as_letters else TESTED_ARTICLES)]
    labels = np.array([classes.index(example.label) for example in examples])
    originals = [str(example.content) for example in examples]
    texts = letters_with(originals) if as_letters else originals
    names = reader.features([name.replace("_", " ") for name in classes])

    def head_from(features: Floats) -> Floats:
        sums = ClassSums.of(features, labels[: len(features)], len(classes), with_gram=True)
        return solve_head(sums, len(features), names)

    def best_sentence(index: int) -> str:
        sentences = reader.pieces(texts[index], joined=False)
        probabilities = softmax(reader.features(sentences) @ heads["names"].T, axis=1)
        return sentences[int(probabilities[:, labels[index]].argmax())]

    def report(title: str, divided: Sequence[Sequence[str]], rule: str = "mean logits") -> None:
        print(f"{title:32}", end="")
        for name, head in heads.items():
            scores = [RULES[rule](reader.features(pieces) @ head.T) for pieces in divided[answers:]]
            is_right = np.argmax(scores, axis=1) == labels[answers:]
            print(f"  {name} {100 * is_right.mean():3.0f}", end="")
        print(flush=True)

    heads = {"names": head_from(names[:0])}
    heads["originals"] = head_from(reader.features(originals[:answers]))
    heads["beginnings"] = head_from(reader.features(texts[:answers]))
    heads["best sentences"] = head_from(reader.features([best_sentence(index) for index in range(answers)]))
    if as_letters:
        report("the request alone", [[text] for text in originals])
    report("cut", [[text] for text in texts])
    for title, joined in (("full pieces", True), ("sentences", False)):
        divided = [reader.pieces(text, joined=joined) for text in texts]
        for rule in RULES:
            report(f"{title}, {rule}", divided, rule)


def main() -> None:
    """Print a table for each data set. The way to read was chosen without CLINC150."""
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("folder", type=Path)
    folder = parser.parse_args().folder
    reader = Reader()
    for name in ("banking-15", "clinc-30"):
        print(f"letters from {name}")
        compare(reader, SOURCES[name].examples(folder), as_letters=True)
    print("articles")
    compare(reader, ARTICLES.examples(folder), as_letters=False)


if __name__ == "__main__":
    main()
