"""Adapts docs/, which is written to be read in the repository, to mkdocs 1.4 and later.

The navigation follows the lists in the README.md files, below the three uses on the home page. A file outside
docs/ that a page links to is copied into the site, under source/. A warning fails a build with --strict.
"""

import json
import logging
import os
import re
import tempfile
from pathlib import Path

import pygments  # without it, codehilite would silently leave all code plain
from mkdocs.structure.files import File

ROOT = Path(__file__).resolve().parents[2]
DOCS = ROOT / "docs"

INDEX_ENTRY = re.compile(r"^- \[([^]]+)\]\(([\w.-]+\.md|[\w-]+/README\.md)\)", re.M)
USE = re.compile(r"^- \*\*\[([^]]+)\]\(([\w/-]+)\.md\)\*\*", re.M)
# The first three alternatives skip code. The group is the path of a relative link.
LINK = re.compile(r"^```.*?^```|^~~~.*?^~~~|`[^`]*`|(?<=\]\()([^\s:#)]+)(?=[#)])", re.M | re.S)

log = logging.getLogger("mkdocs.hooks")
copies = tempfile.TemporaryDirectory()


def site_path(path):
    """Returns the name under which mkdocs knows a file or a folder of the repository."""
    if DOCS in path.parents:
        return str(path.relative_to(DOCS))
    extension = "" if path.suffix in (".md", ".png", ".svg") else ".txt"  # a browser would download a .lua file
    return f"source/{path.relative_to(ROOT)}{extension}"


def navigation(index, unlisted):
    """Returns the entries of a README.md, and removes their pages from the set `unlisted`."""
    entries = [{"Overview": site_path(index)}]
    unlisted.discard(index)
    for title, name in INDEX_ENTRY.findall(index.read_text("utf-8")):
        page = index.parent / name
        unlisted.discard(page)
        entries.append({title: navigation(page, unlisted) if "/" in name else site_path(page)})
    return entries


def relink(page):
    """Returns the text of a page with its links as the site needs them, and the paths that they lead to."""
    targets = []

    def replace(match):
        if not match[1]:
            return match[0]
        target = (page.parent / match[1]).resolve()
        if (target / "README.md").exists():
            target /= "README.md"
        if not target.exists() or ROOT not in target.parents:
            log.warning("%s links to %s, which is not in the repository", page.relative_to(ROOT), match[1])
            return match[0]
        targets.append(target)
        return os.path.relpath(site_path(target), Path(site_path(page)).parent)

    return LINK.sub(replace, page.read_text("utf-8")), targets


def github_anchor(heading, separator):
    return re.sub(r"[^\w -]", "", heading.lower()).replace(" ", separator)


def on_config(config):
    unlisted = set(DOCS.rglob("*.md"))
    config["nav"] = navigation(DOCS / "README.md", unlisted)
    for page in sorted(unlisted):
        log.warning("%s is not in its index; add `- [Title](page.md): ...` to README.md", page.relative_to(ROOT))
    config["extra"]["uses"] = USE.findall((DOCS / "README.md").read_text("utf-8"))
    if not config["extra"]["uses"]:
        log.warning("docs/README.md lists no uses for the menu; write each as `- **[Title](page.md)**`")
    config["mdx_configs"]["toc"] = {"slugify": github_anchor, "permalink": True}


def on_files(files, config):
    """Replaces each page with a relinked copy, and adds whatever the pages link to."""
    paths = sorted(DOCS.rglob("*.md"))
    for path in paths:
        if path.suffix == ".md":
            text, targets = relink(path)
            paths.extend(sorted(set(targets) - set(paths)))
            content = text.replace("\n```teal\n", "\n```lua\n").encode()  # Pygments' "teal" is another language
        elif path.is_dir():
            content = "".join(f"{entry.relative_to(ROOT)}\n" for entry in sorted(path.iterdir())).encode()
        else:
            content = path.read_bytes()
        copy = Path(copies.name, site_path(path))
        copy.parent.mkdir(parents=True, exist_ok=True)
        copy.write_bytes(content)
        if original := files.get_file_from_path(site_path(path)):
            files.remove(original)
        files.append(File(site_path(path), copies.name, config["site_dir"], config["use_directory_urls"]))


def on_page_content(html, **_):
    """Adapts the tables to a narrow screen."""
    html = re.sub(r"<table>(?=\s*<thead>\s*<tr>\s*(<th>.*\s*){1,2}<th>meaning</th>\s*</tr>)", '<table class="definitions">', html)
    # Removes the backslash that GitHub needs before a | in a table's code, and lets the line break there.
    return re.sub(r"<td.*?</td>", lambda cell: cell[0].replace("\\|", "|<wbr>"), html)


def on_post_build(config):
    """Limits the search to docs/, because most of the other pages describe internals."""
    path = Path(config["site_dir"], "search/search_index.json")
    index = json.loads(path.read_bytes())
    index["docs"] = [entry for entry in index["docs"] if not entry["location"].startswith("source/")]
    path.write_text(json.dumps(index))
