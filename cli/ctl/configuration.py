"""etcd-mesos-ctl config: shows, exports and changes the settings of a cluster."""

import time
from collections.abc import Callable, Sequence
from functools import partial
from typing import Any

from etcdmesos import flags as f
from etcdmesos.cli import scheduler_flags, value_warnings
from etcdmesos.cli.flags import parse_settings
from etcdmesos.cli.logs import YELLOW, print_line, print_stderr
from etcdmesos.cli.settings import FlagValues
from etcdmesos.cli.table import table
from etcdmesos.client.admin import Client
from etcdmesos.client.dry_runs import DryRun
from etcdmesos.client.errors import InvalidRequest, Refused
from etcdmesos.client.operation import deadline_after
from etcdmesos.client.settings import SettingsChange
from etcdmesos.client.status import Document
from etcdmesos.cluster.state.cluster_config import CLUSTER_FLAGS
from etcdmesos.config.applied_settings import check_size, scheduler_flag_texts
from etcdmesos.config.scheduler import SchedulerConfig
from etcdmesos.errors import BadUsage
from etcdmesos.etcd.options import option_name

from . import setting_texts
from .confirmation import confirm, is_typed_at_shell, require_terminal
from .named_cluster import require_names
from .output import Line, Output, Values
from .running import Run

ACTIONS = ("show", "set", "unset", "export", "apply", "reset")
_MISSING_ARGUMENT = {
    "set": "NAME=VALUE is missing: config show lists the names",
    "unset": "NAME is missing: config show lists the names",
    "apply": "FILE is missing: name the cluster's scheduler.yaml",
}
_COLUMNS = {"SETTING": "name", "VALUE": "value"}


def config(client: Client, values: Values, output: Output) -> None:
    """Show, export or change the cluster's settings."""
    action, arguments = values["action"], values["arg"]
    _check_usage(action, arguments)
    change = partial(_change, client, values, output)
    if action == "show":
        _show(client, output)
    elif action == "export":
        _export(client, output)
    elif action == "set":
        settings = _checked(client, setting_texts.parse_assignments(arguments))
        change(partial(client.dry_run.set_config, settings), partial(client.set_config, settings))
    elif action == "unset":
        names = setting_texts.parse_names(arguments)
        change(partial(client.dry_run.unset_config, *names), partial(client.unset_config, *names))
    elif action == "apply":
        file = _read(arguments[0])
        with file.errors_with_location():
            settings = _file_settings(client, arguments[0], file)
            preview = partial(client.dry_run.apply_config, settings)
            change(preview, partial(client.apply_config, settings), file=file)
    else:
        change(client.dry_run.reset_config, client.reset_config)


def _check_usage(action: str, arguments: Sequence[str]) -> None:
    if action not in ACTIONS:
        raise BadUsage(f"config {action}: must be one of {', '.join(ACTIONS)}")
    if action not in _MISSING_ARGUMENT and arguments:
        raise BadUsage(f"config {action}: takes no argument")
    if action in _MISSING_ARGUMENT and not any(arguments):
        raise BadUsage(f"config {action}: {_MISSING_ARGUMENT[action]}")
    if action == "apply" and len(arguments) > 1:
        raise BadUsage("config apply: takes only one file")


def _show(client: Client, output: Output) -> None:
    body = client.get("config")
    rows = [
        {**row, "value": f"{row['value']}  (the scheduler's flag has {row['overrides']})"}
        if row["overrides"]
        else row
        for row in body["settings"]
    ]
    origin = "these settings" if body["applied"] else "not started, and has its scheduler's flags"
    lines = [
        Line(f"cluster {body['cluster_name']} has {origin}"),
        *(Line(text, no_wrap=True) for text in table(rows, _COLUMNS).splitlines()),
        *(Line(text, YELLOW) for text in body["differences"]),
    ]
    output.show(body, lines)


def _export(client: Client, output: Output) -> None:
    """Print a file for `config apply`, which also accepts it as JSON."""
    settings = client.export_config()
    entries = {"cluster-name": output.cluster_name, **setting_texts.file_entries(settings)}
    if output.form == "json":
        output.show(entries, [])
        return
    for line in setting_texts.to_yaml(entries).splitlines():
        print_line(line)


def _read(path: str) -> FlagValues:
    """Parse a scheduler's file.  Raises BadUsage."""
    try:
        return parse_settings(scheduler_flags.FLAGS, scheduler_flags.read_config_file(path))
    except BadUsage as error:  # the file was not named with that flag
        raise BadUsage(str(error).removeprefix("-config=")) from None


def _file_settings(client: Client, path: str, file: FlagValues) -> Document:
    """Return the cluster's settings in `file`, and nothing else from it.  Raises BadUsage."""
    if CLUSTER_FLAGS.keys().isdisjoint(file.settings):
        raise BadUsage(f"{path}: has none of the settings that config show lists")
    if file["master"]:  # otherwise the file relies on flags that only the scheduler knows
        f.to_config(SchedulerConfig, file)
    return _checked(client, file)


