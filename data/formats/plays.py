"""Split plays and transcripts into speeches, at the names that the regular expression `--user-pattern` finds.

Each speaker becomes a user. A name either has a line of its own, or begins the first line of its speech. The name is
the pattern's first group, or else its whole match. A pattern such as `(.+):` also matches spoken lines like "Hear me:".
So this module avoids such matches where the layout allows it, and warns where the pattern seems too wide.
"""

from __future__ import annotations

import re
from collections import Counter
from collections.abc import Callable, Collection, Mapping, Sequence
from itertools import pairwise
from pathlib import Path

from fedbus.data.errors import TextError
from fedbus.data.wording import Note, number_of, some_of

Speech = tuple[str, str]
"""The name of a person, and what this person says. Text without a known person has the name ""."""
_SHOWN_LENGTH = 80
"""Maximum characters of a line in a message."""
_WHOLE_LINE_SHARE = 0.1
"""Names are taken to have lines of their own if at least this share of the matching lines match in full.

A single such line is not enough, because a play with names before the speech also breaks a few lines after the name.
"""
_PARAGRAPH_SHARE = 0.95
"""Smallest share of paragraphs that begin with a speaker in a play whose speeches are paragraphs."""
_NAME_WORDS = 4
"""Longer names, in words, look like sentences."""
_SENTENCE_SHARE = 0.1
"""Share of speakers that look like sentences and speak once, above which the pattern is probably too wide."""


def play_speeches(texts: Mapping[Path, str], speaker: re.Pattern[str], note: Note) -> dict[Path, list[Speech]]:
    """Return the speeches of each file. Raise TextError if the pattern finds no speaker who says anything."""
    lines = [line for text in texts.values() for line in text.splitlines()]
    whole_lines = list(filter(None, map(speaker.fullmatch, lines)))
    beginnings = sum(speaker.match(line) is not None for line in lines)
    names_have_own_lines = len(whole_lines) >= _WHOLE_LINE_SHARE * beginnings
    if names_have_own_lines:
        _note_lost_speech(whole_lines, note)
        find_name = speaker.fullmatch
        false_names = _inside_speeches(texts.values(), speaker)
    else:
        find_name = speaker.match
        false_names = set()
    if false_names:
        note(
            f"--user-pattern also matches {number_of(len(false_names), 'lines')} inside paragraphs, such as "
            f"{min(false_names)[:_SHOWN_LENGTH]!r}; such a line stays speech, unless you put an empty line above it"
        )
    speeches = {file: _speeches_in(text, find_name, false_names) for file, text in texts.items()}

    turns = Counter(name for of_file in speeches.values() for name, _ in of_file)
    del turns[""]
    if not turns:
        first_line = next(filter(str.strip, lines), "")
        raise TextError(
            f"--user-pattern {speaker.pattern!r} matches at the beginning of no line with text on or below it; "
            f"the first line is {first_line[:_SHOWN_LENGTH]!r}",
            hint="for example, '(.+):' matches 'ROMEO:' above or before his speech",
        )
    _note_sentences(turns, note)
    return speeches


def _note_lost_speech(matches: Sequence[re.Match[str]], note: Note) -> None:
    """Warn if most matches include words after the name, as those of `(.+): .*` do. These words are lost."""
    lost = 0
    for match in matches:
        if match.re.groups and match[1]:
            behind_name = match[0][match.end(1) :]
            if re.search(r"\w", behind_name):
                lost += 1
    if 2 * lost > len(matches):
        note(
            f"--user-pattern also matches what is said behind the name on {number_of(lost, 'lines')}, which is left "
            "out; to keep it, end the pattern behind the name"
        )


def _note_sentences(turns: Counter[str], note: Note) -> None:
    """Warn if many names look like sentences that the pattern matched by mistake. `turns` counts their speeches."""
    speaking_once = [name for name, count in turns.items() if count == 1]
    sentences = [name[:_SHOWN_LENGTH] for name in speaking_once if len(name.split()) > _NAME_WORDS]
    if len(sentences) > _SENTENCE_SHARE * len(turns):
        note(
            f"the names of {len(sentences):,} of {number_of(len(turns), 'users')} look like sentences and occur once: "
            f"{some_of(sentences, 2)}; for names in capitals, use a narrower --user-pattern, such as '([A-Z ]+):'"
        )


def _inside_speeches(texts: Collection[str], speaker: re.Pattern[str]) -> set[str]:
    """Return the lines that match the pattern but are speech, such as `Hear me:`.

    If nearly all paragraphs begin with a name, a match inside a paragraph is probably no name. In other layouts, the
    two cannot be told apart, and the result is empty.
    """
    first_lines = []
    inner_lines = []
    for text in texts:
        for above, line in pairwise(["", *text.splitlines()]):
            if not line.strip():
                continue
            if above.strip():
                inner_lines.append(line)
            else:
                first_lines.append(line)
    names = list(filter(speaker.fullmatch, first_lines))
    inner_matches = list(filter(speaker.fullmatch, inner_lines))
    paragraphs_begin_with_names = len(names) >= _PARAGRAPH_SHARE * len(first_lines)
    inner_matches_are_rare = 2 * len(inner_matches) < len(names)
    if not (paragraphs_begin_with_names and inner_matches_are_rare):
        return set()
    # A line in capitals, or one that begins another paragraph, is a name even inside a paragraph.
    return {line for line in inner_matches if not line.isupper()}.difference(names)


def _speeches_in(
    text: str, find_name: Callable[[str], re.Match[str] | None], false_names: Collection[str]
) -> list[Speech]:
    """Split one text at the lines in which a name is found, except at those in `false_names`."""
    # `lines` is always the list of the last entry in `speeches`, so appending to it extends the current speech.
    lines: list[str] = []
    speeches = [("", lines)]
    for line in text.splitlines():
        match = None if line in false_names else find_name(line)
        if match is None:
            lines.append(line)
            continue
        name = match[1] if match.re.groups and match[1] else match[0]
        rest = line[match.end() :].strip()
        lines = [rest] if rest else []
        speeches.append((name, lines))
    return [(name, "\n".join(lines)) for name, lines in speeches if any(lines)]
