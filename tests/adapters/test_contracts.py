"""The contracts find bugs in adapters, outside this repository's test configuration."""

import re
import shutil
import subprocess
import sys
from pathlib import Path

from tests.support import memory_store

CAUGHT_BY = {
    "LastWriterWins": "exactly_one_concurrent_save_succeeds",
    "DeletesAnyVersion": "a_stale_delete_conflicts",
    "HidesDamage": "a_damaged_record_is_an_error",
    "OverwritesDamage": "a_failed_load_keeps_the_version",
    "HasOneArchive": "put_aside_archives_valid_and_damaged_records",
    "TrustsTheEstimate": "an_executor_uploads_a_snapshot",
    "KeepsAbandonedUploads": "an_abandoned_upload_leaves_no_file",
    "ListsFoldersAsFiles": "a_subfolder_has_its_own_files",
    "DeletesEveryFolder": "deleting_a_subfolder_deletes_nothing_else",
    "HasOneError": "reading_a_missing_file_raises_not_there",
}


def test_the_adapter_contract_tests_catch_each_deliberately_broken_adapter(tmp_path):
    """Each adapter in broken_adapters.py has one bug.

    CAUGHT_BY maps it to the contract test that must fail, in a separate pytest run.
    """
    source = Path(__file__).with_name("broken_adapters.py").read_text()
    (tmp_path / "test_adapters.py").write_text(source.replace("from tests.support.", "from "))
    shutil.copy(memory_store.__file__, tmp_path)
    options = ["-p", "no:schemathesis", "-Werror", "--tb=line", "--basetemp=tmp"]
    output = subprocess.run(
        [sys.executable, "-m", "pytest", *options], cwd=tmp_path, capture_output=True, text=True
    ).stdout
    failures = re.findall(r"^FAILED \S+::test_(\w+)\[(\w+)", output, re.MULTILINE)
    assert {adapter for _, adapter in failures} == set(CAUGHT_BY), output
    assert {(test, adapter) for adapter, test in CAUGHT_BY.items()} <= set(failures)
    # A failure shows the compared values, so pytest has rewritten the contracts' assertions.
    assert "assert 8 == 1" in output
    assert "assert () == ('2026" in output
