"""Passes backups through the scheduler: to encrypt them, or for members that run in an image.

The executor is given a URL on the scheduler instead of one at the target.  The controller cannot
tell the difference, except that the verified manifest says how the backup is stored.
"""

import hashlib
import threading
import time
from collections.abc import Callable, Iterator
from concurrent.futures import Future
from functools import partial

from attrs import evolve, frozen

from etcdmesos.adapters.backups import age
from etcdmesos.adapters.backups.backup_port import BackupPort
from etcdmesos.adapters.backups.catalogue import CatalogueCache
from etcdmesos.adapters.backups.target import ANY_SIZE, IDLE_SECONDS, Target, TargetFailed
from etcdmesos.adapters.backups.upload import UploadFailed, send
from etcdmesos.adapters.etcd_files.snapshot_hash import SnapshotHash
from etcdmesos.adapters.http.client import Limits
from etcdmesos.adapters.http.intake import Intake
from etcdmesos.adapters.http.pinned import pin_certificate
from etcdmesos.backups.manifest import Encryption, with_encryption
from etcdmesos.cluster.state.commands import AbandonBackup, PrepareUpload, VerifyBackup
from etcdmesos.cluster.state.events import UploadPrepared
from etcdmesos.errors import EtcdMesosError
from etcdmesos.protocol.orders import Means, UploadTarget, server_of
from etcdmesos.statemachine.ports import Post
from etcdmesos.statemachine.step import Command, CommandDone, Event


class ForwardingBackupPort(BackupPort):
    """A BackupPort that forwards a snapshot if the command asks for that, or for encryption."""

    def __init__(
        self,
        post: Post[Event],
        opener: Callable[[], Target],
        cluster: str,
        *,
        intake: Intake,
        address: str,
        certificate: bytes,
        cache: CatalogueCache | None = None,
    ) -> None:
        """`intake` receives the executors' uploads at this scheduler's `address`
        (http://host:port), over TLS with `certificate`."""
        super().__init__(post, opener, cluster, cache=cache)
        self._intake = intake
        self._address = address
        self._certificate = certificate
        self._uploads: dict[str, _Upload] = {}
        """The uploads that are not yet verified or abandoned, by the backup's name."""

    def _carry_out(self, command: Command) -> Event:
        """Handle uploads that pass through the scheduler, and leave the rest to BackupPort."""
        match command:
            case PrepareUpload() if command.forwarded or command.public_keys:
                return self._prepare(command)
            case VerifyBackup() if command.manifest.name in self._uploads:
                return self._verify(command)
            case AbandonBackup(name=name) if name in self._uploads:
                upload = self._uploads.pop(name)
                upload.stop()
                super()._carry_out(evolve(command, way=upload.upload_target))
                return CommandDone(command=command)
            case _:
                return super()._carry_out(command)

    def _interrupt_commands(self) -> None:
        for upload in tuple(self._uploads.values()):
            upload.stop()

    def _prepare(self, command: PrepareUpload) -> Event:
        """Prepare the upload at the target, but give the executor a URL on this scheduler."""
        prepared = super()._carry_out(command)
        assert isinstance(prepared, UploadPrepared)
        # `way` says where and how to upload the snapshot.
        upload = _Upload(prepared.way, command.public_keys, command.seconds)
        self._uploads[prepared.name] = upload
        path = self._intake.expect_upload(upload.run, seconds=command.seconds)
        url = pin_certificate(self._address + path, self._certificate)
        return evolve(
            prepared, way=UploadTarget(means=Means.PUT, parts=(url,), part_bytes=ANY_SIZE)
        )

    def _verify(self, command: VerifyBackup) -> Event:
        """Wait until the snapshot is forwarded, check its hash, and verify the target's copy."""
        manifest = command.manifest
        upload = self._uploads[manifest.name]
        stored = upload.result()
        received = stored.snapshot
        if not received.is_intact or received.sha256 != manifest.sha256:
            raise TargetFailed(f"{manifest.name} was damaged on its way to the scheduler")
        if stored.encryption is not None:
            manifest = with_encryption(manifest, stored.encryption)
        verified = super()._carry_out(
            evolve(command, manifest=manifest, way=upload.upload_target, tags=stored.tags)
        )
        del self._uploads[manifest.name]
        return verified


@frozen(kw_only=True)
class _UploadResult:
    snapshot: SnapshotHash
    """The hash of the plaintext that was received."""
    encryption: Encryption | None
    tags: tuple[str, ...]


class _Upload:
    """Forwards one snapshot to the target, and encrypts it if there are recipients."""

    def __init__(
        self, upload_target: UploadTarget, recipients: tuple[str, ...], seconds: float
    ) -> None:
        """`recipients` are the public keys to encrypt for.  `seconds` limits the upload."""
        self.upload_target = upload_target
        self._recipients = recipients
        self._deadline = time.monotonic() + seconds
        self._stopped = threading.Event()
        self._outcome = Future[_UploadResult]()

    def run(self, blocks: Iterator[bytes], size: int) -> None:
        """Upload the executor's snapshot to the target, and save the outcome for `result`."""
        try:
            self._outcome.set_result(self._store(blocks, size))
        except EtcdMesosError as error:
            server = server_of(self.upload_target.parts[0]) or "the target"
            self._outcome.set_exception(TargetFailed(f"storing the backup at {server}: {error}"))
        except Exception as error:
            self._outcome.set_exception(error)

    def stop(self) -> None:
        self._stopped.set()

    def result(self) -> _UploadResult:
        """Wait until the target has the whole snapshot.  Raises TargetFailed."""
        try:
            return self._outcome.result(max(0.0, self._deadline - time.monotonic()))
        except TimeoutError:
            raise TargetFailed("storing the backup took too long") from None

    def _store(self, blocks: Iterator[bytes], size: int) -> _UploadResult:
        """Upload `blocks`, encrypted if there are recipients, and return the hashes and ETags."""
        snapshot = SnapshotHash()
        ciphertext_hash = hashlib.sha256()
        received = self._hashed_blocks(blocks, snapshot.update)
        limits = Limits(idle=IDLE_SECONDS, total=self._deadline - time.monotonic())
        upload = partial(send, raise_if_cancelled=self._raise_if_cancelled)
        if not self._recipients:
            etags = upload(received, size, self.upload_target, limits)
            return _UploadResult(snapshot=snapshot, encryption=None, tags=etags)
        length, ciphertext = age.encrypt(received, size, self._recipients)
        sent = self._hashed_blocks(ciphertext, ciphertext_hash.update)
        etags = upload(sent, length, self.upload_target, limits)
        encryption = Encryption(
            recipients=self._recipients, size=length, sha256=ciphertext_hash.hexdigest()
        )
        return _UploadResult(snapshot=snapshot, encryption=encryption, tags=etags)

    def _hashed_blocks(
        self, blocks: Iterator[bytes], update_hash: Callable[[bytes], None]
    ) -> Iterator[bytes]:
        for block in blocks:
            self._raise_if_cancelled()
            update_hash(block)
            yield block

    def _raise_if_cancelled(self) -> None:
        if self._stopped.is_set():
            raise UploadFailed("the upload was stopped")
