# `make help` lists the targets.  Repeated runs are quick, because they skip what is up to date.

PYTHON ?= $(if $(shell command -v python3.15),python3.15,python3)
ifneq ($(filter-out help clean distclean,$(or $(MAKECMDGOALS),all)),)
ifneq ($(shell $(PYTHON) -c 'import sys; print(sys.version_info >= (3, 15))' 2>/dev/null),True)
$(error PYTHON=$(PYTHON) is not Python 3.15: install it (`uv python install 3.15`), or run `make PYTHON=/path/to/python3.15`)
endif
endif
UV_VERSION := 0.14.1

# For `make run`.
AGENTS ?= 5
CLUSTER_NAME ?= demo
CLUSTER_SIZE ?= 3
ETCD_VERSION ?= 3.5.30
WORK_DIR ?= .cache/run
# More flags, such as RUN_FLAGS="-admin-port=23401 -auto-reseed=false".
RUN_FLAGS ?=

# For `make sim`.
SEEDS ?= 1000
SIM_FLAGS ?=
# For `make sim-planted`: one bug, or `list`.  With SIM_FLAGS, the simulator runs with that bug.
BUG ?=

# For `make chaos`; each seed injects different faults.
MINUTES ?= 10
SEED ?=
# `no`: no byte is flipped, so every report of corruption is a violation.
FLIP ?= yes

# For the tests, such as PYTEST_FLAGS="-k reseed -x".  A name or a path selects from all tests.
PYTEST_FLAGS ?=
# Tests that run at once; `auto` follows from the cores and the memory.
TEST_JOBS ?= auto

# For `make test-hosts`: the checkout whose product is installed.  Run `make` there first.
TREE ?= .

# For `make test-slow`.
NEW_EXAMPLES = HYPOTHESIS_PROFILE=fresh .venv/bin/pytest -n $(TEST_JOBS) -m 'hypothesis and not long'

# For `make quick`: the core, the scripts, some seeds, a cluster that loses a member.
QUICK := tests/statemachine/charts tests/statemachine/runtime tests/protocol \
	tests/cluster/test_scripts.py tests/executor/test_stories.py \
	tests/simulation/test_schedules.py \
	tests/end_to_end/test_healing.py::test_a_killed_member_restarts_in_place_unless_its_data_is_gone

# Always write byte code.  Without byte code on disk, each of the thousand processes that
# tests start would compile all that it imports.
unexport PYTHONDONTWRITEBYTECODE

.DEFAULT_GOAL := all
.DELETE_ON_ERROR:
.SUFFIXES:
MAKEFLAGS += --no-builtin-rules

# -L: etcdmesos/cli and etcdmesos/statecharts are links.
SOURCES := $(shell find -L etcdmesos compat -name '*.egg-info' -prune -o -type f -name '*.py' -print \
	-o -type f -path 'etcdmesos/*' ! -name '*.pyc' -print)
# The three stages of packaging/install_venv.py.
VENV_PIP := .venv/.pip-installed
VENV_RUNTIME := .venv/.runtime-installed
VENV := .venv/.installed
# The tests' byte code, with the asserts rewritten by pytest.
COMPILED := .cache/tests-compiled
# .venv is installed again when one of these files changes.
VENV_SOURCES := pyproject.toml requirements.lock packaging/build.lock packaging/install_venv.py \
	packaging/steps.py compat/http-parser/pyproject.toml

# The script decides what is out of date, because make would miss an upgraded system library.
BUILD := .venv/bin/python packaging/build_bin.py --if-changed

.PHONY: all
all: $(VENV) ## build the executables in bin/ (default)
	@$(BUILD)

.PHONY: FORCE
bin/etcd-mesos-%: $(VENV) FORCE
	@$(BUILD) $(@F)

.PHONY: deb
deb: all ## build a Debian and Ubuntu package with systemd units in dist/
	@$(PYTHON) packaging/build_deb.py

.PHONY: dist
dist: $(VENV) ## build the wheels and the sdist in dist/
	@.venv/bin/python packaging/build_dist.py

