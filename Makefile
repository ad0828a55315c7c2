# All targets use .venv and build it if necessary.
# PYTHON selects another interpreter (3.11 or newer) for a new .venv: make clean test PYTHON=python3.12

SHELL := /bin/bash
.SHELLFLAGS := -eu -o pipefail -c
.DEFAULT_GOAL := help
.DELETE_ON_ERROR:

PYTHON ?= $(shell command -v python3.11 || command -v python3)
PREFIX ?= $(HOME)/.local
EXTRAS ?= web
TESTS ?= --skip=long --skip=exhaustive
PARTS ?=
BESIDE ?=
# All other versions in PATH that can compile the kernel. A version manager also has commands for those that it does not run.
PYTHONS ?= $(shell for python in $$(compgen -c python3. | grep -xE 'python3\.(1[1-9]|[2-9][0-9])' | sort -u); do \
	[[ $$python != "python$$($(BIN)/python -c 'import sysconfig; print(sysconfig.get_python_version())')" ]] \
	&& $$python -c 'import sysconfig; open(sysconfig.get_path("include") + "/Python.h")' 2>/dev/null && echo $$python || true; done)
# Many tests wait for elections and starting processes, so six workers use two cores fully.
WORKERS ?= 6
FUZZ_SECONDS ?= 60
SIM_SECONDS ?= 60
ROUNDS ?= 10
VERSIONS ?=
MUTANTS ?=
CHAOS_MINUTES ?= 5
VENUE ?=
WEB ?= 127.0.0.1:8080
# For nautilus_trader and hummingbot. pyenv runs only the versions that are selected.
PYTHON312 ?= env PYENV_VERSION=3.12 python3.12

VENV := .venv
BIN := $(VENV)/bin
# What the program needs is installed; and the tools for its development as well.
RUNNABLE := $(VENV)/.runnable
STAMP := $(VENV)/.installed
KERNEL := src/matchengine/exchange/kernel
CYTHON := $(shell find src -name '*.pyx' -o -name '*.pxd')
COMPILED := $(VENV)/.compiled
# The demonstrations send so few orders that the reference book will do.  A compiled kernel has to be current.
DEMO_READY := $(if $(wildcard $(KERNEL)/*.so),$(COMPILED),$(RUNNABLE))
PIP_FLAGS := --quiet --disable-pip-version-check -c constraints.txt --build-constraint constraints.txt
PROTOS := $(sort $(wildcard proto/matchengine/*/*.proto))
PROTOC = $(BIN)/python -m grpc_tools.protoc -I proto
GENERATED := build/proto
# The node on HashiCorp Raft and its tools: one Go module, built into one directory.
ENGINE_MODULE := engines/hashicorp
ENGINE := build/engine
EXAMPLE_GO := Mmatchengine/wire/example.proto=matchengine/engines/hashicorp/examplepb

.PHONY: help venv kernel up demo demo-web demo-notebook docs test crash fuzz mutants sim interop hostile chaos check check-source check-proto format proto proto-go engine prometheus nginx kubernetes etcd exchange-core web-clients freqtrade nautilus hummingbot notebook-packages notebook screenshot bench wheel lowest install clean

help: ## List the targets
	@awk -F ':.*## ' '/^[a-z-]+:.*## / {printf "  %-17s %s\n", $$1, $$2}' $(MAKEFILE_LIST)

venv: $(COMPILED) ## Build .venv with the versions in constraints.txt

# Upgrade pip first: Debian's version knows neither dependency groups nor build constraints.
# uvloop is optional: some platforms have no build of it, and everything works without it, but slower.
$(RUNNABLE): pyproject.toml constraints.txt
	@test -n "$(PYTHON)" && $(PYTHON) -c 'import sys; sys.exit(sys.version_info < (3, 11))' \
		|| { echo "make: Python 3.11 or newer is required; set PYTHON=..." >&2; exit 1; }
	@echo "make: installing packages into $(VENV) ..."
	test -x $(BIN)/python || $(PYTHON) -m venv $(VENV)
	$(BIN)/python -m pip install --quiet --disable-pip-version-check -c constraints.txt --upgrade pip setuptools
	MATCHENGINE_COMPILE=0 $(BIN)/python -m pip install --quiet --disable-pip-version-check -c constraints.txt \
		--no-build-isolation -e ".[web]"
	$(BIN)/python -m pip install $(PIP_FLAGS) uvloop || echo "make: continuing without uvloop"
	@touch $@

$(STAMP): $(RUNNABLE)
	$(BIN)/python -m pip install $(PIP_FLAGS) --group dev
	@touch $@

