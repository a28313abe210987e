"""Reads the pages of the manual and their code blocks."""
import re
import textwrap

from harness import ROOT

PAGES = sorted(str(path.relative_to(ROOT)) for pattern in ("*.md", ".github/*.md", "Protocol/*.md", "Docs/**/*.md")
               for path in ROOT.glob(pattern))
CODE_BLOCK = re.compile(r"^ *```([^\n]*)\n(.*?)^ *```$", re.S | re.M)


def code_blocks(page, tag):
    """Returns the code blocks whose opening fence matches the regular expression `tag`, such as `sh tour`."""
    return [textwrap.dedent(code) for info, code in CODE_BLOCK.findall((ROOT / page).read_text()) if re.fullmatch(tag, info)]


def prose(page):
    return CODE_BLOCK.sub("", (ROOT / page).read_text())


def anchors(page):
    """Returns the anchors that GitHub derives from a page's headings."""
    return {re.sub(r"[^\w\- ]", "", title.lower()).replace(" ", "-") for title in re.findall(r"^#+ (.*)", prose(page), re.M)}