.PHONY: run
run: ## run Mesos and an etcd cluster on this machine (CLUSTER_SIZE= AGENTS= ETCD_VERSION= RUN_FLAGS=)
	@$(MAKE) --no-print-directory -j3 run-executables run-etcd run-mesos
	@etcd=$$(cat $(RUN_ETCD)) && exec bin/etcd-mesos-local \
		-agents=$(AGENTS) -cluster-size=$(CLUSTER_SIZE) -cluster-name=$(CLUSTER_NAME) \
		-work-dir=$(WORK_DIR) -etcd-bin=$$etcd/etcd $(RUN_FLAGS)

# What `make run` prepares in parallel.  The downloads wait for $(VENV_PIP): they use its pip, and on a
# bare Debian it runs the system's apt, whose lists then name the mirror.
.PHONY: run-executables run-etcd run-mesos
run-executables: $(VENV_RUNTIME)
	@$(BUILD) $(addprefix etcd-mesos-,executor scheduler local ctl)

# Names the folder that has this version of etcd, or its substitute.  `make test` uses the link.
RUN_ETCD := .cache/etcd-$(ETCD_VERSION).folder
run-etcd: $(VENV_PIP)
	@mkdir -p .cache
	@$(PYTHON) packaging/fetch_etcd.py $(ETCD_VERSION) >$(RUN_ETCD)
	@ln -sfn "$$(cat $(RUN_ETCD))" .cache/etcd/default

# Without Apache Mesos, the cluster runs on the embedded one.
run-mesos: $(VENV_PIP)
	@.venv/bin/python tests/downloads mesos >/dev/null || true

.PHONY: test
test: all run-etcd run-mesos ## run the core tests and one real cluster, in a few minutes (PYTEST_FLAGS=)
	@.venv/bin/pytest -n $(TEST_JOBS) --suite=core $(PYTEST_FLAGS)

.PHONY: test-ci
test-ci: test-setup ## run the tests that CI adds to `make test`; installs Debian packages for them
	@.venv/bin/pytest -n $(TEST_JOBS) --suite=ci $(PYTEST_FLAGS)

# A failure in the first run does not skip the second.
.PHONY: test-slow
test-slow: test-setup ## run the tests that CI leaves out, and hypothesis with new examples
	@.venv/bin/pytest -n $(TEST_JOBS) --suite=slow $(PYTEST_FLAGS); status=$$?; \
		$(if $(PYTEST_FLAGS),,$(NEW_EXAMPLES) &&) exit $$status

.PHONY: test-all
test-all: test-setup ## run the core, CI and slow tests in one run
	@.venv/bin/pytest -n $(TEST_JOBS) $(PYTEST_FLAGS)

.PHONY: test-rest
test-rest: test-setup ## run the tests of `make test-all` that `make test` leaves out
	@.venv/bin/pytest -n $(TEST_JOBS) --suite=rest $(PYTEST_FLAGS)

# A download that fails stops nothing here: the tests that need it report the reason.
# `all` comes after the steps that may upgrade a system library.
.PHONY: test-setup
test-setup: programs $(VENV)
	@$(MAKE) --no-print-directory --keep-going -j2 released run-etcd etcd mesos promtool roots swift zookeeper || true
	@$(MAKE) --no-print-directory --silent all $(COMPILED)

# Compile once, instead of in every worker at the same time.
$(COMPILED): $(shell find tests -name '*.py') $(SOURCES) $(VENV)
	@.venv/bin/pytest --collect-only -qq >/dev/null
	@touch $@

.PHONY: quick
quick: all run-etcd run-mesos ## run `make check` and one test of each kind; use it before a commit
	@$(MAKE) --silent check
	@.venv/bin/pytest -n $(TEST_JOBS) -m 'not (ci or slow or long)' $(QUICK) $(PYTEST_FLAGS)

