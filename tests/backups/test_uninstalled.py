"""The marker of an uninstalled framework."""

from __future__ import annotations

from etcdmesos.backups.uninstalled import marked, marker

FILES = ["20260101T120000Z-aaaaaaaa-g1-e1.json", "20260102T120000Z-bbbbbbbb-g1-e1.json"]


def test_a_later_backup_cancels_the_marker_even_if_the_clock_went_back():
    files = [*FILES, marker(FILES, "aaaaaaaa")]
    assert marked(files) == {"aaaaaaaa"}
    files.append("20250101T120000Z-aaaaaaaa-g1-e2.json")
    assert not marked(files)
    assert marked([*files, marker(files, "aaaaaaaa")]) == {"aaaaaaaa"}


def test_a_framework_without_backups_gets_no_marker():
    assert not marker(FILES, "cccccccc")
