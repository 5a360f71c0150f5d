"""Converts a record to and from text, for any kind of store."""

import json
from collections.abc import Iterable, Iterator
from typing import Any

from etcdmesos.errors import RecordUnreadable, StoreUnavailable
from etcdmesos.statemachine.context import Durable, Saved
from etcdmesos.statemachine.loaded_commands import Entry, LoadedCommands
from etcdmesos.statemachine.record_converter import new_converter
from etcdmesos.statemachine.record_types import saved_types
from etcdmesos.statemachine.step import Command


class RecordText:
    """Reads and writes the records of one model as JSON.

    docs/library/statemachine.md lists the types.  Unknown fields and commands, which another
    version of the program may have saved, are skipped.
    """

    def __init__(
        self,
        model: type[Durable],
        commands: Iterable[type[Command]] = (),
        place: object = "the record",
    ) -> None:
        """Create a codec for `model`.  Raises TypeError if a saved field has an unsupported type.

        `commands` are the classes that may be in progress.  `place` names the record in errors.
        """
        self._commands = {kind.__name__: kind for kind in commands}
        self._types = saved_types(model, self._commands.values())
        self._place = place
        self._converter = new_converter()

    def read(self, text: str | bytes) -> Saved:
        """Parse a record from `text`.  Raises RecordUnreadable."""
        try:
            data = json.loads(text)
            return Saved(
                state=self._load("state", data["state"], str),
                fields={
                    name: self._load(name, value, self._types[name])
                    for name, value in self._load("fields", data["fields"], dict).items()
                    if name in self._types
                },
                under_way=self._load_commands(data["under_way"]),
            )
        except (ValueError, TypeError, KeyError) as error:
            raise RecordUnreadable(
                f"{self._place} is not a valid record for this program: {error}"
            ) from error

    def write(self, record: Saved) -> str:
        """Serialize `record` for the next process.  Raises StoreUnavailable."""
        try:
            fields = {k: self._dump(k, value, self._types[k]) for k, value in record.fields.items()}
            commands = list(self._dump_commands(record.under_way))
        except (ValueError, KeyError) as error:
            raise StoreUnavailable(f"{self._place} would not load correctly: {error}") from error
        data = {"state": record.state, "fields": fields, "under_way": commands}
        return json.dumps(data, indent=1)

    def _load(self, name: str, data: Any, kind: Any) -> Any:
        """Convert JSON data to the type `kind`.  Raises ValueError, which mentions `name`."""
        try:
            return self._converter.structure(data, kind)
        except Exception as error:  # cattrs passes on whatever a constructor raises
            raise ValueError(f"{name}: {error}") from error

    def _dump(self, name: str, value: Any, kind: Any) -> Any:
        """Convert `value` to JSON data.  Raises ValueError unless it loads as an equal value."""
        try:
            data = json.loads(json.dumps(self._converter.unstructure(value, kind)))
        except Exception as error:
            raise ValueError(f"{name} does not have its declared type: {error}") from error
        reloaded = self._load(name, data, kind)
        if reloaded != value and repr(reloaded) != repr(value):  # NaN differs from itself
            raise ValueError(f"{name} would be {reloaded!r} instead of {value!r}")
        return data

    def _load_commands(self, stored_commands: Iterable[tuple[str, Any]]) -> tuple[Command, ...]:
        """Return the commands that can be parsed.  The controller requests the others again."""
        commands = []
        skipped = []
        for name, fields in stored_commands:
            try:
                commands.append(self._load(name, fields, self._commands[name]))
            except KeyError, ValueError:
                skipped.append((name, fields))
        loaded = LoadedCommands(commands)
        # To recognize a record that we saved, `same_commands` serializes the commands that it lacks
        # with `dump`, and compares them with `skipped`.  LoadedCommands declares both attributes.
        loaded.skipped = skipped
        loaded.dump = _written_entries
        return loaded

    def _dump_commands(self, commands: Iterable[Command]) -> Iterator[tuple[str, Any]]:
        """Yield the class name and the JSON data of each command.

        A command that cannot be stored is skipped.  If it has an `order_key`, this raises
        ValueError instead, because the next process must know that the key is in use.
        """
        for command in commands:
            name = type(command).__name__
            ordered = command.order_key is not None
            if ordered and name not in self._commands:
                raise ValueError(f"{name} has an order_key: add it to the store's `commands`")
            try:
                yield name, self._dump(name, command, type(command))
            except ValueError:
                if ordered:
                    raise


def _written_entries(commands: Iterable[Command]) -> Iterator[Entry]:
    """Yield the class name and JSON data that a record would store for each of `commands`.

    Each loaded record carries this function as `LoadedCommands.dump`.  A bound method of RecordText
    in its place would make the record impossible to pickle.
    """
    # A command's format does not depend on the model's class, so the base class will do.
    return RecordText(Durable)._dump_commands(commands)