def _checked(client: Client, given: FlagValues) -> Document:
    """Return the cluster's settings in `given`, and warn of likely mistakes in how they are typed.

    Raises BadUsage if they are too large, or are meant for another cluster.
    """
    settings = {
        name: given[flag.key] for name, flag in CLUSTER_FLAGS.items() if name in given.settings
    }
    check_size(settings)
    names = {
        name.replace("-", "_"): given.settings[name]
        for name in ("cluster-name", "framework-name")
        if name in given.settings
    }
    status = client.get("status")
    require_names(names, status)
    warnings = list(value_warnings.about_values(scheduler_flags.FLAGS, given))
    if "backup-keep" in settings and status["backups"] is not None:
        interval = settings.get("backup-interval") or _backup_interval(client)
        warnings += value_warnings.about_backup_keep(given.settings["backup-keep"], interval)
    options = {option.lstrip("-") for option in given["etcd_option"]}
    if len(set(map(option_name, options))) < len(options):
        warnings.append("etcd-option repeats an option, and only the last value counts: keep one")
    for warning in warnings:
        print_stderr(f"warning: {warning}")
    return settings


def _backup_interval(client: Client) -> float:
    rows = client.get("config")["settings"]
    return next(f.duration(row["value"]) for row in rows if row["name"] == "backup-interval")


def _change(
    client: Client,
    values: Values,
    output: Output,
    dry_run: Callable[[], DryRun],
    request: Callable[..., SettingsChange],
    *,
    file: FlagValues | None = None,
) -> None:
    """Show the difference and ask, if that is wanted, and then make only that difference."""
    run = Run(client, values, output)
    try:
        if values["dry_run"]:
            run.show_dry_run(_preview(run, dry_run(), file))
            return
        client.connection.require_token()
        preview = None if values["yes"] else dry_run()
        if preview and (is_typed_at_shell() or preview.document.get("deleted_backups")):
            if preview.refused:
                raise Refused(preview.refused)
            require_terminal("this change deletes backups")
            confirm(client, "This changes its settings.", _lines(preview, file))
            change = request(version=preview.version)
        else:
            change = request()
            for warning in _result(change.document, file)["warnings"]:
                print_stderr(f"warning: {warning}")
    except InvalidRequest as error:
        raise BadUsage(str(error) if file else f"config {values['action']}: {error}") from None
    result, lines = _result(change.document, file), [change.message]
    if run.waits:
        output.name_cluster()
        output.note(change.message)
        result["changed"] |= _update_members(run)
        lines = ["all members have the settings"]
    run.show(change, change.message, lines, **result)


def _needed_rollout(client: Client, *, for_change: bool = False) -> DryRun | None:
    """Return the dry run of the rollout, if members differ from the settings or soon will."""
    rollout = client.dry_run.rollout()
    is_needed = for_change or rollout.changed or client.get("status")["rollout"] != "none"
    return rollout if is_needed else None


def _update_members(run: Run) -> bool:
    """Wait until the members have the settings, and return whether that has started a rollout."""
    client, deadline = run.client, deadline_after(run.timeout)
    rollout = client.rollout() if _needed_rollout(client) else None
    if rollout is not None:
        run.finish(rollout)
    status = client.get("status")
    if rollout or status["under_way"] or status["cluster_size"] != len(status["members"]):
        client.wait_until_healthy(run.timeout and max(0.0, round(deadline - time.monotonic())))
    return rollout is not None and rollout.changed


def _preview(run: Run, change: DryRun, file: FlagValues | None) -> DryRun:
    """Return the dry run of a change of settings, and with -wait, of its rollout."""
    document = {**_result(change.document, file), "lines": _lines(change, file)}
    needs_rollout = any(item["needs_rollout"] for item in document["changes"])
    if run.waits and (rollout := _needed_rollout(run.client, for_change=needs_rollout)):
        document["lines"] += rollout.lines if rollout.refused else ["the members would be updated"]
        document["refused"] = change.refused or rollout.refused
        document["changed"] = change.changed or rollout.changed
    return DryRun(document)


def _lines(preview: DryRun, file: FlagValues | None) -> list[str]:
    """Return the lines of a dry run, with the warnings about `file`."""
    warnings = _file_warnings(file, preview.document)
    return [*preview.lines, *(f"warning: {warning}" for warning in warnings)]


def _result(response: Document, file: FlagValues | None) -> dict[str, Any]:
    """Return the JSON result: the scheduler's response, with the warnings about `file`."""
    result = {key: value for key, value in response.items() if key != "scheduler_flags"}
    return result | {"warnings": [*response.get("warnings", ()), *_file_warnings(file, response)]}


def _file_warnings(file: FlagValues | None, response: Document) -> list[str]:
    """Name the keys that are not applied, if `file` differs from the active scheduler in them."""
    if file is None:
        return []
    texts = scheduler_flag_texts(file)
    if "scheduler_flags" not in response:  # the scheduler's answer was lost
        names = ", ".join(name for name in file.settings if name in texts)
        return [f"each scheduler reads these from its own file: {names}"] if names else []
    is_whole_file = bool(file["master"])
    names = ", ".join(
        row["name"]
        for row in response["scheduler_flags"]
        if row["name"] in file.settings or (is_whole_file and row["from_file"])
        if row["value"] != texts.get(row["name"], row["value"])
    )
    remedy = "change them in every scheduler's file, and restart the schedulers"
    problem = f"these keys differ from the active scheduler's, but are not applied: {names}"
    return [f"{problem}; {remedy}"] if names else []
