"""The manual as the packages ship it, with links that resolve without the source tree.

The pages, deployment files and example programs that it links to are shipped below `source/`. A link to anything else in the
repository becomes its path, as text.
"""

import os
import re
from pathlib import Path

ROOT = Path(__file__).resolve().parents[2]
DOCS = ROOT / "deploy/docs"
EXAMPLES = {"alerts": "*.yml", "grafana": "*.json"}
# Code comes first, so that brackets in it are not taken for a link.
LINK = re.compile(r"```.*?```|`[^`]*`|!?\[(?P<text>[^\[\]]*)\]\((?P<path>[^():#\s]+)(#[^()\s]*)?\)", re.DOTALL)


def target(page: Path, link: re.Match[str]) -> Path:
    path = (page.parent / link["path"]).resolve()
    if not path.exists():
        raise SystemExit(f"{page} links to {link['path']}, which does not exist")
    return path


def places() -> dict[Path, Path]:
    """For each shipped file and directory, its path below the package's documentation directory."""
    found = {path: path.relative_to(DOCS) for path in (DOCS, *DOCS.rglob("*"))}
    for name, pattern in EXAMPLES.items():
        directory = ROOT / "deploy" / name
        found |= {path: "examples" / path.relative_to(directory.parent) for path in (directory, *directory.glob(pattern))}
    for page in DOCS.rglob("*.md"):
        for path in (target(page, link) for link in LINK.finditer(page.read_text("utf-8")) if link["path"]):
            if path.is_file() and (path.suffix in (".md", ".yaml") or path.parent.name == "examples"):
                found.setdefault(path, "source" / path.relative_to(ROOT))
    return found


def relinked(page: Path, shipped: dict[Path, Path]) -> bytes:
    def replace(link: re.Match[str]) -> str:
        if not link["path"]:
            return link[0]
        path = target(page, link)
        if path not in shipped:
            return f"{link['text']} (`{path.relative_to(ROOT)}` in the source tree)"
        return link[0].replace(f"]({link['path']}", f"]({os.path.relpath(shipped[path], shipped[page].parent)}")

    return LINK.sub(replace, page.read_text("utf-8")).encode()


def files() -> dict[Path, bytes]:
    shipped = places()
    return {to: relinked(path, shipped) if path.suffix == ".md" else path.read_bytes() for path, to in shipped.items() if path.is_file()}
