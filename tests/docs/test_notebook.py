"""The notebook in docs/ runs from the beginning to the end, and shows what it has made."""

import json
import os
import runpy
from pathlib import Path

import pytest

from missing import require_packages

NOTEBOOK = Path(__file__).resolve().parents[2] / "docs/guides/notebook.ipynb"
#: The market is open for 15 seconds in the notebook, and for 2 here.
LONG, SHORT = "--seconds 15", "--seconds 2"


@pytest.mark.ci
def test_the_notebook_runs(tmp_path, monkeypatch):
    """Its assertion compares the fills with the orders that were sent while the leader was killed."""
    require_packages("ipykernel", "matplotlib", "nbclient", "pandas")
    monkeypatch.setenv("PATH", os.defpath)  # Jupyter may be started without activating its environment
    monkeypatch.setenv("PYTHONPATH", "")  # which running it changes
    text = NOTEBOOK.read_text()
    assert LONG in text
    run = runpy.run_path(str(Path(__file__).with_name("run_notebook.py")))["executed"]
    run(text.replace(LONG, SHORT), tmp_path)


def test_the_notebook_is_kept_with_what_it_shows():
    cells = [cell for cell in json.loads(NOTEBOOK.read_text())["cells"] if cell["cell_type"] == "code"]
    assert [cell["execution_count"] for cell in cells] == [*range(1, len(cells) + 1)]
    outputs = [output for cell in cells for output in cell["outputs"]]
    assert any("image/png" in output.get("data", {}) for output in outputs)
    assert not any(output["output_type"] == "error" for output in outputs)
