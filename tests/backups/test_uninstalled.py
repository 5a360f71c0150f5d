"""The marker of an uninstalled framework."""

from etcdmesos.backups.uninstalled import marker_file_name, uninstalled_origins

FILES = ["20260101T120000Z-aaaaaaaa-g1-e1.json", "20260102T120000Z-bbbbbbbb-g1-e1.json"]


def test_a_framework_no_longer_counts_as_uninstalled_once_it_writes_another_backup():
    """FILES has a backup of the framework "aaaaaaaa" from scheduler epoch 1 ("e1").

    A backup from epoch 2 is newer despite its earlier date, so it cancels the marker until a new
    one is written.
    """
    files = [*FILES, marker_file_name(FILES, "aaaaaaaa")]
    assert uninstalled_origins(files) == {"aaaaaaaa"}
    files.append("20250101T120000Z-aaaaaaaa-g1-e2.json")
    assert not uninstalled_origins(files)
    assert uninstalled_origins([*files, marker_file_name(files, "aaaaaaaa")]) == {"aaaaaaaa"}


def test_a_framework_without_backups_gets_no_uninstall_marker():
    """FILES has backups only of the frameworks "aaaaaaaa" and "bbbbbbbb"."""
    assert not marker_file_name(FILES, "cccccccc")
