# The vocabulary of the project. `make demo` and `make test` set up whatever they need first.
# `make PYTHON=/path/to/python` makes the environment of another Python than the first that fits.
VENV := .venv
PY := $(VENV)/bin/python
# pip would report that fedbus lacks onnxruntime where the training build takes its place.
PIP_INSTALL := $(PY) -m pip install -q --disable-pip-version-check --no-warn-conflicts -c constraints.txt
PAGE := browser_client
# Where the machine has no Node, the environment has one. .ci/programs.sh fills the last folder.
export PATH := $(CURDIR)/$(VENV)/bin:$(PATH):$(CURDIR)/build/programs/bin
# Some machines forbid Python to keep compiled modules, and tests start hundreds of processes.
export PYTHONDONTWRITEBYTECODE :=
PAGE_SOURCES := $(shell find $(PAGE)/src $(PAGE)/kernels/*.* $(PAGE)/licenses/*.txt $(PAGE)/plugins $(PAGE)/package $(PAGE)/public $(PAGE)/*.html $(PAGE)/vite.config.ts $(PAGE)/tsconfig*.json LICENSE -type f 2>/dev/null)

.PHONY: help setup setup-export setup-dev demo scenario example table wheel client release check test test-slow test-full test-docs test-large test-upgrade test-versions lint lint-python lint-page format generate docs site screenshots page-tests pytest light-tests bench bench-peers chaos fuzz load containers platforms clean

# Prints the heading $(1), and the targets $(2) with their descriptions.
describe = printf '%s\n' "$(1)"; for name in $(2); do \
	printf '  make %-14s' $$name; sed -n "s/^$$name: .*\#\# //p" Makefile; done; echo

help:
	@$(call describe,Start here,demo scenario test check clean)
	@$(call describe,Install and build,setup setup-export setup-dev wheel client site release)
	@$(call describe,Change the code,format lint generate screenshots)
	@$(call describe,Further tests,test-slow test-full test-docs test-large test-upgrade test-versions chaos fuzz containers platforms)
	@$(call describe,Examples and measurements,example table bench bench-peers load)

setup: $(VENV)/installed $(PAGE)/dist/index.html  ## Install what running fedbus needs and build the page.

setup-export: setup $(VENV)/installed-export  ## Install what pretrained models need too (torch), without any test tools.

setup-dev: setup $(VENV)/installed-dev  ## Install what tests and building artifacts need too (torch).
	@$(PY) .ci/editor_stubs.py

demo:           ## Run the main job with a small bundled model, and write its report.
	@sh .ci/needs.sh demo "$(ARGS)"
	@echo "On two cores, the default demo takes about 2 minutes. The first time, it needs 3 minutes more, and 2 GB of disk."
	@$(MAKE) --silent setup || { \
		echo "Without its page fedbus trains with native clients, and writes no report.html." >&2; \
		$(MAKE) --no-print-directory $(VENV)/installed; }
	@$(VENV)/bin/fedbus demo $(ARGS)

# The script gets the variables of the command line as they were typed. Make would otherwise expand each $ in them.
ifneq ($(filter scenario,$(MAKECMDGOALS)),)
export TYPED_GOALS := $(MAKECMDGOALS)
export TYPED_VARIABLES := $(foreach name,$(.VARIABLES),$(if $(findstring command line,$(origin $(name))),$(name)))
$(foreach name,$(TYPED_VARIABLES),$(eval override $(name) := $$(value $(name))))
$(foreach name,$(TYPED_VARIABLES),$(eval export $(name)))
endif
scenario:       ## Run the main job with ViT-base. Takes PHOTOS=folder, CLASSES=a,b, LABELLER=openai, USERS=10.
	@sh .ci/scenario.sh

example: setup-dev  ## Run an example of the documentation: make example NAME=logistic_regression.
	@$(PY) docs/run_example.py $(NAME)

include experiments/prepare.mk
PUBLISHED := $(basename $(notdir $(wildcard experiments/*.toml)))
table:          ## Repeat a published comparison of methods: make table NAME=fedprox ARGS=--short.
	@test -f "experiments/$(NAME).toml" || { echo "name one: make table NAME=… ($(PUBLISHED))" >&2; exit 2; }
	@$(MAKE) --no-print-directory setup-dev
	@$(if $(needs-$(NAME)),$(MAKE) --no-print-directory $(needs-$(NAME)))
	@$(VENV)/bin/fedbus sweep experiments/$(NAME).toml --metric $(or $(metric-$(NAME)),best) $(ARGS)

wheel: | $(VENV)/bin/python  ## Build a wheel with page, sample and base model inside: build/wheel/fedbus-*.whl.
	@rm -rf build/wheel
	@$(PY) -m pip wheel -q --disable-pip-version-check --no-deps -w build/wheel .
	@ls build/wheel/*.whl

client: setup  ## Pack the npm package for other sites' pages: build/client/fedbus-client-*.tgz.
	@rm -rf build/client
	@$(VENV)/bin/fedbus client-package -o build/client $(ARGS)

release: $(VENV)/installed-release $(PAGE)/dist/index.html  ## Build and check a release in build/release/. Uploads nothing.
	@$(PY) -m release

# Most tests wait for processes rather than compute.
WORKERS ?= 4
# Runs the tests with the marks $(1). A worker keeps neighbouring tests, which share fixtures, until another has none left.
pytest_of = $(PY) -m pytest -m "$(1)" -n $(WORKERS) --dist worksteal $(ARGS)

# Apple's make 3.81 cannot keep the output of two targets apart, so it makes one after the other.
TWO_AT_ONCE := $(if $(filter output-sync,$(.FEATURES)),-j2 --output-sync=target)

check: setup-dev  ## Run lint, type checks and the tests that need no browser or broker.
	@$(MAKE) --no-print-directory $(TWO_AT_ONCE) lint light-tests

test:           ## Run lint, type checks and the quick tests. They need Chromium.
	@sh .ci/needs.sh test
	@echo "On two cores, the tests take about 8 minutes. The first time, they need 5 minutes more, and 6 GB of disk."
	@$(MAKE) --no-print-directory setup-dev
	@$(MAKE) --no-print-directory $(TWO_AT_ONCE) lint-python $(VENV)/compiled page-tests lint-page
	@$(MAKE) --no-print-directory pytest

test-slow: setup-dev $(VENV)/compiled  ## Run the other tests of CI. tests/division.py divides them.
	@$(call pytest_of,not quick and not full)

test-full: setup-dev  ## Run what CI leaves out: full-size cases, and further architectures, crash points and releases.
	@$(call pytest_of,full)

test-docs: setup-dev  ## Run the commands and programs of each page of the manual.
	@$(call pytest_of,docs)

test-large: setup-dev  ## Run further whole runs, and the comparisons of models and engines with torch.
	@$(call pytest_of,large)

test-upgrade: setup-dev  ## Install each released version with pip, leave runs and logins behind, and upgrade it.
	@$(call pytest_of,upgrade)

test-versions: $(VENV)/bin/uv  ## Run quick tests with the oldest allowed packages, and with the newest on Python 3.14.
	@sh .ci/versions.sh $(ARGS)

lint: lint-python lint-page  ## Check style, types and layers.

lint-python: setup-dev
	@$(VENV)/bin/ruff check .
	@$(VENV)/bin/ruff check --quiet --preview --select PLC2701 .
	@$(VENV)/bin/ruff format --check .
	@$(VENV)/bin/mypy
	@$(VENV)/bin/lint-imports --no-logo >/dev/null || $(VENV)/bin/lint-imports --no-logo

lint-page: setup
	@cd $(PAGE) && npm run --silent check

# This is the earlier name of the next target.
docs: generate

generate: setup-dev  ## Write the reference pages, types and schemas that follow from the code.
	@$(PY) generators/draw_architecture.py
	@$(PY) generators/write_errors.py
	@$(PY) generators/write_protocol.py
	@$(PY) generators/write_setting_types.py
	@$(PY) generators/write_reference.py
	@$(PY) generators/write_typescript.py
	@$(PY) generators/list_decisions.py
	@$(PY) -m fedbus.agents.core.schemas
	@sed '/^# Within the binaries/,$$d' $(PAGE)/dist/THIRD_PARTY_LICENSES.md >$(PAGE)/licenses/THIRD_PARTY_LICENSES.md

site: setup-dev  ## Build the documentation as a site that needs no server: build/site/index.html.
	@$(PY) docs/site/build.py

screenshots: setup-dev  ## Take the screenshots of the documentation again, from a run with a fixed seed.
	@PYTHONPATH=. $(PY) docs/take_pictures.py $(ARGS)

format: setup-dev  ## Format the sources.
	@$(VENV)/bin/ruff check --fix .
	@$(VENV)/bin/ruff format .
	@cd $(PAGE) && npm run --silent format

page-tests: setup
	@cd $(PAGE) && npm test --silent

# One worker runs a whole file, whose tests share brokers. The files from end to end take longest, and start first.
pytest: setup-dev
	@$(PY) -m pytest -m quick -n $(WORKERS) --dist loadfile --no-loadscope-reorder $(ARGS)

light-tests: setup-dev
	@$(PY) -m pytest -p tests.support.light -m quick -q -rfE -n 2 --dist worksteal tests/unit tests/property tests/replay

bench: setup-dev  ## Run the benchmarks, and write their results to benchmarks/out/.
	@$(PY) -m benchmarks $(ARGS)

bench-peers: setup-dev  ## Race fedbus against Flower and pfl-research on the same work; installs them first.
	@$(PY) -m benchmarks.peers $(ARGS)

chaos: setup-dev  ## Kill, stop and cut off every part at every crash point; prints what was survived.
	@$(PY) -m pytest tests/chaos tests/broker/cluster tests/broker/test_edge_site.py tests/commands/test_cluster.py \
		-n $(WORKERS) --dist load $(ARGS)

fuzz: $(VENV)/installed-fuzz  ## Give every parser of foreign input its share of a million inputs; non-zero if one breaks.
	@$(PY) -m tests.fuzz $(ARGS)
	@$(PY) -m pytest tests/property tests/unit -q --hypothesis-profile=explore

load: setup-dev  ## Check that nothing is lost with 500 clients for ten minutes, or 10,000 users in a round.
	@$(PY) -m benchmarks.load --clients 500 --minutes 10 $(ARGS)
	@$(PY) -m benchmarks.load --clients 100 --users 10000 --minutes 0

containers: | $(VENV)/bin/python  ## Build the images with buildah, and run each profile of compose.yaml with runc.
	@$(PY) -m docker.check $(ARGS)

platforms: $(VENV)/bin/uv  ## Resolve the dependencies for every Python and platform that fedbus is for.
	@sh .ci/platforms.sh

clean:          ## Remove the environment and the built page. Your runs stay.
	rm -rf $(VENV) $(PAGE)/node_modules $(PAGE)/dist

$(VENV)/bin/python:
	@python=$$(sh .ci/needs.sh python) && "$$python" -m venv $(VENV)

# Installs the dependencies and the extras $(1). `pip install -e .` would bring a second onnxruntime (ADR 36).
define install
	@wrong=$$($(PY) .ci/requirements.py --wrong-builds) && { [ -z "$$wrong" ] || $(PY) -m pip uninstall -q -y $$wrong; }
	@$(PY) .ci/requirements.py $(1) >$@.txt
	@$(PIP_INSTALL) -r $@.txt
endef

$(VENV)/installed: pyproject.toml constraints.txt .ci/requirements.py | $(VENV)/bin/python
	@echo "Installing Python packages into $(VENV), which takes some minutes the first time ..."
	$(call install)
	@$(PIP_INSTALL) --no-deps -e .
	@touch $@

$(VENV)/installed-export: $(VENV)/installed
	@echo "Installing torch and transformers into $(VENV); that takes some minutes ..."
	@$(PY) .ci/cpu_torch.py
	$(call install,export)
	@touch $@

# This includes the extra above, so that pip resolves all packages once, and together.
$(VENV)/installed-dev: $(VENV)/installed
	@echo "Installing test tools and torch into $(VENV); that takes some minutes ..."
	@$(PY) .ci/cpu_torch.py
	$(call install,arrow cluster dev docs export mlflow otel parquet release tensorboard wandb)
	@touch $@ $(VENV)/installed-export

# Python compiles modules at their first import. Each worker of pytest would do that at the same time.
$(VENV)/compiled: $(VENV)/installed-dev tests/faster_starts.pth
	@cp tests/faster_starts.pth $(VENV)/lib/python3*/site-packages/
	@$(PY) -m pytest --collect-only -qq >$@.txt || { cat $@.txt; exit 1; }
	@touch $@

$(VENV)/installed-fuzz: $(VENV)/installed-dev
	$(call install,fuzz)
	@touch $@

# A release needs only these tools. Its checks install the wheels into environments of their own.
$(VENV)/installed-release: pyproject.toml constraints.txt | $(VENV)/bin/python
	@echo "Installing the tools for a release into $(VENV) ..."
	@$(PY) .ci/requirements.py --only-extras docs release >$@.txt
	@$(PIP_INSTALL) -r $@.txt
	@touch $@

$(VENV)/bin/uv: | $(VENV)/bin/python
	@$(PIP_INSTALL) uv

$(PAGE)/node_modules/.package-lock.json: $(PAGE)/package.json $(PAGE)/package-lock.json | $(VENV)/bin/python
	@sh .ci/needs.sh node
	@echo "Installing the page's packages ..."
	@cd $(PAGE) && npm ci --silent --no-audit --no-fund
	@touch $@

$(PAGE)/dist/index.html: $(PAGE)/node_modules/.package-lock.json $(PAGE_SOURCES)
	@echo "Building the page ..."
	@cd $(PAGE) && npm run --silent build
	@touch $@
