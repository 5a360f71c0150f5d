"""What earlier versions stored beside the settings.  It is used once, to upgrade them."""

from attrs import evolve, frozen

from etcdmesos.backups.retention import TIERS, Keep, Retention
from etcdmesos.cluster.state.cluster_config import ClusterConfig, public_keys


@frozen(kw_only=True)
class Protections:
    """The safest values that any scheduler has had.  Each default is the weakest value."""

    public_keys: tuple[str, ...] = ()
    retentions: tuple[Retention, ...] = ()
    change_log_interval: float = 0.0
    manual_reseed: bool = False
    proven_reseed: bool = False
    reseed_timeout: float = 0.0
    has_fixed_size: bool = False
    """Whether a command has chosen the size, or the cluster was shrunk on purpose."""
    former_defaults: tuple[str, ...] = ()
    """The fields of the applied settings that have an unsafe default of an earlier version."""

    def strengthen(self, config: ClusterConfig) -> ClusterConfig:
        """Return `config` with each of these values that is the safer one."""
        log_intervals = filter(None, (config.change_log_interval, self.change_log_interval))
        return evolve(
            config,
            backup_public_key=tuple(dict.fromkeys((*public_keys(config), *self.public_keys))),
            backup_keep=self._longest_retention(config),
            change_log_interval=min(log_intervals, default=0.0),
            auto_reseed=config.auto_reseed and not self.manual_reseed,
            reseed_policy="proven" if self.proven_reseed else config.reseed_policy,
            reseed_timeout=max(config.reseed_timeout, self.reseed_timeout),
        )

    def _longest_retention(self, config: ClusterConfig) -> str:
        own = Keep.parse(config.backup_keep)
        keeps = [own]
        for other in self.retentions:
            # The same number of backups covers less time if they are taken more often.
            is_rarer = other.interval > config.backup_interval
            keeps.append(
                evolve(other.keep, seconds=other.restorable_seconds) if is_rarer else other.keep
            )
        rules = {
            n: max(getattr(keep, n) or 0 for keep in keeps) for n in ("count", "seconds", *TIERS)
        }
        longest = evolve(own, **{name: value for name, value in rules.items() if value})
        return config.backup_keep if longest == own else str(longest)
