"""bin/: each executable is one file that runs on any Linux, and leaves nothing behind where there
is a Python that fits.

They are built by `make`; `make test` sees to it.
"""

import os
import platform
import re
import shutil
import subprocess
import sys
import tempfile
import zipfile
import zlib
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path

import pytest

from etcdmesos import __version__
from etcdmesos.version import SERIES

ROOT = Path(__file__).parents[2]
NAMES = [
    "etcd-mesos-scheduler",
    "etcd-mesos-executor",
    "etcd-mesos-local",
    "etcd-mesos-sim",
    "etcd-mesos-ctl",
]
BUILD = ROOT / "packaging" / "build_bin.py"

# Imports every module of ours in an archive, as the archive's own start would.
IMPORT_ALL = """
import importlib, re, sys, zipfile
archive = sys.argv[1]
sys.path.insert(0, archive)
with zipfile.ZipFile(archive) as content:
    names = content.namelist()
    start = content.read("__main__.py").decode()
import executable_start
native = eval(re.search(r"^start\\('[^']*', (.*)\\)$", start, re.MULTILINE)[1])
sys.meta_path.insert(0, executable_start.NativeModules(native))
for name in names:
    if name.startswith("etcdmesos/") and name.endswith(".py"):
        importlib.import_module(name[:-3].removesuffix("/__init__").replace("/", "."))
"""

# Starts an archive, and prints what of ours was compiled on the way to its help.
COMPILED_AT_THE_START = """
import re, sys, zipimport
archive = sys.argv[1]
sys.path.insert(0, archive)
import executable_start
main = zipimport.zipimporter(archive).get_source("__main__")
entry, native = re.search(r"^start\\('([^']*)', (.*)\\)$", main, re.MULTILINE).groups()
compiled = []
sys.addaudithook(lambda event, given: event == "compile" and compiled.append(str(given[1])))
sys.argv = ["it", "--help"]
sys.stdout = sys.stderr
try:
    executable_start.start(entry, eval(native))
finally:
    ours = [name for name in compiled if "etcdmesos/" in name]
    print(*ours, sep="\\n", file=sys.__stdout__)
"""

SHOWN_BY_TRACEBACK = """
import sys, traceback
sys.path.insert(0, sys.argv[1])
import executable_start
executable_start.use(executable_start.__loader__, own_python=False)
import etcdmesos.statemachine.controller
try:
    etcdmesos.statemachine.controller.react(None, None)
except AttributeError:
    traceback.print_exc()
"""


def executable(name: str) -> Path:
    path = ROOT / "bin" / name
    if not path.exists():
        pytest.fail(f"{path} is not there: run `make` first")
    return path


# Debian's own Python where there is one.
BARE_PATH = f"/usr/bin:/bin:{sys.base_prefix}/bin"


def run_bare(
    *command: str | Path, home: Path, path: str = BARE_PATH, **more: str
) -> subprocess.CompletedProcess[str]:
    """Run on what a bare host has, with `more` in the environment."""
    environment = {"PATH": path, "HOME": str(home), **more}
    return subprocess.run(command, env=environment, cwd=home, capture_output=True, text=True)


@pytest.mark.parametrize("name", NAMES)
def test_it_runs_in_a_bare_environment_and_leaves_nothing_behind(name: str, tmp_path: Path) -> None:
    answer = run_bare(executable(name), "--help", home=tmp_path)
    assert answer.returncode == 0, answer.stderr
    assert answer.stdout.startswith(f"usage: {name}")
    assert list(tmp_path.iterdir()) == []


@pytest.mark.parametrize("name", NAMES)
def test_it_says_its_version(name: str, tmp_path: Path) -> None:
    expected = SERIES if name == "etcd-mesos-executor" else __version__
    answer = run_bare(executable(name), "-version", home=tmp_path)
    assert (answer.returncode, answer.stdout) == (0, f"{name} {expected}\n")


