"""Each application process has its own proxy."""

from contextlib import contextmanager

from tests.end_to_end.proxies import running_proxy


@contextmanager
def proxy_for(application, etcd):
    flags = ("-front=tcp", f"-cluster-name={etcd.name}", *etcd.tls.client_flags)
    with running_proxy(etcd.stand.master, etcd.version, *flags) as started:
        try:
            started.daemon.wait_for_part("forwarding new connections")
            yield started
        finally:
            (etcd.folder / f"proxy-{application}.log").write_text(started.output_so_far())
