"""Lets a CoreHost use an ordinary RecordStore."""

from etcdmesos.errors import StoreError


class ImmediateStore:
    """Adapts a RecordStore to the callback interface of a Store.  Calls take no virtual time."""

    def __init__(self, store):
        self._store = store

    def load(self, done, /):
        try:
            answer = self._store.load()
        except StoreError as error:
            answer = error
        done(answer)

    def save(self, record, done, /):
        try:
            self._store.save(record)
        except StoreError as error:
            done(error)
        else:
            done(None)

    def close(self):
        self._store.close()

    def abandon(self):
        self._store.close()
