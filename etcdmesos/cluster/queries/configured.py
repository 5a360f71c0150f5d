"""What the operator has configured: the record's settings, or else this scheduler's own."""

from attrs import evolve

from etcdmesos.cluster.queries.memo import memoised
from etcdmesos.cluster.queries.quota import needs_earlier_quota
from etcdmesos.cluster.state.cluster_config import ClusterConfig
from etcdmesos.cluster.state.model import Model
from etcdmesos.cluster.state.settings import Settings


def own_settings(model: Model) -> Settings:
    """Return the settings from this scheduler's flags, variables and file."""
    return model.flag_settings or model.settings


def configured_settings(model: Model) -> Settings:
    """Return the settings that the operator wants, even while a rollout is being undone."""
    settings = own_settings(model)
    if model.record.config is not None:
        settings = _with_applied(settings, model.record.config)
    return _with_earlier_quota(settings) if needs_earlier_quota(model, settings) else settings


@memoised
def _with_applied(settings: Settings, applied: ClusterConfig) -> Settings:
    is_own = evolve(applied, cluster_size=settings.config.cluster_size) == settings.config
    return settings if is_own else settings.with_config(applied)


@memoised
def _with_earlier_quota(settings: Settings) -> Settings:
    return evolve(settings, quota_bytes=settings.earlier_quota_bytes)
