"""Run docs/guides/notebook.ipynb, and keep what its cells show: ``make notebook``."""

import os
from pathlib import Path

import nbformat
from nbclient import NotebookClient

ROOT = Path(__file__).resolve().parents[2]
NOTEBOOK = ROOT / "docs/guides/notebook.ipynb"


def executed(text: str, directory: Path) -> nbformat.NotebookNode:
    """The notebook with its outputs, run in a directory; CellExecutionError if a cell fails."""
    os.environ["PYTHONPATH"] = str(ROOT / "src")
    notebook = nbformat.reads(text, as_version=4)
    settings = {"timeout": 300, "record_timing": False, "coalesce_streams": True}
    return NotebookClient(notebook, **settings, resources={"metadata": {"path": str(directory)}}).execute()


if __name__ == "__main__":
    nbformat.write(executed(NOTEBOOK.read_text(), NOTEBOOK.parent), NOTEBOOK)