.PHONY: sim
sim: bin/etcd-mesos-sim ## simulate random failures and check every guarantee (SEEDS= SIM_FLAGS="-jobs=2")
	@bin/etcd-mesos-sim -seeds=$(SEEDS) $(SIM_FLAGS)

.PHONY: sweep
sweep: bin/etcd-mesos-sim ## simulate each fault at each save, and each outdated record (SIM_FLAGS="-jobs=2 -operation=reseed")
	@bin/etcd-mesos-sim -sweep $(SIM_FLAGS)

.PHONY: sim-planted
sim-planted: $(VENV) ## check that the simulation finds every planted bug (BUG=list, or BUG=NAME SIM_FLAGS=)
ifeq ($(BUG),)
	@.venv/bin/pytest -n $(TEST_JOBS) -m '' tests/simulation/test_planted_bugs.py $(PYTEST_FLAGS)
else
	@.venv/bin/python -m tests.simulation.planted $(BUG) $(SIM_FLAGS)
endif

.PHONY: test-long
test-long: all run-mesos ## run the overnight tests that `make test-all` skips
	@.venv/bin/pytest -n $(TEST_JOBS) -m long $(PYTEST_FLAGS)

.PHONY: test-apps
test-apps: all etcd mesos zookeeper ## run kube-apiserver, Patroni, etcd's Go client and HDFS with a real cluster through failures (AUTH=on|off PYTEST_FLAGS=)
	@$(PYTHON) packaging/debian.py ip nft
	@for app in kubernetes postgresql patroni go-client hdfs; do .venv/bin/python tests/downloads $$app >/dev/null || exit; done
	@for auth in $(or $(AUTH),off on); do AUTH=$$auth .venv/bin/python -m tests.apps.run $(PYTEST_FLAGS) || exit; done

.PHONY: test-hosts
test-hosts: all etcd mesos swift ## run the guide's procedures, and failures, on machines in three zones; needs root (TREE= PYTEST_FLAGS=)
	@$(PYTHON) packaging/debian.py ip nft debootstrap gcc
	@exec .venv/bin/python -m tests.hosts.run "$(TREE)" $(PYTEST_FLAGS)

.PHONY: chaos
chaos: all etcd mesos zookeeper ## inject faults into a real cluster and check what its clients see (MINUTES= SEED= FLIP=no)
	@$(PYTHON) packaging/debian.py ip nft strace
	@.venv/bin/python -m tests.chaos.driver $(MINUTES) $(SEED) $(if $(filter no,$(FLIP)),--no-flip)

.PHONY: disruption
disruption: all run-etcd mesos ## measure what clients see during failures, beside plain etcd (EVENTS="rollout defrag" BENCH_FLAGS=-production)
	@$(PYTHON) packaging/debian.py ip nft strace
	@.venv/bin/python bench/disruption.py $(BENCH_FLAGS) $(addprefix -only=,$(EVENTS)) "$$(cat $(RUN_ETCD))/etcd"

.PHONY: fleet
fleet: all run-etcd mesos zookeeper ## measure what up to 2,000 proxies cost the servers (BENCH_FLAGS=-only=clients)
	@$(PYTHON) packaging/debian.py ip nft
	@.venv/bin/python bench/fleet.py $(BENCH_FLAGS) "$$(cat $(RUN_ETCD))/etcd"

.PHONY: check
check: $(VENV) ## check style, types and imports, and that generated files are up to date
	@.venv/bin/ruff check .
	@.venv/bin/ruff format --check .
	@.venv/bin/mypy
	@.venv/bin/lint-imports
	@.venv/bin/python packaging/check_gate.py
	@.venv/bin/python -m etcdmesos.cli.statecharts --check
	@.venv/bin/python packaging/build_etcd_messages.py --check

.PHONY: statecharts
statecharts: $(VENV) ## regenerate the pages for the charts, the invariants and the reference
	@.venv/bin/python -m etcdmesos.cli.statecharts

.PHONY: screenshots
screenshots: programs mesos run-executables ## regenerate docs/dashboard.png and the `status` example in README.md
	@.venv/bin/python -m tests.support.screenshots "$$($(PYTHON) packaging/fetch_etcd.py $(ETCD_VERSION))/etcd"