@pytest.mark.parametrize("name", NAMES)
def test_a_bad_flag_is_bad_usage(name: str, tmp_path: Path) -> None:
    answer = run_bare(executable(name), "-no-such-flag=1", home=tmp_path)
    assert answer.returncode == 2
    assert "Traceback" not in answer.stderr


@pytest.mark.parametrize("name", NAMES)
def test_all_that_its_modules_import_is_in_it(name: str, tmp_path: Path) -> None:
    """Without the site packages of this Python: only the archive and the standard library count."""
    answer = run_bare(sys.executable, "-IS", "-c", IMPORT_ALL, executable(name), home=tmp_path)
    assert answer.returncode == 0, answer.stderr


def test_the_executor_is_small_and_has_nothing_compiled() -> None:
    """But for its Python, which every agent fetches once."""
    path = executable("etcd-mesos-executor")
    assert path.stat().st_size < 32_000_000
    with zipfile.ZipFile(path) as archive:
        names = archive.namelist()
    assert [name for name in names if name.endswith(".so")] == []
    top = {name.split("/")[0] for name in names}
    assert top.isdisjoint(
        {"grpc", "etcd3", "google", "kazoo", "pyrage", "starlette", "uvicorn", "hypothesis"}
    )
    assert {"etcdmesos", "pymesos", "http_parser", "h11", "attr", "transitions", "yaml"} <= top


@pytest.mark.parametrize("name", NAMES)
def test_its_start_compiles_no_module(name: str, tmp_path: Path) -> None:
    """Of ours; a Python that is installed has the code of its own modules."""
    command = (sys.executable, "-IS", "-c", COMPILED_AT_THE_START, executable(name))
    answer = run_bare(*command, home=tmp_path)
    assert answer.returncode == 0, answer.stderr
    assert answer.stderr.startswith("usage: ")
    assert answer.stdout.split() == []


def test_the_scheduler_inflates_no_large_module_during_a_start() -> None:
    """A module with prepared code has no compressed .pyc file."""
    with zipfile.ZipFile(executable("etcd-mesos-scheduler")) as archive:
        compressed = {file.filename for file in archive.infolist() if file.compress_type}
    assert [name for name in compressed if name.endswith(".so")] == []
    for module in ("etcdmesos/cluster/controller", "grpc/__init__", "h2/connection", "yaml/reader"):
        assert f"{module}.py" in compressed
        assert f"{module}.pyc" not in compressed


def test_a_traceback_shows_the_source(tmp_path: Path) -> None:
    """Also of modules whose code lies ready."""
    path = executable("etcd-mesos-executor")
    answer = run_bare(sys.executable, "-IS", "-c", SHOWN_BY_TRACEBACK, path, home=tmp_path)
    assert re.search(
        r'File "etcdmesos/statemachine/controller.py", line .*\n    \w', answer.stderr
    ), answer.stderr


@pytest.mark.parametrize("name", NAMES)
def test_licences_and_data_travel_along(name: str) -> None:
    with zipfile.ZipFile(executable(name)) as archive:
        names = archive.namelist()
    assert any(re.match(r"attrs-[^/]*\.dist-info/.*LICENSE", member) for member in names)
    if "etcdmesos/statemachine/chart.py" in names:
        assert any(member.startswith("etcdmesos/statecharts/") for member in names)


def test_the_scheduler_has_uplot_and_no_executable_has_the_screenshot() -> None:
    for name in NAMES:
        with zipfile.ZipFile(executable(name)) as archive:
            files = {Path(member).name for member in archive.namelist()}
        assert "dashboard.png" not in files
        if name == "etcd-mesos-scheduler":
            assert {"uplot.min.js", "uplot.min.css", "uplot.LICENSE.md"} <= files


