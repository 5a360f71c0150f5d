"""Commands that the documentation shows can be typed as they stand."""

import re

import pytest

from etcdmesos.cli import ctl, local, proxy, scheduler_flags, sim
from tests.docs.test_links import PAGES, ROOT

KNOWN = {
    "scheduler": scheduler_flags.FLAGS,
    "local": local.OWN_FLAGS + local.PASSED_ON,
    "proxy": proxy.FLAGS,
    "sim": sim.FLAGS,
    "ctl": ctl.FLAGS
    + tuple(flag for command in ctl.COMMANDS for flag in command.own_flags() if not flag.hidden),
}
COMMAND = re.compile(rf"etcd-mesos-({'|'.join(KNOWN)})\b((?:(?!, )[^`|#\n])*)")
FLAG = re.compile(r"(?<=\s)--?([a-z][\w-]*)")


def flags_of(program, arguments):
    also_the_schedulers = program == "ctl" and arguments.startswith((" init ", " check "))
    return KNOWN[program] + (KNOWN["scheduler"] if also_the_schedulers else ())


@pytest.mark.parametrize("page", PAGES, ids=lambda page: str(page.relative_to(ROOT)))
def test_flags_that_are_shown_exist(page):
    text = page.read_text().replace("\\\n", " ")
    unknown = [
        (program, flag)
        for program, arguments in COMMAND.findall(text)
        for flag in FLAG.findall(arguments)
        if flag not in ("help", "version")
        and not any(flag in (one.name, one.short) for one in flags_of(program, arguments))
    ]
    assert not unknown