.PHONY: etcd-messages
etcd-messages: $(VENV) ## regenerate etcd's API messages after you change the .proto files
	@.venv/bin/python packaging/build_etcd_messages.py

.PHONY: venv
venv: $(VENV) ## install the locked dependencies and the project (editable) into .venv

$(VENV_PIP): $(VENV_SOURCES)
	@$(PYTHON) packaging/install_venv.py --stage=pip
	@touch $@

$(VENV_RUNTIME): $(VENV_PIP)
	@$(PYTHON) packaging/install_venv.py --stage=runtime
	@touch $@

$(VENV): $(VENV_RUNTIME)
	@$(PYTHON) packaging/install_venv.py --stage=tools
	@touch $@

.PHONY: etcd
etcd: $(VENV) ## download etcd 3.4.23 and 3.5.30 into .cache/etcd, for tests and `make run`
	@$(PYTHON) packaging/fetch_etcd.py --no-substitute 3.4.23 3.5.30 >/dev/null

.PHONY: mesos
mesos: $(VENV) ## download Apache Mesos into .cache/mesos, if it can run on this machine
	@.venv/bin/python tests/downloads mesos >/dev/null

.PHONY: programs
programs: ## install the Debian packages that `make test-all` needs
	@$(PYTHON) packaging/debian.py

.PHONY: promtool
promtool: $(VENV) ## download Prometheus' promtool into .cache/promtool, for tests
	@$(PYTHON) tests/downloads promtool >/dev/null

.PHONY: released
released: programs ## build the last release in .cache for tests, if git has its commit
	@$(PYTHON) tests/downloads released >/dev/null || true

.PHONY: roots
roots: $(VENV) ## download root file systems without Python into .cache/roots, for tests
	@$(PYTHON) tests/downloads roots >/dev/null || true

.PHONY: swift
swift: $(VENV) ## install an S3 server into .cache/swift, for tests
	@.venv/bin/python tests/downloads swift >/dev/null

.PHONY: zookeeper
zookeeper: $(VENV) ## download ZooKeeper into .cache/zookeeper, for tests
	@$(PYTHON) tests/downloads zookeeper >/dev/null

# uv, because it works out one lock for all processors at once.
UV := .cache/uv-$(UV_VERSION)/bin/uv
$(UV): | $(VENV)
	@.venv/bin/python -m venv .cache/uv-$(UV_VERSION)
	@$(@D)/pip install -qq --disable-pip-version-check uv==$(UV_VERSION)

# http-parser is ours, from compat/, and the lock holds only what the registry has.
COMPILE = $(UV) pip compile --quiet --universal --python-version 3.15 --generate-hashes \
	--no-emit-index-url --no-emit-package http-parser --no-header $(LOCK_FLAGS)

.PHONY: lock
lock: $(UV) ## regenerate requirements.lock (LOCK_FLAGS=--upgrade selects newer releases)
	@$(COMPILE) pyproject.toml --group dev --extra simulation --output-file requirements.lock
	@printf 'setuptools\n' | $(COMPILE) - --output-file packaging/build.lock

.PHONY: clean
clean: ## delete the build output, but keep .venv and the downloads in .cache
	rm -rf bin build dist *.egg-info compat/http-parser/*.egg-info compat/http-parser/build
	rm -rf packaging/statemachine/*.egg-info
	rm -rf .mypy_cache .pytest_cache .ruff_cache .import_linter_cache .hypothesis .cache/run
	find . -name __pycache__ -not -path './.venv/*' -not -path './.cache/*' -prune -exec rm -rf {} +

.PHONY: distclean
distclean: clean ## delete the build output, .venv and the downloads
	rm -rf .venv .cache

.PHONY: help
help: ## show this list
	@sed -n 's/^\([a-z-]*\):.*## \(.*\)/  make \1\t\2/p' Makefile | expand -t 22
