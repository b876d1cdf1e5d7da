"""Rewrite the README for a package index, which has no other files of the repository and draws no diagrams."""

from __future__ import annotations

import re

_TITLE = "# fedbus\n"
_FROM_AN_INDEX = """
Install with `pip install fedbus`, and try `fedbus demo`. A site needs only `pip install "fedbus-site[tables]"`.
The `make` commands below are for a clone of the repository.
"""
"""Only the README on an index has this. Until the owner has published fedbus, these names may be a stranger's."""
_CODE_BLOCK = r"^```(?P<language>\w*)\n(?P<code>.*?)^```$"
_INLINE_CODE = r"`[^`\n]+`"
_LINK = r"(?P<picture>!)?\[(?P<text>[^\[\]]*)\]\((?P<target>[^)\s]+)\)"
_PART = re.compile(f"{_CODE_BLOCK}|{_INLINE_CODE}|{_LINK}", re.MULTILINE | re.DOTALL)
"""Code is matched too, so that nothing within it is taken for a link."""
_WORKS_ANYWHERE = re.compile(r"#|\w+:")
"""The start of a link within the page, or of a whole address."""
_ARROW = re.compile(r"(?P<start>.+?) (?P<both_ways><)?-->\|(?P<label>.+)\| (?P<end>.+)")
_NODE_WITH_TEXT = re.compile(r"\w+[(\[]+(.+?)[)\]]+")


def index_readme(readme: str, repository: str | None, reference: str) -> str:
    """Return the README without relative links, and with each diagram as a list.

    Args:
        readme: its Markdown.
        repository: the address of a repository that has the paths of GitHub. Without one, a link or picture becomes
            its text and the name of its file.
        reference: the tag or commit that links lead to.
    """

    def rewrite(part: re.Match[str]) -> str:
        if part["language"] == "mermaid":
            return _diagram_as_list(part["code"])
        if part["target"] is None or _WORKS_ANYWHERE.match(part["target"]):
            return part[0]
        if repository is None:
            return _link_as_text(part)
        if part["picture"]:
            return f"![{part['text']}]({repository}/raw/{reference}/{part['target']})"
        return f"[{part['text']}]({repository}/blob/{reference}/{part['target']})"

    return _PART.sub(rewrite, readme.replace(_TITLE, _TITLE + _FROM_AN_INDEX, 1))


def _link_as_text(link: re.Match[str]) -> str:
    file = link["target"].partition("#")[0]
    if link["picture"]:
        return f"*Picture: {link['text']}* (`{file}`)"
    return f"{link['text']} (`{file}`)"


def _diagram_as_list(flowchart: str) -> str:
    """Return one item for each arrow of a Mermaid flowchart, or its source if it has other lines than such arrows."""
    items = []
    for line in flowchart.splitlines()[1:]:
        arrow = _ARROW.fullmatch(_NODE_WITH_TEXT.sub(r"\1", line.strip()))
        if arrow is None:
            return f"```text\n{flowchart}```"
        sign = "↔" if arrow["both_ways"] else "→"
        items.append(f"- {arrow['start']} {sign} {arrow['end']}: `{arrow['label']}`")
    return "\n".join(items)