# Without compiled modules, for example because there was no compiler, asking for them means to try again.
ifeq ($(filter kernel,$(MAKECMDGOALS))$(wildcard $(KERNEL)/*.so),kernel)
.PHONY: $(COMPILED)
endif

kernel: $(COMPILED) ## Compile the matching kernel and the other Cython modules if their source has changed

# Every target that runs code has to compile first. New packages alone are no reason to do it again.
$(COMPILED): setup.py $(CYTHON) | $(STAMP)
	@echo "make: compiling the matching kernel, which takes about a minute ..."
	@find src -name '*.so' -delete
	@$(BIN)/python setup.py --quiet build_ext --inplace
	@touch $@

up: $(DEMO_READY) ## Run an exchange with simulated traders, until Ctrl-C; VENUE=venue.toml runs that of a file
	$(BIN)/matchengine up $(VENUE)

demo: $(DEMO_READY) ## Run three nodes under a stream of orders, and kill the leader half-way
	$(BIN)/matchengine demo

demo-web: $(DEMO_READY) ## Open a market with simulated traders and a page, until Ctrl-C; WEB=127.0.0.1:8080
	$(BIN)/matchengine demo --web $(WEB)

# Jupyter refuses to run as root, which is the only user of many containers.
demo-notebook: $(DEMO_READY) ## Open docs/notebook.ipynb in JupyterLab, until Ctrl-C
	@echo "make: installing JupyterLab into $(VENV) ..."
	MATCHENGINE_COMPILE=0 $(BIN)/python -m pip install --quiet --disable-pip-version-check -c constraints.txt \
		--no-compile --no-build-isolation -e ".[notebook]"
	$(BIN)/jupyter lab --allow-root docs/notebook.ipynb

docs: $(COMPILED) ## Build the documentation site in build/docs, with references of commands, settings and Python names
	$(BIN)/python -m pip install $(PIP_FLAGS) --no-compile --group docs
	rm -rf build/docs
	$(BIN)/python docs/site_pages.py build/site-pages
	$(BIN)/python -m sphinx -W --keep-going -q -j auto -E -c docs -d build/site-cache build/site-pages build/docs

# Workers take one test at a time, the slow ones first, so that all finish at about the same time. The tests start hundreds
# of interpreters, which need cached bytecode.
test: $(COMPILED) ## Run the tests but for the long ones; TESTS=tests runs all, TESTS=tests/replication/raft some
	PYTHONDONTWRITEBYTECODE= $(BIN)/python -m pytest -n $(WORKERS) --maxschedchunk=1 $(TESTS)

crash: $(COMPILED) ## Test recovery from many more crash states of the files than make test does
	MATCHENGINE_CRASH=further $(BIN)/python -m pytest -n $(WORKERS) tests/replication/storage/test_crash_states.py

fuzz: $(COMPILED) ## Fuzz every decoder for FUZZ_SECONDS, guided by coverage
	$(BIN)/python -m pip install $(PIP_FLAGS) --group fuzz
	PYTHONPATH=tests/fuzz:tests/exchange $(BIN)/python tests/fuzz/deeper.py $(FUZZ_SECONDS)

mutants: $(COMPILED) ## Make small mistakes in the source, and print those that no test notices; MUTANTS="raft client" runs some
	$(BIN)/python tests/mutants/run_mutants.py --workers $(WORKERS) $(MUTANTS)

sim: $(COMPILED) ## Simulate fresh seeds for SIM_SECONDS, and print the seeds that fail
	$(BIN)/matchengine simulate --seconds $(SIM_SECONDS) --workers $(WORKERS)

# The second run kills no process, so that leaks accumulate.
chaos: $(COMPILED) ## Run real processes under faults for CHAOS_MINUTES, then as long without kills; needs root
	$(BIN)/matchengine chaos --minutes $(CHAOS_MINUTES)
	$(BIN)/matchengine chaos --minutes $(CHAOS_MINUTES) --faults network,clients

hostile: $(COMPILED) ## Attack a node in every way, and check that it holds
	PYTHONPATH=tests/hostile $(BIN)/python tests/hostile/run_hostile.py

interop: $(COMPILED) ## Test clusters with old versions of HashiCorp Raft, ROUNDS times; VERSIONS="1.1.2 1.5.0" runs some
	$(BIN)/python tests/interop/campaign.py --rounds $(ROUNDS) $(if $(VERSIONS),--versions $(VERSIONS))

check: $(COMPILED) check-source ## Check format, lint, types, imports and generated code

# This needs no compiled kernel, so that it can run while the kernel is compiled.
check-source: $(STAMP) check-proto
	$(BIN)/ruff format --check
	$(BIN)/ruff check
	$(BIN)/mypy
	$(BIN)/lint-imports

check-proto: $(STAMP)
	@rm -rf $(GENERATED) && mkdir -p $(GENERATED)
	@$(PROTOC) --python_out=$(GENERATED) --pyi_out=$(GENERATED) --grpc_python_out=$(GENERATED) $(PROTOS)
	@for package in $(GENERATED)/matchengine/*; do \
		diff -r -x __init__.py -x __pycache__ "$$package" "src/matchengine/$${package##*/}" \
		|| { echo "make: generated code differs from proto/; run make proto" >&2; exit 1; }; \
	done

format: $(STAMP) ## Format, and fix what the linter can fix
	$(BIN)/ruff check --fix
	$(BIN)/ruff format

proto: $(STAMP) ## Generate Python code from proto/
	$(PROTOC) --python_out=src --pyi_out=src --grpc_python_out=src $(PROTOS)

# Use these versions of the plugins: later ones generate code for a gRPC that the oldest peers do not have.
proto-go: $(STAMP) ## Generate Go code from proto/; needs protoc-gen-go 1.34 and protoc-gen-go-grpc 1.3
	$(PROTOC) --go_out=$(ENGINE_MODULE) --go_opt=module=matchengine/engines/hashicorp,$(EXAMPLE_GO) \
		--go-grpc_out=$(ENGINE_MODULE) --go-grpc_opt=module=matchengine/engines/hashicorp,$(EXAMPLE_GO) \
		proto/matchengine/wire/example.proto

engine: ## Build the node on HashiCorp Raft and its tools into build/engine; needs Go 1.22 or newer
	@command -v go >/dev/null || { echo "make: Go 1.22 or newer is required (on Debian: apt install golang; on Debian 12 from backports)" >&2; exit 1; }
	mkdir -p $(ENGINE)
	cd $(ENGINE_MODULE) && go build -o $(CURDIR)/$(ENGINE)/ ./cmd/... github.com/Jille/raftadmin/cmd/raftadmin

# Debian's package is not installed, because it would start a server.
prometheus: ## Unpack Debian's Prometheus into build/prometheus, with which the tests try ops/alerts.yml
	@command -v apt-get >/dev/null || { echo "make: install Prometheus, so that promtool is in PATH" >&2; exit 1; }
	rm -rf build/prometheus && mkdir -p build/prometheus
	cd build/prometheus && apt-get download -qq -o APT::Sandbox::User=root prometheus && dpkg -x prometheus_*.deb . && rm prometheus_*.deb

nginx: ## Unpack Debian's nginx into build/nginx, with which the tests try ops/nginx.conf
	rm -rf build/nginx && mkdir -p build/nginx
	cd build/nginx && apt-get download -qq -o APT::Sandbox::User=root nginx libnginx-mod-stream
	cd build/nginx && for package in *.deb; do dpkg -x $$package . && rm $$package || exit 1; done

kubernetes: ## Install Helm, etcd and the control plane of Kubernetes into build/kubernetes, for the tests of ops/helm; needs micromamba
	micromamba create -y -q -p $(CURDIR)/build/kubernetes -c conda-forge kubernetes-helm=4.2 kubernetes-server=1.34 kubernetes-client=1.34 etcd

etcd: ## Unpack Debian's etcd into build/etcd and build a client, for make bench; needs Go
	rm -rf build/etcd && mkdir -p build/etcd
	cd build/etcd && apt-get download -qq -o APT::Sandbox::User=root etcd-server && dpkg -x etcd-server_*.deb . && rm etcd-server_*.deb
	cd $(ENGINE_MODULE) && go build -o $(CURDIR)/build/etcd/writers $(CURDIR)/benchmarks/writers.go

exchange-core: ## Copy exchange-core into build/exchange-core, for make bench; needs Maven and a JDK
	mvn -q -B -f benchmarks/exchange_core org.apache.maven.plugins:maven-dependency-plugin:3.6.1:copy-dependencies \
		-DoutputDirectory=$(CURDIR)/build/exchange-core

web-clients: $(STAMP) ## Install the packages with which the tests use the web gateway as its users do
	$(BIN)/python -m pip install $(PIP_FLAGS) --no-compile --group web-clients

# Each trading program has an environment of its own, since their requirements conflict. Where hummingbot has no wheel for
# the system it is compiled, which is several times faster without optimization.
BOT_PYTHON = $(if $(filter freqtrade,$*),$(PYTHON),$(PYTHON312))
build/bots/%/.installed: tests/bots/%.txt | $(RUNNABLE)
	@$(BOT_PYTHON) -V >/dev/null || { echo "make: $* requires Python 3.12; set PYTHON312=..." >&2; exit 1; }
	@echo "make: installing $* into $(@D) ..."
	$(BOT_PYTHON) -m venv --clear --without-pip $(@D)
	CFLAGS=-O0 CXXFLAGS=-O0 $(BIN)/python -m pip --python $(@D)/bin/python install --quiet --disable-pip-version-check --no-compile -r $<
	@touch $@

TEST_BOT = MATCHENGINE_REQUIRE_NETNS=1 $(BIN)/python -m pytest -rP tests/bots/test_bots.py::test_$@

freqtrade: $(COMPILED) build/bots/freqtrade/.installed ## Install freqtrade, and let it trade through faults; needs root
	$(TEST_BOT)

nautilus: $(COMPILED) build/bots/nautilus/.installed ## The same with nautilus_trader; needs Python 3.12 as well
	$(TEST_BOT)

hummingbot: $(COMPILED) build/bots/hummingbot/.installed ## The same with hummingbot's Binance connector; needs Python 3.12 as well
	$(TEST_BOT)

notebook-packages: $(STAMP) ## Install the packages with which the tests run docs/notebook.ipynb and make frames
	$(BIN)/python -m pip install $(PIP_FLAGS) --no-compile --group notebook

notebook: $(COMPILED) notebook-packages ## Run docs/notebook.ipynb again, and keep what it shows
	$(BIN)/python tests/docs/run_notebook.py

screenshot: $(COMPILED) web-clients ## Take the picture of the page in the README; needs Chromium
	PYTHONPATH=tests/gateways/web $(BIN)/python tests/gateways/web/take_screenshot.py

bench: $(COMPILED) $(if $(shell command -v go),engine) ## Write the figures of docs/performance.md and docs/scaling.md, in about ten minutes; PARTS="batches fix" prints some; BESIDE=COMMIT compares
	$(BIN)/python -m benchmarks $(PARTS) $(if $(BESIDE),--beside $(BESIDE))

# The compiled wheel has the kernel that is compiled already, for the Python of .venv. Every other Python in PYTHONS
# compiles it for itself. Where Go is present, these wheels have the program of --engine hashicorp as well.
wheel: $(COMPILED) ## Build wheels and a source archive in dist/, and trade with each in a fresh environment; PYTHONS="python3.12"
	rm -rf dist && mkdir -p build
	MATCHENGINE_COMPILE=0 $(BIN)/python -c "from setuptools.build_meta import build_sdist; build_sdist('dist')" &>build/sdist.txt
	MATCHENGINE_COMPILE=0 $(BIN)/python -m pip wheel --quiet --no-build-isolation --no-deps --wheel-dir dist .
	MATCHENGINE_COMPILE=copy $(BIN)/python -m pip wheel --quiet --no-build-isolation --no-deps --wheel-dir dist .
	for python in $(PYTHONS); do \
		MATCHENGINE_COMPILE=1 $(BIN)/python -m pip --python "$$(command -v "$$python")" wheel $(PIP_FLAGS) \
			--no-deps --wheel-dir dist .; \
	done
	PATH="$(subst $() ,,$(addsuffix :,$(filter /%,$(dir $(PYTHONS)))))$$PATH" $(BIN)/python tests/house/try_packages.py dist/*

lowest: $(COMPILED) ## Run tests with the lowest versions of packages that pyproject.toml allows
	$(BIN)/python tests/house/try_lowest.py

install: ## Install the commands into PREFIX (default ~/.local); EXTRAS=web,data,kafka,postgres adds the exporters
	@echo "make: installing into $(PREFIX) and compiling the matching kernel, which takes about a minute ..."
	@! command -v go >/dev/null || echo "make: Go builds the program of --engine hashicorp, which takes up to two more ..."
	$(PYTHON) -m venv $(PREFIX)/share/matchengine
	$(PREFIX)/share/matchengine/bin/python -m pip install --quiet --disable-pip-version-check \
		-c constraints.txt --upgrade pip
	$(PREFIX)/share/matchengine/bin/python -m pip install $(PIP_FLAGS) ".[$(EXTRAS)]"
	$(PREFIX)/share/matchengine/bin/python -m pip install $(PIP_FLAGS) uvloop \
		|| echo "make: continuing without uvloop"
	mkdir -p $(PREFIX)/bin
	ln -sf $(PREFIX)/share/matchengine/bin/matchengine $(PREFIX)/share/matchengine/bin/raftadmin $(PREFIX)/bin/

clean: ## Remove all build products
	rm -rf $(VENV) build dist src/*.egg-info .mypy_cache .ruff_cache .pytest_cache .hypothesis .import_linter_cache
	find src -name '*.so' -delete
	find src tests benchmarks examples -name __pycache__ -type d -prune -exec rm -rf {} +
