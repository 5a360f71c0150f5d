"""The rules for the layers of `cluster/` that the import contract in pyproject.toml cannot see."""

import re
from pathlib import Path

from etcdmesos import cluster

CLUSTER = Path(cluster.__file__).parent


def files_that_mention(name: str, folder: Path) -> list[Path]:
    paths = sorted(folder.rglob("*.py"))
    assert paths
    return [path for path in paths if re.search(rf"{name}\b", path.read_text(encoding="utf-8"))]


def test_queries_cannot_change_the_model_or_send_commands():
    """A `Context` is the means to change the model and send commands, so no query mentions it."""
    assert files_that_mention("Context", CLUSTER / "queries") == []


def test_no_type_checking_block_hides_an_import_from_the_layering_rules():
    assert files_that_mention("TYPE_CHECKING", CLUSTER) == []