def test_the_same_executor_code_gives_the_same_bytes(tmp_path: Path) -> None:
    """Members need a rollout if the hash differs.  Here, only the version and the scheduler do."""
    tree = tmp_path / "tree"
    for name in ("compat", "etcdmesos", "packaging"):
        shutil.copytree(ROOT / name, tree / name, ignore=shutil.ignore_patterns("__pycache__"))
    (tree / ".cache").mkdir()
    (tree / ".cache/python").symlink_to(ROOT / ".cache/python")
    for name, line in {
        "cli/flag_names.py": "ALL_FLAG_NAMES += ('new-flag',)",
        "cluster/controller.py": "NEW = 1",
        "released_names.py": "NEW = 1",
        "statecharts/cluster.md": "A new sentence.",
        "statecharts/cluster.yaml": "new: 1",
        "_version.py": "VERSION = '0.2.99999'",
    }.items():
        with (tree / "etcdmesos" / name).open("a") as file:
            print(line, file=file)
    (tree / "PKG-INFO").touch()  # an sdist keeps its version
    subprocess.run(
        [sys.executable, "packaging/build_bin.py", "etcd-mesos-executor", "--into", tmp_path],
        cwd=tree,
        env=dict(os.environ, PYTHONHASHSEED="7", TZ="UTC+7"),
        check=True,
    )
    again = tmp_path / "etcd-mesos-executor"
    assert again.read_bytes() == executable("etcd-mesos-executor").read_bytes()


@pytest.mark.parametrize("name", NAMES)
def test_make_run_installs_every_package_that_it_bundles(name: str) -> None:
    """`make run` installs only a part of the lock."""
    program = "from install_venv import *; print(*runtime_entries(LOCK.read_text()), sep='')"
    entries = subprocess.check_output([sys.executable, "-c", program], cwd=BUILD.parent, text=True)
    installed = set(re.findall(r"^([a-z0-9-]+)==", entries, re.MULTILINE))
    with zipfile.ZipFile(executable(name)) as archive:
        found = re.findall(r"^(\w+)-[^/]*\.dist-info/", "\n".join(archive.namelist()), re.MULTILINE)
    assert found
    assert {package.lower().replace("_", "-") for package in found} <= installed
    assert installed.isdisjoint({"mypy", "pytest", "ruff"})


def test_ctl_contains_the_runbooks(tmp_path: Path) -> None:
    answer = run_bare(executable("etcd-mesos-ctl"), "explain", "EtcdQuorumLost", home=tmp_path)
    assert "reseed -dry-run" in answer.stdout, answer.stderr


def test_an_unknown_executable_is_bad_usage() -> None:
    answer = subprocess.run([sys.executable, BUILD, "etcdctl"], capture_output=True, text=True)
    assert answer.returncode == 2
    assert "no executable 'etcdctl'" in answer.stderr


@pytest.fixture
def host(tmp_path):
    """The PATH of a host without a Python; its home is `tmp_path`."""
    tools = tmp_path / "tools"
    tools.mkdir()
    for name in ("sh", "uname", "mkdir", "rm", "tar"):
        (tools / name).symlink_to(shutil.which(name))
    return str(tools)


@pytest.mark.parametrize("name", NAMES)
def test_without_a_python_on_the_host_it_has_its_own(name, host, tmp_path):
    """Unpacked once for a user, and for a service into the folder that systemd gives it."""
    for _ in range(2):
        answer = run_bare(executable(name), "--help", home=tmp_path, path=host)
        assert answer.returncode == 0, answer.stderr
        assert answer.stdout.startswith(f"usage: {name}")
    (own,) = (tmp_path / ".cache" / "etcd-mesos").iterdir()
    assert own.name.startswith("python-")
    licences = {path.name for path in (own / "licences").iterdir()}
    assert any(name.startswith("python") for name in licences)


def test_one_that_was_built_where_there_is_no_dpkg(host, tmp_path):
    """Few licences are found there, so the zip of its standard library is near the end of what the
    zip of its modules is added to."""
    build = [sys.executable, BUILD, "etcd-mesos-executor", "--into", tmp_path]
    subprocess.run(build, env=dict(os.environ, PATH=host), check=True)
    answer = run_bare(tmp_path / "etcd-mesos-executor", "-version", home=tmp_path, path=host)
    assert answer.returncode == 0, answer.stderr


