"""This module decides which settings are in effect.

They are those in the record.  A scheduler's own flags supply them until the cluster has served, and
a rebuilt record gets them from the newest backup.  After that only commands change them, except
that a larger -cluster-size grows a cluster whose size no command has set.

After a rollout has failed or was undone, members get their former settings instead.
"""

from collections.abc import Collection

from attrs import evolve

from etcdmesos.cluster.queries.configured import configured_settings, own_settings
from etcdmesos.cluster.queries.former_settings import former_settings
from etcdmesos.cluster.queries.new_cluster import is_new
from etcdmesos.cluster.queries.saved_settings import backup_with_settings, settings_in
from etcdmesos.cluster.state.cluster_config import MAX_CLUSTER_SIZE, ClusterConfig
from etcdmesos.cluster.state.model import Context, Model, without
from etcdmesos.cluster.state.record import Record
from etcdmesos.cluster.state.settings import Settings
from etcdmesos.cluster.state.upgrade import Protections
from etcdmesos.statemachine.context import with_fields

_SET_BY_COMMAND = "set_by_command"
"""The key in the record's `extensions` for `set_by_command`."""


def select_settings(context: Context) -> Context:
    """Put the record's settings into effect.  A cluster that has begun to serve stores them."""
    model = context.model
    if model.record.config is None and model.record.served and model.may_change_record:
        context = context.update_record(config=stored_config(model))
    model = with_current_settings(context.model)
    if model is context.model:
        return context
    return context.update(settings=model.settings, flag_settings=model.flag_settings)


def stored_config(model: Model) -> ClusterConfig:
    """Return the record's settings, or else those that this scheduler would store."""
    return model.record.config or evolve(own_settings(model).config, cluster_size=None)


def with_current_settings(model: Model) -> Model:
    """Return `model` with the settings in effect that its record calls for."""
    return with_settings(model, former_settings(model) or configured_settings(model))


def with_settings(model: Model, settings: Settings) -> Model:
    """Return `model` with `settings` in effect, and with this scheduler's own set aside."""
    if settings is model.settings or settings == model.settings:
        return model
    own = own_settings(model)
    set_aside = None if settings is own else own
    return with_fields(model, {"settings": settings, "flag_settings": set_aside})


def after_takeover(model: Model, record: Record) -> Model:
    """Return `model` with the loaded `record`, and with what this scheduler may supply to it."""
    own = own_settings(model)
    if record.protections is not None:
        record = _upgraded(record, record.protections, own.config)
        if not (record.backup_target or own.backup_target):  # no backup will have the settings
            record = evolve(record, settings_unknown_before=0)
    has_fixed_size = record.config is not None and record.config.cluster_size is not None
    is_unset = is_new(record) and record.config is None
    may_resize = is_unset or (own.cluster_size > record.target_size and not has_fixed_size)
    if own.cluster_size_given and may_resize:
        record = evolve(record, target_size=own.cluster_size)
    if record.backup_target is None or (is_new(record) and not record.awaits_rebuild):
        record = evolve(record, backup_target=own.backup_target)
    return _with_record(model, record)


def _upgraded(record: Record, protections: Protections, own: ClusterConfig) -> Record:
    """Return an earlier version's `record` with the stronger of its settings and protections."""
    if record.config is None and not record.served:
        return evolve(record, protections=None)
    config, defaults = record.config or own, ClusterConfig()
    unasked = (k for k in protections.former_defaults if getattr(own, k) != getattr(config, k))
    config = evolve(
        config,
        **{key: getattr(defaults, key) for key in unasked},
        backup_public_key=own.backup_public_key,
        cluster_size=min(record.target_size, MAX_CLUSTER_SIZE)
        if protections.has_fixed_size
        else None,
    )
    return evolve(record, config=protections.strengthen(config), protections=None)


def take_settings_from_backup(context: Context) -> Context:
    """Give a record that was rebuilt, or is being restored, the settings of the newest backup."""
    model, record = context.model, context.model.record
    backup = backup_with_settings(model)
    if backup is None or (saved := settings_in(backup, stored_config(model))) is None:
        return context
    # A cluster keeps the members that it has, because the backup may be from before it grew.
    size = max(saved.size or record.target_size, min(len(record.members), MAX_CLUSTER_SIZE))
    record = evolve(
        record,
        config=saved.config,
        target_size=size,
        auto_compaction=saved.auto_compaction or record.auto_compaction,
        settings_unknown_before=0,
    )
    return select_settings(context.update(record=record))


def after_applying(model: Model, config: ClusterConfig) -> Model:
    """Return `model` with the settings of a command.  Without a size, the size stays."""
    size = config.cluster_size or model.record.target_size
    config = evolve(config, cluster_size=config.cluster_size or stored_config(model).cluster_size)
    record = evolve(model.record, config=config, target_size=size, settings_unknown_before=0)
    if config != model.record.config:
        record = evolve(record, settings_changes=record.settings_changes + 1)
    return _with_record(model, record)


def set_by_command(record: Record) -> frozenset[str]:
    """Return the settings that `resize`, `config set` or `config unset` has changed.

    A setting counts until a file has it.  This only serves to point out when a file undoes them.
    """
    return frozenset(record.extensions.get(_SET_BY_COMMAND, ()))


def with_set_by_command(record: Record, names: Collection[str]) -> Record:
    """Return `record` with `names` as the result of `set_by_command`."""
    extensions = without(record.extensions, _SET_BY_COMMAND)
    if names:
        extensions[_SET_BY_COMMAND] = sorted(names)
    return evolve(record, extensions=extensions)


def _with_record(model: Model, record: Record) -> Model:
    """Put the settings for `record` into effect, and save their auto-compaction."""
    if retention := configured_settings(evolve(model, record=record)).auto_compaction:
        record = evolve(record, auto_compaction=retention)
    return with_current_settings(evolve(model, record=record))
