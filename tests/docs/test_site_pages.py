"""The documentation site has every page in its table of contents, and its links lead to pages."""

import pytest
from tests.docs.page_blocks import ROOT

from docs import site_pages as site


@pytest.mark.parametrize(
    ("link", "in_site"),
    [
        ("../generated/venue-file.md#venue", "../generated/venue-file.md#venue"),
        ("../README.md", "../manual.md"),
        ("../../tests/exchange/examples/orders.md", "../appendix/orders.md"),
        ("../../benchmarks/README.md", "../internals/benchmarks.md"),
        ("../../README.md", "../index.md"),
        ("../../ops/grafana.json", "../files/ops/grafana.json"),
    ],
)
def test_a_link_leads_to_a_page_if_there_is_one_and_else_to_a_copy(tmp_path, link, in_site):
    assert site.with_site_links(f"[a]({link})", ROOT / "docs/guides", "guides/a.md", tmp_path) == f"[a]({in_site})"
    assert (tmp_path / "files").exists() == ("/files/" in in_site)


def test_a_page_is_in_the_first_part_that_lists_it_or_else_in_the_part_of_its_folder():
    manual = "# Manual\n## Traders\n| start | [b](guides/b.md), [c](files/c.png) |\n## Operators\n[b](guides/b.md#x)\n"
    places = ["index.md", "manual.md", "reference/a.md", "guides/b.md", "appendix/d.md", "internals/adr/0001.md"]
    assert site.parts(manual, places) == {
        "Traders": ["guides/b.md"],
        "Reference": ["reference/a.md"],
        "Appendix": ["appendix/d.md"],
    }
