"""Check that the manual's folders, its navigation and its index agree."""

import re
import tomllib

from tests.unit.docs.test_links import PAGES, ROOT, links
from tests.upgrade.releases import COMMITS

_HOME, *TABS = tomllib.loads((ROOT / "docs/site/zensical.toml").read_text())["project"]["nav"]


def pages_in(entries):
    return [ROOT / name for name in re.findall(r"[\w/]+\.md", str(entries))]


def test_each_tab_has_the_pages_of_one_folder():
    for tab in TABS:
        (title,) = tab
        folder = ROOT / "docs" / title.lower()
        below_docs = {page for page in pages_in(tab) if page.parent != ROOT}
        assert below_docs == {*folder.glob("*.md"), *folder.glob("*/README.md")}


def test_the_index_has_the_order_of_the_navigation():
    listed = [file for _, file, anchor in links(ROOT / "docs/README.md") if not anchor]
    assert listed == pages_in(TABS)


def test_the_list_of_decisions_has_each_page_with_its_number_and_title():
    folder = ROOT / "docs/project/adr"
    listed = re.findall(r"^(\d+)\. \[(.+)\]\((.+)\)$", (folder / "README.md").read_text(), re.MULTILINE)
    headings = [(page.name, page.read_text().splitlines()[0]) for page in sorted(folder.glob("0*.md"))]
    assert [(name, f"# {number}. {title}") for number, title, name in listed] == headings


def test_only_the_upgrade_steps_name_released_commits():
    naming = [page.name for page in PAGES if re.search("|".join(COMMITS), page.read_text())]
    assert naming == ["CHANGELOG.md", "upgrading.md"]
