"""Run the stories in `scripts/`, and check their reference in README.md.

`pytest tests/cluster/test_scripts.py --rewrite` updates the expected output and the reference.
Commit the result only if you understand the difference.
"""

import re
import shlex
from pathlib import Path

import pytest

from etcdmesos.cluster.state.settings import RollingUpdate
from tests.cluster import directive_reference, documented
from tests.cluster.stage import LONG_TICK_SECONDS, Stage
from tests.cluster.story_files import OUTPUT_SEPARATOR, STORY_PATHS, story_blocks, without_comments

NEED_EXACT_TICKS = ("defrag_no_room", "reseed_log_corrupt_member", "slow_disk")
"""Stories whose output depends on the probes in the middle of a long tick."""


def with_actual_output(text: str, exact_ticks: bool) -> str:
    """Run the story `text`, and return it with the actual output in place of the expected."""
    stage = Stage(exact_ticks)
    parts = []
    for head, expected in story_blocks(text):
        if expected is None:  # prose
            parts.append(head)
        else:
            parts.append(f"{head}\n{OUTPUT_SEPARATOR}\n{stage.play(without_comments(head))}")
        if stage.model is not None:
            documented.assert_status_matches_openapi(stage.model, stage.now)
    return "\n\n".join(parts) + "\n"


@pytest.mark.parametrize("path", STORY_PATHS, ids=lambda path: path.stem)
def test_each_scenario_script_produces_its_expected_output(
    path: Path, request: pytest.FixtureRequest
) -> None:
    """Every block of directives produces the output that is written below it."""
    text = path.read_text(encoding="utf-8")
    actual = with_actual_output(text, exact_ticks=path.stem in NEED_EXACT_TICKS)
    if request.config.getoption("--rewrite"):
        path.write_text(actual, encoding="utf-8")
        return
    assert actual == text


def skips_probes(path: Path) -> bool:
    """Return whether the story normally runs with fewer probes during its long ticks."""
    ticks = re.findall(r"^tick (\S+)", path.read_text(encoding="utf-8"), re.MULTILINE)
    has_long_tick = any(float(seconds) >= LONG_TICK_SECONDS for seconds in ticks)
    return has_long_tick and path.stem not in NEED_EXACT_TICKS


@pytest.mark.slow
@pytest.mark.parametrize(
    "path", list(filter(skips_probes, STORY_PATHS)), ids=lambda path: path.stem
)
def test_a_script_with_long_ticks_has_the_same_output_with_every_probe(path: Path) -> None:
    text = path.read_text(encoding="utf-8")
    assert with_actual_output(text, exact_ticks=True) == text


@pytest.mark.parametrize("path", STORY_PATHS, ids=lambda path: path.stem)
def test_each_scenario_script_starts_with_a_description(path: Path) -> None:
    """A regression story must also describe the bug of the original etcd-mesos."""
    prose, expected = next(story_blocks(path.read_text(encoding="utf-8")))
    assert expected is None
    assert prose[0].isupper()
    assert prose.endswith(".")
    if path.stem.startswith("regress_"):
        assert "original" in prose


def test_the_readme_has_the_current_reference_of_directives(request: pytest.FixtureRequest) -> None:
    text = directive_reference.README.read_text(encoding="utf-8")
    current = directive_reference.with_current_reference(text)
    if request.config.getoption("--rewrite"):
        directive_reference.README.write_text(current, encoding="utf-8")
        return
    assert text == current, "run `pytest tests/cluster/test_scripts.py --rewrite -k readme`"


def test_the_reference_has_every_directive_under_its_own_name() -> None:
    """Each directive is a `do_` method, except STATE, which covers task states like `running`."""
    documented_names = {
        directive.name
        for owner in directive_reference.HEADINGS
        for directive in directive_reference.directives_of(owner)
    }
    names = {name[3:].replace("_", "-") for name in dir(Stage) if name.startswith("do_")}
    assert documented_names == names | {"STATE"}


def test_the_reference_has_every_option_that_a_story_gives_to_etcd() -> None:
    """The fake etcd ignores unknown options, so this also finds misspelled ones."""
    options = directive_reference.parse_docstring(Stage.do_etcd).options
    used_names = {
        re.sub(r"etcd-\d+", "MEMBER", argument.partition("=")[0])
        for path in STORY_PATHS
        for head, expected in story_blocks(path.read_text(encoding="utf-8"))
        if expected is not None
        for line in re.findall(r"^etcd .*", head, re.MULTILINE)
        for argument in shlex.split(line)
        if "=" in argument
    }
    assert used_names <= {option.partition("=")[0] for option in options}


def settings_of_story(options: str):
    """Return the scheduler's settings after `given healthy OPTIONS`."""
    stage = Stage()
    stage.play(f"given healthy {options}")
    return stage.model.settings


def test_a_story_sets_a_setting_in_both_its_field_and_the_config() -> None:
    settings = settings_of_story("member_timeout=10 rolling_update=off constraints=hostname:UNIQUE")
    assert settings.member_timeout == settings.config.member_timeout == 10
    assert settings.rolling_update is RollingUpdate.OFF
    assert settings.config.rolling_update == "off"
    assert settings.config.constraints == ("hostname:UNIQUE",)


def test_a_story_sets_a_flag_that_has_no_field_in_the_settings() -> None:
    assert settings_of_story("probe_timeout_seconds=7").config.probe_timeout_seconds == 7


def test_a_flag_in_a_story_changes_only_the_settings_that_are_derived_from_it() -> None:
    settings = settings_of_story("backups=yes backup_interval=5m sandbox_cpu_limit=2")
    assert settings.backups.interval == 300
    assert settings.cpus == 2
    # These are off in stories, although their flags are on by default.
    assert settings.backups.change_log_interval == settings.compare_interval == 0


def test_a_story_enables_the_change_log_with_the_default_value_of_its_flag() -> None:
    """The change log is off in stories, so passing even the flag's default, 10, must turn it on."""
    assert settings_of_story("backups=yes change_log_interval=10").change_log_interval == 10


def test_a_story_rejects_an_unknown_setting() -> None:
    with pytest.raises(TypeError, match="no_such_setting"):
        settings_of_story("no_such_setting=1")
