"""The environment variables of executors."""

from attrs import evolve

from etcdmesos.cluster.state.commands import Launch
from etcdmesos.protocol.member_spec import SERVE_WHEN_DRAINED
from etcdmesos.protocol.orders import TOOL_VARIABLE
from tests.cluster.stage import Stage

PROXY = (("HTTPS_PROXY", "http://proxy:3128"),)


def test_executors_get_the_proxy_variables_only_if_backups_are_on():
    """Every executor also gets SERVE_WHEN_DRAINED, and the restore tool's name, hash and URL."""
    for options, expected in (("backups=yes", PROXY), ("", ())):
        stage = Stage()
        stage.play(f"given connected {options}".strip())
        settings = stage.model.settings
        if settings.backups is not None:
            backups = evolve(settings.backups, environment=PROXY)
            stage.model = evolve(stage.model, settings=evolve(settings, backups=backups))
        stage.play("offers a b c")
        [launch] = [command for command in stage.issued_commands if isinstance(command, Launch)][:1]
        tool = (TOOL_VARIABLE, "etcdutl cd http://x/u")
        environments = {task.environment for task in launch.tasks}
        assert environments == {(SERVE_WHEN_DRAINED, tool, *expected)}
