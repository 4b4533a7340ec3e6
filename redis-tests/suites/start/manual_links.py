"""Links and references to the manual lead to existing pages and headings, and its index lists every page."""

import pathlib
import re

from testbed.marks import quick
from testbed.paths import ROOT
from testbed.project.manual_links import anchor_of, links, resolves

TOP = pathlib.Path(ROOT)
PAGES = sorted([*TOP.glob("*.md"), *TOP.glob("docs/**/*.md"), TOP / "lmdb-store/FORMAT.md"])
SOURCE_FOLDERS = ("base", "bench", "cluster", "conf", "consensus", "deploy", "formats", "lmdb-store", "quorum", "resp",
                  "server", "simulation", "tools")
MAX_SOURCE_BYTES = 1 << 20
MAX_GUIDE_WORDS = 20_000


@quick
def test_links_between_pages(context):
    found = [(page, link) for page in PAGES for link in links(page)]
    broken = ["%s: %s" % (page.relative_to(TOP), link) for page, link in found if not resolves(page, link)]
    assert found and not broken, broken


def sources():
    """Returns the text of each file that may refer to the manual, in a comment, a message or a configuration."""
    paths = [TOP / "capstan", *(path for folder in SOURCE_FOLDERS for path in (TOP / folder).rglob("*"))]
    return {path: path.read_text(encoding="latin-1") for path in paths
            if path.is_file() and path.stat().st_size < MAX_SOURCE_BYTES and ".terraform" not in path.parts}


def expect_resolved(found):
    broken = ["%s: %s" % (path.relative_to(TOP), link) for path, link in found if not resolves(TOP / "README.md", link)]
    assert found and not broken, broken


def test_references_in_sources(context):
    expect_resolved([(path, link) for path, text in sources().items()
                     for link in re.findall(r"\bdocs/[\w/-]+\.md(?:#[\w-]+)?", text)])


def test_headings_that_sources_cite(context):
    """The forms are `PAGE, "Heading"` and `"Heading" in PAGE`."""
    page, heading = r"(?P<page>docs/[\w/-]+\.md)", r'\\?"(?P<heading>[A-Z][\w ,\':-]+)\\?"'
    found = []
    for path, text in sources().items():
        text = re.sub(r"\n\s*(//|#|\*) ", " ", text)
        for form in (f"{page}, {heading}", rf"{heading} in [\w/]*{page}"):
            found += [(path, match["page"] + "#" + anchor_of(match["heading"])) for match in re.finditer(form, text)]
    expect_resolved(found)


def test_named_methods_exist(context):
    """A name such as `Worker::end_turn` must lead a reader who searches for it to its definition."""
    code = "".join(path.read_text() for folder in SOURCE_FOLDERS for path in (TOP / folder).rglob("*")
                   if path.suffix in (".h", ".cc"))
    named = {(page.name, name) for page in (TOP / "CONTRIBUTING.md", TOP / "docs/internals/architecture.md")
             for name in re.findall(r"`([A-Z]\w+::\w+)", page.read_text())}
    missing = sorted((page, name) for page, name in named if name + "(" not in code)
    assert named and not missing, missing


def test_index_lists_every_page(context):
    index = TOP / "docs/README.md"
    missing = {str(page.relative_to(index.parent)) for page in TOP.glob("docs/*/*.md")} - set(links(index))
    assert not missing, "docs/README.md lacks %s" % sorted(missing)


def test_guide_can_be_read_in_an_evening(context):
    words = {page.name: len(page.read_text().split()) for page in TOP.glob("docs/guide/*.md")}
    assert 0 < sum(words.values()) <= MAX_GUIDE_WORDS, words
