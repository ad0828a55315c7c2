"""Each row in the manual's table of accidents has a test."""

import re

from tests.docs.page_blocks import ROOT

BACKENDS = "replication/backends"
CLIENT = "replication/client"
TESTS = {
    "A node starts with an empty directory": (
        f"{BACKENDS}/test_lost_disks.py::test_a_wiped_node_beside_a_lagging_one_waits_and_says_for_whom"
    ),
    "An empty founder still has `bootstrap`": (
        f"{BACKENDS}/test_lost_disks.py::test_a_wiped_founder_stops_and_stays_stopped_and_its_remedy_works"
    ),
    "A node starts from an old copy": f"{BACKENDS}/test_lost_disks.py::test_an_old_copy_loses_nothing_in_silence",
    "Files of a running node are deleted": (
        f"{BACKENDS}/test_lost_files.py::test_a_running_node_writes_a_lost_file_again_and_says_so"
    ),
    "Files of a stopped node are deleted": (
        f"{BACKENDS}/test_lost_files.py::test_a_stopped_node_that_has_lost_a_file_keeps_refusing_to_start"
    ),
    "A node gets another node's directory": "replication/storage/test_data_dir.py::test_another_id_is_refused",
    "A copy of a running node starts elsewhere": (
        f"{BACKENDS}/test_copies.py::test_no_copy_of_a_running_cluster_starts_and_its_leader_keeps_the_lead"
    ),
    "Lost nodes return after a recovery": (
        "integration/test_lost_majority.py::test_gateways_and_exporters_go_on_and_belong_to_the_successor_alone"
    ),
    "A forgotten `peers.json` is applied at a restart": (
        f"{CLIENT}/test_recovered_cluster.py::test_a_forgotten_peers_file_takes_no_client_from_the_cluster"
    ),
    "The survivor of a recovery lacks acknowledged commands": (
        f"{CLIENT}/test_recovered_cluster.py::test_whoever_has_lost_an_order_is_told_once"
    ),
    "A client gets the addresses of two clusters": (
        f"{CLIENT}/test_wrong_cluster.py::test_addresses_of_two_clusters_are_refused_before_anything_is_used"
    ),
}


def test_each_accident_has_a_test():
    section = (ROOT / "docs/guides/recovery.md").read_text().partition("## Accidents")[2].partition("\n## ")[0]
    _heading, _rule, *accidents = re.findall(r"(?m)^\| (.+?) \|", section)
    assert accidents == list(TESTS)
    for test in TESTS.values():
        file, _, name = test.partition("::")
        assert f"def {name}(" in (ROOT / "tests" / file).read_text(), test
