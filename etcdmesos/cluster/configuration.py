"""This module decides which settings are in effect.  Each layer outranks the ones before it:

1. This scheduler's own flags, variables and file.
2. The settings that an operator has applied, which are in the record.
3. The members' former settings, after a rollout has failed or was undone.

The record also holds what must outlast a change of those layers: the size, the auto-compaction, and
the protections until an operator accepts weaker ones.  A takeover, the `config` commands and
`resize` all change them here.
"""

from collections.abc import Collection

from attrs import evolve

from etcdmesos.cluster.queries.configured import configured_settings, own_settings
from etcdmesos.cluster.queries.former_settings import former_settings
from etcdmesos.cluster.queries.protections import with_protections
from etcdmesos.cluster.state.cluster_config import CLUSTER_FLAGS, WEEK, ClusterConfig
from etcdmesos.cluster.state.codec import STORED_DEFAULTS
from etcdmesos.cluster.state.model import Context, Model, without
from etcdmesos.cluster.state.record import Record
from etcdmesos.cluster.state.settings import RunMode, Settings
from etcdmesos.statemachine.context import with_fields

_SET_BY_COMMAND = "set_by_command"
"""The key in the record's `extensions` for `set_by_command`."""


def select_settings(context: Context) -> Context:
    """Put the settings into effect that the record and this scheduler's flags call for."""
    model = with_current_settings(context.model)
    if model is context.model:
        return context
    return context.update(settings=model.settings, flag_settings=model.flag_settings)


def with_current_settings(model: Model) -> Model:
    """Return `model` with all three layers in effect."""
    return with_settings(model, former_settings(model) or configured_settings(model))


def with_settings(model: Model, settings: Settings) -> Model:
    """Return `model` with `settings` in effect, and with this scheduler's own set aside."""
    if settings is model.settings or settings == model.settings:
        return model
    own = own_settings(model)
    set_aside = None if settings is own else own
    return with_fields(model, {"settings": settings, "flag_settings": set_aside})


def after_takeover(model: Model, record: Record) -> Model:
    """Return `model` with the loaded `record`, and with the settings that follow from both."""
    own = own_settings(model)
    record = _without_former_defaults(record, own.config)
    if record.config is None and own.run_mode in (RunMode.RUN, RunMode.REBUILD):
        record = evolve(
            record, used_cluster_sizes=record.used_cluster_sizes or (record.target_size,)
        )
        if own.cluster_size_given and size_flag_applies(
            record, own.cluster_size, stood_by=model.leadership.stood_by
        ):
            record = _with_size_flag(record, own)
    return _with_record(model, record)


def _without_former_defaults(record: Record, own: ClusterConfig) -> Record:
    """Replace the unsafe defaults that 0.2.2213 stored, unless a command or `own` names them."""
    if record.config is None or STORED_DEFAULTS not in record.extensions:
        return record
    former = {"reseed-policy": "timeout", "failover-timeout-seconds": WEEK}
    defaults = {}
    for name in former.keys() - set_by_command(record):
        flag = CLUSTER_FLAGS[name]
        if getattr(record.config, flag.key) == former[name] != getattr(own, flag.key):
            defaults[flag.key] = flag.default
    extensions = without(record.extensions, STORED_DEFAULTS)
    return evolve(record, config=evolve(record.config, **defaults), extensions=extensions)


def after_applying(model: Model, config: ClusterConfig | None) -> Model:
    """Return `model` with `config` as the applied settings.  None returns to the scheduler's."""
    if config is None and model.record.config is None:
        return model
    record = evolve(model.record, config=config)
    own = own_settings(model)
    if config is None and own.cluster_size_given:
        record = _with_size_flag(record, own)
    elif config is not None and config.cluster_size:
        record = resized(record, config.cluster_size)
    return _with_record(model, record)


def resized(record: Record, size: int) -> Record:
    """Return `record` with another target size, which is also part of any applied settings."""
    config = record.config and evolve(record.config, cluster_size=size)
    return evolve(record, target_size=size, config=config)


def set_by_command(record: Record) -> frozenset[str]:
    """Return the settings that `resize`, `config set` or `config unset` has changed.

    A setting counts until a file has it.  This only serves to point out when a file undoes them.
    """
    if record.config is None:
        return frozenset({"cluster-size"} if _was_resized(record) else ())
    return frozenset(record.extensions.get(_SET_BY_COMMAND, ()))


def with_set_by_command(record: Record, names: Collection[str]) -> Record:
    """Return `record` with `names` as the result of `set_by_command`, if settings are applied."""
    extensions = without(record.extensions, _SET_BY_COMMAND)
    if names and record.config is not None:
        extensions = {**extensions, _SET_BY_COMMAND: sorted(names)}
    return record if extensions == record.extensions else evolve(record, extensions=extensions)


def size_flag_applies(record: Record, size: int, *, stood_by: bool) -> bool:
    """Return whether a scheduler's -cluster-size takes effect when that scheduler takes over.

    A value that has taken effect before may be left over in a file.  So it never undoes a `resize`,
    and does not count if the scheduler was a standby, which may have missed a change.  In the
    scheduler that starts first it does count, because it looks like a deliberate return to `size`.
    """
    if size == record.target_size or size not in record.used_cluster_sizes:
        return True
    return not (stood_by or _was_resized(record))


def _was_resized(record: Record) -> bool:
    """Return whether a command has changed the size since a -cluster-size last took effect."""
    return bool(record.used_cluster_sizes) and record.target_size != record.used_cluster_sizes[-1]


def _with_size_flag(record: Record, own: Settings) -> Record:
    earlier = (size for size in record.used_cluster_sizes if size != own.cluster_size)
    return evolve(
        record, target_size=own.cluster_size, used_cluster_sizes=(*earlier, own.cluster_size)
    )


def _with_record(model: Model, record: Record) -> Model:
    """Put the settings for `record` into effect, and save their auto-compaction and protections."""
    if retention := configured_settings(evolve(model, record=record)).auto_compaction:
        record = evolve(record, auto_compaction=retention)
    model = with_current_settings(evolve(model, record=record))
    return evolve(model, record=with_protections(record, model))
