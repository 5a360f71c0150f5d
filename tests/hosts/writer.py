"""An application: writes new keys through its machine's proxy, and logs each acknowledgement.

    python3 writer.py PREFIX FILE

Each line of the file has the time at which a write was sent, and its key.  The value is the key.
"""

import base64
import http.client
import json
import sys
import time

PAUSE_SECONDS = 0.2
TIMEOUT_SECONDS = 8.0
"""It is longer than etcd's own timeout of 7 s."""


def put(connection: http.client.HTTPConnection, key: str) -> bool:
    """Return whether etcd has acknowledged the write."""
    encoded = base64.b64encode(key.encode()).decode()
    try:
        connection.request("POST", "/v3/kv/put", json.dumps({"key": encoded, "value": encoded}))
        response = connection.getresponse()
        response.read()
    except (OSError, http.client.HTTPException) as error:
        print(f"{key}: {error!r}", flush=True)
        connection.close()
        return False
    return response.status == 200


def main(prefix: str, path: str) -> None:
    connection = http.client.HTTPConnection("127.0.0.1", 2379, timeout=TIMEOUT_SECONDS)
    with open(path, "a", buffering=1) as ledger:
        while True:
            sent_at = time.time()
            key = f"{prefix}{sent_at:.6f}"
            if put(connection, key):
                ledger.write(f"{sent_at} {key}\n")
            time.sleep(PAUSE_SECONDS)


if __name__ == "__main__":
    main(*sys.argv[1:])