DAMAGE = {
    "emptied": lambda path: path.write_bytes(b""),
    "zeroed": lambda path: path.write_bytes(bytes(path.stat().st_size)),
    "halved": lambda path: os.truncate(path, path.stat().st_size // 2),
    "deleted": Path.unlink,
    "not executable": lambda path: path.chmod(0o644),
}


def files_below(folder: Path) -> dict[Path, int]:
    """The checksum of each."""
    return {path: zlib.crc32(path.read_bytes()) for path in folder.rglob("*") if path.is_file()}


@pytest.mark.parametrize(
    ("damage", "pattern"),
    [
        *((damage, "*") for damage in DAMAGE),
        ("halved", "libc.so.6"),  # Python crashes
        ("zeroed", "libssl*"),  # Python starts, and would fail later
        ("emptied", "files"),
    ],
)
def test_a_damaged_python_is_unpacked_again(damage, pattern, host, tmp_path):
    """After a power cut, or after a job that deletes old files."""
    command, cache = (executable("etcd-mesos-ctl"), "-version"), tmp_path / ".cache"
    version = run_bare(*command, home=tmp_path, path=host).stdout
    intact = files_below(cache)
    damaged = [path for path in intact if path.match(pattern)]
    assert damaged
    for path in damaged:
        DAMAGE[damage](path)
    answer = run_bare(*command, home=tmp_path, path=host)
    assert (answer.returncode, answer.stdout, answer.stderr) == (0, version, "")
    assert files_below(cache) == intact
    (Path(host) / "tar").unlink()  # an intact one is not unpacked again
    assert run_bare(*command, home=tmp_path, path=host).stdout == version


def test_programs_that_start_together_share_one_python(host, tmp_path):
    def start(_):
        return run_bare(executable("etcd-mesos-ctl"), "-version", home=tmp_path, path=host)

    with ThreadPoolExecutor(4) as pool:
        answers = list(pool.map(start, range(4)))
    assert {(answer.returncode, answer.stderr) for answer in answers} == {(0, "")}
    assert len(list((tmp_path / ".cache").rglob("python-*"))) == 1


@pytest.mark.skipif(platform.libc_ver()[0] != "glibc", reason="only glibc has NSS modules")
def test_nss_modules_get_no_part_of_the_hosts_c_library(host, tmp_path):
    """Those of Debian 11 need libpthread.so.0, and Debian 11's does not load with a newer glibc."""
    run_bare(executable("etcd-mesos-executor"), "-version", home=tmp_path, path=host)
    (own,) = (tmp_path / ".cache" / "etcd-mesos").glob("*/etcd-mesos-python")
    names = ["libpthread.so.0", "libdl.so.2", "librt.so.1", "libresolv.so.2"]
    loads = f"import ctypes; [*map(ctypes.CDLL, {names})]; print(open('/proc/self/maps').read())"
    loaded = run_bare(own, "-ISc", loads, home=tmp_path, path=host).stdout.split()
    assert {f"{own.parent}/lib/{name}" for name in names} <= set(loaded)


def test_on_a_full_disk_nothing_is_left_of_its_python(host, tmp_path):
    """A supervisor tries again and again."""
    (Path(host) / "tar").unlink()
    (Path(host) / "tar").write_text("#!/bin/sh\necho x >$3/lib; exit 2\n")
    (Path(host) / "tar").chmod(0o755)
    answer = run_bare(executable("etcd-mesos-executor"), home=tmp_path, path=host)
    assert (answer.returncode, "cannot unpack its Python" in answer.stderr) == (1, True)
    assert list((tmp_path / ".cache" / "etcd-mesos").iterdir()) == []


def test_the_folder_of_its_python_is_chosen_as_it_says(host, tmp_path):
    """Also that of a service, for which systemd has chosen one."""
    program, given = executable("etcd-mesos-ctl"), {"CACHE_DIRECTORY": "/dev/null/etcd-mesos"}
    answer = run_bare(program, "-version", home=tmp_path, path=host, **given)
    (name,) = re.findall(r"(\w+)=FOLDER", answer.stderr)
    given[name] = str(tmp_path / "chosen")
    answer = run_bare(program, "-version", home=tmp_path, path=host, **given)
    assert answer.returncode == 0, answer.stderr


def test_in_a_sandbox_it_has_its_own_and_leaves_nothing_outside(host, tmp_path):
    sandbox = tmp_path / "sandbox"
    sandbox.mkdir()
    program = executable("etcd-mesos-executor")
    answer = subprocess.run(
        [program, "-version"], env={"PATH": BARE_PATH, "MESOS_SANDBOX": str(sandbox)}, cwd=sandbox
    )
    assert answer.returncode == 0
    assert [path.name[:7] for path in sandbox.iterdir()] == ["python-"]
    assert {path.name for path in tmp_path.iterdir()} == {"sandbox", "tools"}


def test_what_a_host_preloads_stays_with_its_c_library(tmp_path):
    """A library that wants a newer one than ours would end every member, as some allocators do."""

    def errors(**more):
        environment = {"PATH": "/usr/bin:/bin", "MESOS_SANDBOX": str(tmp_path), **more}
        command = [executable("etcd-mesos-executor"), "-version"]
        done = subprocess.run(command, env=environment, capture_output=True, text=True)
        assert done.returncode == 0
        return done.stderr.count("cannot be preloaded")

    assert errors() == 0
    # The shell's own loader complains, and nobody after it.
    assert errors(LD_PRELOAD="none.so") == 1


@pytest.mark.skipif(os.geteuid() != 0, reason="only root can start it as another user")
def test_a_work_dir_that_is_closed_to_its_user_is_named(tmp_path):
    """As an agent leaves it whose service has UMask=0077."""
    sandbox = tmp_path / "work" / "sandbox"
    sandbox.mkdir(parents=True)
    os.chown(sandbox, 65534, 65534)
    sandbox.parent.chmod(0o700)
    shutil.copy(executable("etcd-mesos-executor"), sandbox)
    answer = subprocess.run(
        ["sh", "./etcd-mesos-executor", "-version"],
        env={"PATH": "/usr/bin:/bin", "MESOS_SANDBOX": str(sandbox)},
        cwd=sandbox,
        user=65534,
        group=65534,
        capture_output=True,
        text=True,
    )
    assert answer.returncode == 126
    assert answer.stderr == (
        f"etcd-mesos-executor: its user may not enter {sandbox}: "
        "the agent's --work_dir must let others pass (chmod o+x, and umask 022 for the agent)\n"
    )


@pytest.mark.skipif(os.geteuid() != 0, reason="only root can start it as another user")
def test_a_machine_without_threads_to_spare_is_named():
    """Limits count all processes of a user, or of an agent and its tasks."""
    nobody_elses = 54321
    names = ("AGENT_ENDPOINT", "FRAMEWORK_ID", "EXECUTOR_ID", "DIRECTORY", "SANDBOX")
    # Not below the folders of pytest, which only root may enter.
    with tempfile.TemporaryDirectory() as sandbox:
        os.chown(sandbox, nobody_elses, nobody_elses)
        shutil.copy(executable("etcd-mesos-executor"), sandbox)
        answer = subprocess.run(
            ["prlimit", "--nproc=3", "sh", "./etcd-mesos-executor"],
            env={"PATH": "/usr/bin:/bin", **{f"MESOS_{name}": sandbox for name in names}},
            cwd=sandbox,
            user=nobody_elses,
            group=nobody_elses,
            extra_groups=(),
            capture_output=True,
            text=True,
        )
    assert answer.returncode == 1
    assert answer.stderr.splitlines()[-1] == (
        "etcd-mesos-executor: this user has reached the thread limit: "
        "raise the agent's LimitNPROC= or TasksMax="
    )


def test_its_own_python_is_whole(host, tmp_path):
    """What a program starts with `sys.executable` works, and finds all that it may need."""
    started = run_bare(executable("etcd-mesos-executor"), "-version", home=tmp_path, path=host)
    assert started.returncode == 0, started.stderr
    (own,) = (tmp_path / ".cache" / "etcd-mesos").glob("*/etcd-mesos-python")
    asked = "import sys; sys.path.append(sys.prefix + '/library.zip'); import ssl, json, ctypes"
    answer = run_bare(own, "-ISc", asked, home=tmp_path, path=host)
    assert answer.returncode == 0, answer.stderr
    # As Apache Mesos is started by it.
    shutil.copy(own.parent / "lib" / "libm.so.6", tmp_path / "libother.so")
    loads, there = "import ctypes; ctypes.CDLL('libother.so')", {"LD_LIBRARY_PATH": str(tmp_path)}
    answer = run_bare(own, "-ISc", loads, home=tmp_path, path=host, **there)
    assert answer.returncode == 0, answer.stderr
    (library,) = own.parent.glob("lib*/python*.zip")
    modules = zipfile.ZipFile(library).namelist()
    packages = {str(folder) for name in modules for folder in Path(name).parents} - {"."}
    assert {name for name in packages if f"{name}/__init__.pyc" not in modules} == set()


def test_on_another_processor_it_says_so(host, tmp_path):
    (Path(host) / "uname").unlink()
    (Path(host) / "uname").write_text("#!/bin/sh\necho riscv64\n")
    (Path(host) / "uname").chmod(0o755)
    answer = run_bare(executable("etcd-mesos-executor"), home=tmp_path, path=host)
    assert answer.returncode == 126
    assert "this machine is riscv64" in answer.stderr
    assert answer.stderr.count("\n") == 1


def test_where_nothing_may_be_executed_it_says_so(tmp_path):
    """An agent's work directory may be mounted noexec."""
    (tmp_path / "sandbox").mkdir()
    script = """mount -t tmpfs -o noexec none sandbox && cp "$0" sandbox && cd sandbox &&
        echo mounted && MESOS_SANDBOX=$PWD sh ./etcd-mesos-executor"""
    answer = subprocess.run(
        ["unshare", "--mount", "sh", "-c", script, executable("etcd-mesos-executor")],
        cwd=tmp_path,
        capture_output=True,
        text=True,
    )
    if not answer.stdout:
        pytest.skip(f"no mounts of our own: {answer.stderr.strip()}")
    assert answer.returncode == 126
    assert "must not be mounted noexec" in answer.stderr
    assert answer.stderr.count("\n") == 1


def test_what_the_standard_library_imports_lazily_comes_along() -> None:
    """pathlib of Python 3.15 does so, and no member could start without glob."""
    program = r"import own_python as p; print(*p.named_in(b'lazy from glob import x\n', ''))"
    found = subprocess.run(
        [sys.executable, "-c", program], cwd=BUILD.parent, capture_output=True, text=True
    )
    assert found.stdout.split() == ["glob", "glob.x"]


def test_the_simulation_runs_in_several_processes(tmp_path):
    """The workers need the archive's compiled modules too."""
    command = [executable("etcd-mesos-sim"), "-seeds=1", "-jobs=2"]
    (config := tmp_path / "scheduler.yaml").write_text("backup-url: s3://backups/etcd\n")
    report = [f"-config={config}", "-failure=member"]
    for flags, expected in ([], "violations  0"), (report, "All times are simulated"):
        done = subprocess.run(
            [*command, *flags], capture_output=True, text=True, timeout=300, check=False
        )
        assert done.returncode == 0, done.stderr
        assert expected in done.stdout
