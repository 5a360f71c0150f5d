"""The age format (age-encryption.org/v1) with X25519 keys, for streams of blocks.

The only module that imports pyrage, which is compiled and must stay out of executors.  Memory use
is constant.  No error contains a private key.
"""

import io
import itertools
import math
import queue
import re
import threading
from collections.abc import Callable, Generator, Iterable, Iterator, Sequence

import pyrage
from attrs import field, frozen

from etcdmesos.adapters.backups.compressed import Undecodable, starts_with
from etcdmesos.backups.manifest import NoKey as NoKey
from etcdmesos.errors import BadUsage, EtcdMesosError

SECRET_PREFIX = "AGE-SECRET-KEY-"  # noqa: S105
MAGIC = b"age-encryption.org/v1\n"
"""The first bytes of every encrypted file."""
_HEADER = re.compile(rb".*?\n--- [^\n]+\n", re.DOTALL)
_NONCE_BYTES = 16
_CHUNK_BYTES = 64 * 1024
_TAG_BYTES = 16


class DecryptionFailed(Undecodable):
    """The encrypted data was changed or cut short."""


def public_key(text: str) -> str:
    """Return the public key `text` in canonical form.  Raises BadUsage if it is not one."""
    try:
        return str(pyrage.x25519.Recipient.from_str(text))
    except pyrage.RecipientError:
        raise BadUsage("is not an age public key (age1…, 62 characters)") from None


def new_key_file() -> str:
    """Return a new private key, in the format of age-keygen."""
    key = pyrage.x25519.Identity.generate()
    return f"# public key: {key.to_public()}\n{key}\n"


def public_key_of(private: str) -> str:
    """Return the public key that belongs to a private one.  Raises BadUsage."""
    try:
        return str(pyrage.x25519.Identity.from_str(private).to_public())
    except pyrage.IdentityError:
        raise BadUsage(f"is not an age private key ({SECRET_PREFIX}1…)") from None


@frozen(kw_only=True)
class PrivateKeys:
    """A source of private keys.  By default there are none."""

    read: Callable[[], Sequence[str]] = field(default=tuple, repr=False)
    """Called for each decryption, so a changed file takes effect at once.  May raise BadUsage."""
    advice: str = "set -backup-private-key-file"
    """The instruction for the operator if there are no keys."""


NO_KEYS = PrivateKeys()


def encrypt(
    blocks: Iterable[bytes], size: int | None, recipients: Sequence[str]
) -> tuple[int | None, Iterator[bytes]]:
    """Encrypt `size` bytes for these public keys, and return the result's size and blocks.

    A size of None is unknown.  Otherwise the first blocks are read at once, because the length of
    age's header varies.  Whatever `blocks` raises is passed on, and leaves the age file incomplete.
    """
    keys = [pyrage.x25519.Recipient.from_str(recipient) for recipient in recipients]
    stream = _pipe_through(lambda pipe: pyrage.encrypt_io(pipe, pipe, keys), blocks)
    if size is None:
        return None, stream
    start = b""
    while (header := _HEADER.match(start)) is None:
        start += next(stream)
    # An age file has a header, a nonce, and the data in chunks that each carry a tag.
    chunks = max(1, math.ceil(size / _CHUNK_BYTES))
    total = header.end() + _NONCE_BYTES + size + chunks * _TAG_BYTES
    return total, itertools.chain([start], stream)


