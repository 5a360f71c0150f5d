"""Detects the recoveries that have happened in a world, from etcd, ZooKeeper and the clients."""

from typing import Literal

from etcdmesos.simulation import facts as f
from etcdmesos.simulation.oracles import Ledger

Recovery = Literal["replacement", "failover", "reseed", "restore", "rebuild"]


class RecoveryWatch:
    """Listens to a world's facts.  A recovery that was only attempted does not count.

    replacement  etcd has removed a voter and promoted another, without a resize
    failover     another scheduler process has taken over the record of a cluster that has served
    reseed       a new cluster on a surviving member has acknowledged a write
    restore      a new cluster from a backup has acknowledged a write
    rebuild      ZooKeeper has stored a rebuilt record that describes the cluster
    """

    def __init__(self, ledger: Ledger) -> None:
        self.reached: set[Recovery] = set()
        self._ledger = ledger
        self._last_save: f.Stored | None = None
        self._voter_removed = False
        self._seeded_clusters: dict[str, Recovery] = {}

    def see(self, fact: f.Fact) -> None:
        """Note the recovery that `fact` completes, if any."""
        match fact:
            case f.MembersChanged(kind="remove", learner=False):
                self._voter_removed = True
            case f.MembersChanged(kind="promote") if self._voter_removed:
                self.reached.add("replacement")
            case f.ClusterBegan(seeded=True):
                # A reseed may also start from a backup, if that is as new as the survivor's data.
                record = self._ledger.saved_record
                reseed = record.reseed if record is not None else None
                restores = fact.from_backup and (reseed is None or reseed.cluster_was_serving)
                self._seeded_clusters[fact.cluster] = "restore" if restores else "reseed"
                self._voter_removed = False
            case f.WriteAcknowledged() if fact.cluster in self._seeded_clusters:
                self.reached.add(self._seeded_clusters[fact.cluster])
            case f.RecordReplaced():
                self._last_save = None
            case f.Stored():
                self._see_save(fact)

    def _see_save(self, save: f.Stored) -> None:
        last, self._last_save = self._last_save, save
        rebuilt = 0 < self._ledger.knowledge_of(save.process).rebuilt_epoch == save.record.epoch
        if rebuilt and save.record.served:
            self.reached.add("rebuild")
        elif last is not None and last.record.served and last.process != save.process:
            self.reached.add("failover")
        if last is not None and last.record.target_size != save.record.target_size:
            self._voter_removed = False
