"""The generated pages of the reference are complete, and do not repeat themselves."""

import inspect
import re
from collections import Counter

import pytest

from etcdmesos.cli import ctl
from etcdmesos.cli.flags import default_text
from etcdmesos.cli.pages import codes, commands, http_api, metrics, simulation
from etcdmesos.cli.pages.programs import PROGRAMS
from etcdmesos.cluster.reason import Code
from etcdmesos.cluster.status.findings import FindingKind
from etcdmesos.errors import EtcdMesosError
from etcdmesos.simulation.faults import Fault, base, registered
from etcdmesos.simulation.options import Options
from tests.docs.manual_pages import ROOT
from tests.docs.metric_series import exported_series

FLAGS_BY_HEADING = {
    **{name: flags for name, _, flags in PROGRAMS},
    **{f"{ctl.PROGRAM} {c.name}": c.own_flags() for c in ctl.COMMANDS if c.own_flags()},
}
FLAG_ROW = re.compile(r"^\| `(?:-\w, )?-([\w-]+)(.*)", re.MULTILINE)


def section(page, heading):
    """Return the text below the first such heading, which is where a link leads."""
    return re.search(rf"(?ms)^(#+) {re.escape(heading)}\n(.*?)(?=^(?:\1|##) |\Z)", page)[2]


@pytest.mark.parametrize("heading", FLAGS_BY_HEADING)
def test_each_commands_section_lists_or_links_to_exactly_its_flags(heading):
    """A section has table rows for its own flags, and links to the groups of flags that it shares.

    Each flag's row, wherever it is, must show the flag's help text and its default.
    """
    page = commands.page()
    text = section(page, heading)
    if heading == ctl.PROGRAM:
        text = text.partition("###")[0]
    rows = dict(FLAG_ROW.findall(text))
    for group, names in re.findall(r"(?m)^- \[(.*)\]\(#.*\): (.*)", text):
        assert not group.startswith("etcd-mesos-"), f"{names} need a group"
        shared = dict(FLAG_ROW.findall(section(page, group)))
        rows |= {name: shared[name] for name in re.findall(r"`-(.*?)`", names)}
    flags = [flag for flag in FLAGS_BY_HEADING[heading] if not flag.without_effect]
    assert rows.keys() == {flag.name for flag in flags if not flag.hidden}
    for program in re.findall(r"all flags of \[(.*?)\]", text):
        rows = dict(FLAG_ROW.findall(section(page, program))) | rows
    for flag in flags:
        row = rows[flag.name].replace("`", "")
        assert flag.help.replace("`", "") in row
        assert default_text(flag) == "false" or default_text(flag) in row
        assert flag.required == (f"`-{flag.name}` is **required**" in text)


def test_the_command_reference_has_no_duplicate_flag_rows():
    # Every row of the page's flag tables occurs exactly once.
    assert {*Counter(FLAG_ROW.findall(commands.page())).values()} == {1}


def test_the_reference_page_of_status_codes_lists_each_code_exactly_once():
    """Each kind of finding has a table row.  Each reason code is either in a table or in a list."""
    page = codes.page()
    first_cells = " ".join(re.findall(r"(?m)^\| (`.*?) \|", section(page, "Findings")))
    assert sorted(re.findall(r"\w+", first_cells)) == sorted(kind.value for kind in FindingKind)
    in_tables = re.findall(r"[|>] `(\w+)`: ", page)
    lists = re.findall(r"(?m)^- .*(?=: see )|^Without advice:[^.]*", page)
    in_lists = re.findall(r"`(\w+)`", "".join(lists))
    assert sorted(in_tables + in_lists) == sorted(map(str, Code))


def test_the_status_codes_page_has_no_empty_cell_and_no_unclear_placeholder():
    """Placeholders are in italics.  Unclear JSON keys, such as `said`, must get a better label."""
    page = codes.page()
    assert not re.findall(r"\| +\||\*(?:said|given|because|theirs|has|runs)\*", page)
    assert "| *detail* | `said` |" in page


def test_the_metrics_page_lists_exactly_the_exported_metrics_and_labels():
    """Both sides are reduced to "name,label,label".  `exported_series` has "name,label=value"."""
    rows = re.findall(r"(?m)^\| `(\w+)` \| \w+ \|(.*?)\|", metrics.page())
    listed = [",".join([name, *sorted(re.findall(r"\w+", labels))]) for name, labels in rows]
    scraped = {
        re.sub("=[^,]*", "", name) for name in exported_series() if name.startswith("etcd_mesos_")
    }
    assert sorted(listed) == sorted(scraped)


def test_every_built_in_fault_is_described_once(monkeypatch):
    built_in = [n for n, fault in registered().items() if fault.__module__.startswith("etcdmesos.")]
    monkeypatch.setattr(base, "_registered", dict(registered()))

    class Custom(Fault):
        """A user's fault is registered, but does not belong on the page."""

    assert Custom in registered().values()
    described = re.findall(r"(?m)^\| `(\w+)` \| .+\. \|$", section(simulation.page(), "Faults"))
    assert sorted(described) == sorted(built_in)


def test_every_option_of_the_simulation_is_listed_with_its_default():
    rows = dict(re.findall(r"(?m)^\| `(\w+)` \| (.*)", section(simulation.page(), "Options")))
    assert rows.keys() == inspect.signature(Options).parameters.keys()
    # Two sample rows show the default, and then the description.
    assert rows["faults"].startswith("`{}` | The names of the faults")
    assert rows["faults_wanted"].startswith("`8` | How many faults")


def test_regenerating_the_api_page_removes_a_stale_operation_and_keeps_the_rest(tmp_path):
    current = (ROOT / "docs/reference/http-api.md").read_text()
    header = "| parameters |\n|---|---|---|\n"
    assert header in current
    (tmp_path / "api.md").write_text(current.replace(header, f"{header}| `gone` | | |\n"))
    assert http_api.page(tmp_path / "api.md") == current


def test_regenerating_the_api_page_fails_if_it_has_no_operations_table(tmp_path):
    (tmp_path / "api.md").write_text("# The HTTP API\n")
    with pytest.raises(EtcdMesosError, match=r"api\.md: lacks the line \| operation"):
        http_api.page(tmp_path / "api.md")