def decrypt(
    blocks: Iterable[bytes], keys: PrivateKeys, name: str, recipients: Sequence[str] = ()
) -> Iterator[bytes]:
    """Yield the plaintext of file `name`.  Raises NoKey, DecryptionFailed and errors of `blocks`.

    `recipients` are the public keys that it was encrypted for, if they are known.  Without them a
    damaged header looks like a wrong key.
    """
    message = f"{name} is encrypted and needs a private key"
    if recipients:
        message += f" for {' or '.join(recipients)}"
    wrong_key_error = NoKey(
        f"{message}: add it to -backup-private-key-file, which has no matching key"
    )
    try:
        private_keys = keys.read()
    except BadUsage as error:
        raise NoKey(f"{message}: {error}") from None
    if not private_keys:
        raise NoKey(f"{message}: {keys.advice}")
    if recipients and not set(recipients) & set(map(public_key_of, private_keys)):
        raise wrong_key_error
    identities = [pyrage.x25519.Identity.from_str(key) for key in private_keys]
    try:
        yield from _pipe_through(lambda pipe: pyrage.decrypt_io(pipe, pipe, identities), blocks)
    except _AgeFailed as error:
        if not recipients and "no matching keys" in str(error).lower():
            raise wrong_key_error from None
        raise DecryptionFailed("is damaged: it cannot be decrypted") from None


def decrypt_if_encrypted(blocks: Iterator[bytes], keys: PrivateKeys, name: str) -> Iterator[bytes]:
    """Yield `blocks`, decrypted if they are encrypted.  Raises the same errors as `decrypt`."""
    is_encrypted, blocks = starts_with(blocks, MAGIC)
    yield from decrypt(blocks, keys, name) if is_encrypted else blocks


# pyrage reads from one file and writes to another in a single call.  To get an iterator, that call
# runs on a thread.  The thread never touches the source, so it can be abandoned at any time.


class _AgeFailed(EtcdMesosError):
    """pyrage raised an error."""


def _pipe_through(run: Callable[[_Pipe], None], blocks: Iterable[bytes]) -> Generator[bytes]:
    """Call `run` on a thread, feed it `blocks`, and yield the data that it writes."""
    pipe = _Pipe()
    source = filter(None, blocks)
    threading.Thread(target=pipe.serve, args=(run,), name="age", daemon=True).start()
    try:
        while True:
            written, finished = pipe.output.get()
            if pipe.failure is not None:
                raise _AgeFailed(pipe.failure)
            if written:
                yield written
            if finished:
                return
            pipe.input.put(next(source, b""))  # b"" marks the end of the input
    finally:
        pipe.input.put(None)  # makes the thread give up if it still waits for input


class _Pipe:
    """Acts as pyrage's input and output file.  It sends its output whenever it needs more input."""

    def __init__(self) -> None:
        self.input = queue.SimpleQueue[bytes | None]()
        """b"" is the end of the input; None abandons the work."""
        self.output = queue.SimpleQueue[tuple[bytes, bool]]()
        """Pairs of the data that pyrage has written, and whether it has finished."""
        self.failure: str | None = None
        self._unread = io.BytesIO()
        self._written: list[bytes] = []
        self._abandoned = False

    def serve(self, run: Callable[[_Pipe], None]) -> None:
        """Call `run` with this pipe, save its error if it fails, and send the final output."""
        try:
            run(self)
        except BaseException as error:  # a panic in Rust is no Exception
            self.failure = str(error)
        self._send_output(finished=True)

    def read(self, size: int) -> bytes:
        """Return up to `size` bytes of input to pyrage, which runs on its own thread.

        When a block is used up, hand what pyrage has written to the consuming thread.  That replies
        with the next block, or with None to abandon the work, after which reads raise EOFError.
        """
        if data := self._unread.read(size):
            return data
        self._send_output(finished=False)
        if self._abandoned or (block := self.input.get()) is None:
            self._abandoned = True
            raise EOFError
        self._unread = io.BytesIO(block)
        return self._unread.read(size)

    def write(self, data: bytes) -> int:
        self._written.append(data)
        return len(data)

    def flush(self) -> None:
        """Do nothing: the output is sent when more input is needed."""

    def _send_output(self, *, finished: bool) -> None:
        """Pass the data that pyrage has written so far to the thread that consumes it."""
        self.output.put((b"".join(self._written), finished))
        self._written.clear()
