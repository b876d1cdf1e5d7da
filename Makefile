# The vocabulary of the project. `make demo` and `make test` set up whatever they need first.
# `make PYTHON=/path/to/python` makes the environment of another Python than the first that fits.
VENV := .venv
PY := $(VENV)/bin/python
STEP := sh $(CURDIR)/.ci/step.sh
PAGE := browser_client
# Where the machine has no Node, the environment has one. .ci/programs.sh fills the last folder.
export PATH := $(CURDIR)/$(VENV)/bin:$(PATH):$(CURDIR)/build/programs/bin
# Some machines forbid Python to keep compiled modules, and tests start hundreds of processes.
export PYTHONDONTWRITEBYTECODE :=
PAGE_SOURCES := $(shell find $(PAGE)/src $(PAGE)/kernels/*.* $(PAGE)/licenses/*.txt $(PAGE)/plugins $(PAGE)/python/*.* $(PAGE)/package $(PAGE)/public $(PAGE)/*.html $(PAGE)/vite.config.ts $(PAGE)/tsconfig*.json LICENSE -type f 2>/dev/null)

# An installer uses one core at most, and often waits for the network. So the steps of a set-up run at the same time.
AT_ONCE = --silent $(if $(findstring jobserver,$(MAKEFLAGS)),,-j3)
BUILT_PAGE := $(PAGE)/dist/index.html
PAGE_TOOLS := $(PAGE)/node_modules/.installed-dev
EXTRAS_FOR_TESTS := arrow cluster dev docs export mlflow otel parquet release tensorboard wandb
FOR_RUNS := $(VENV)/installed $(VENV)/installed-training $(BUILT_PAGE)
FOR_TESTS := $(VENV)/installed-dev $(VENV)/installed-training $(PAGE_TOOLS) $(BUILT_PAGE)

.PHONY: help setup setup-export setup-dev demo scenario example table wheel client release check test test-slow test-full test-docs test-large test-upgrade test-versions lint lint-python lint-page format generate site screenshots page-tests pytest bench bench-peers chaos fuzz load containers platforms clean

# Prints the heading $(1), and the targets $(2) with their descriptions.
describe = printf '%s\n' "$(1)"; for name in $(2); do \
	printf '  make %-14s' $$name; sed -n "s/^$$name: .*\#\# //p" Makefile; done; echo

help:
	@$(call describe,Start here,demo scenario test check clean)
	@$(call describe,Install and build,setup setup-export setup-dev wheel client site release)
	@$(call describe,Change the code,format lint generate screenshots)
	@$(call describe,Further tests,test-slow test-full test-docs test-large test-upgrade test-versions chaos fuzz containers platforms)
	@$(call describe,Examples and measurements,example table bench bench-peers load)

setup:          ## Install what running fedbus needs and build the page.
	@$(MAKE) $(AT_ONCE) $(FOR_RUNS)

setup-export:   ## Install what pretrained models need too (torch), without any test tools.
	@$(MAKE) $(AT_ONCE) $(FOR_RUNS) $(VENV)/installed-export

setup-dev:      ## Install what tests and building artifacts need too (torch).
	@$(MAKE) $(AT_ONCE) $(FOR_TESTS)
	@$(PY) .ci/editor_stubs.py

# .ci/needs.sh has said before what it will install.
chromium-for-%:
	@sh .ci/needs.sh chromium $* "$(ARGS)"

demo:           ## Train a small bundled model with simulated users, and write its report.
	@sh .ci/needs.sh demo "$(ARGS)"
	@echo "On two cores, the default demo takes about 2 minutes. The first time, it needs 1 minute more, and 2 GB of disk."
	@$(MAKE) $(AT_ONCE) --keep-going chromium-for-demo setup || { \
		$(MAKE) --silent --question $(VENV)/installed && \
		echo "Without its page fedbus trains with native clients, and writes no report.html." >&2; }
	@$(VENV)/bin/fedbus demo $(ARGS)

# The script gets the variables of the command line as they were typed. Make would otherwise expand each $ in them.
ifneq ($(filter scenario,$(MAKECMDGOALS)),)
export TYPED_GOALS := $(MAKECMDGOALS)
export TYPED_VARIABLES := $(foreach name,$(.VARIABLES),$(if $(findstring command line,$(origin $(name))),$(name)))
$(foreach name,$(TYPED_VARIABLES),$(eval override $(name) := $$(value $(name))))
$(foreach name,$(TYPED_VARIABLES),$(eval export $(name)))
endif
scenario:       ## Distil a teacher into ViT-base. Takes PHOTOS=folder, CLASSES=a,b, LABELLER=openai, USERS=10.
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

release: $(VENV)/installed-release $(PAGE_TOOLS) $(BUILT_PAGE)  ## Build and check a release in build/release/. Uploads nothing.
	@$(PY) -m release

# The slow tests often wait for processes, so they have more workers than the quick ones.
workers = -n $(or $(WORKERS),$(1))
# Runs the tests with the marks $(1). One worker runs a whole file, whose tests share fixtures. Long files start first.
pytest_by_file = $(PY) -m pytest -m "$(1)" $(call workers,$(2)) --dist loadfile --no-loadscope-reorder $(ARGS)
# The same for marks with few and very long files. A worker keeps neighbouring tests until another has none left.
pytest_of = $(PY) -m pytest -m "$(1)" $(call workers,4) --dist worksteal $(ARGS)
LINT := lint-python lint-page

check: setup-dev  ## Run lint, type checks and the tests that need no browser or broker.
	@$(MAKE) --silent -j2 $(LINT)
	@$(PY) -m pytest -p tests.support.light -m quick -q -rfE -n 2 --dist worksteal tests/unit tests/property tests/replay

test:           ## Run lint, type checks and the quick tests. They need Chromium.
	@sh .ci/needs.sh test
	@echo "On two cores, the tests take about 4 minutes. The first time, they need 3 minutes more, and 6 GB of disk."
	@$(MAKE) $(AT_ONCE) chromium-for-test setup-dev
	@$(MAKE) --silent -j2 $(LINT) $(VENV)/compiled page-tests
	@$(call pytest_by_file,quick,3)

test-slow: setup-dev  ## Run the other tests of CI. tests/division.py divides them.
	@$(call pytest_by_file,not quick and not full,4)

test-full: setup-dev  ## Run what CI leaves out: full-size cases, and further architectures, crash points and releases.
	@$(call pytest_of,full)

test-docs: setup-dev  ## Run the commands and programs of each page of the manual.
	@$(call pytest_of,docs)

test-large: setup-dev  ## Run further whole runs, and the comparisons of models and engines with torch.
	@$(call pytest_of,large)

test-upgrade: setup-dev  ## Open the stores of earlier versions, and upgrade the last release during a run.
	@$(call pytest_of,upgrade)

test-versions: $(VENV)/bin/uv  ## Run quick tests with the oldest allowed packages, and with the newest.
	@sh .ci/versions.sh $(ARGS)

lint: $(LINT)  ## Check style, types and layers.

lint-python: $(FOR_TESTS)
	@$(STEP) "Checking Python's style" sh -ec 'ruff check .; ruff check --preview --select PLC2701 .; ruff format --check .'
	@$(STEP) "Checking Python's types" mypy
	@$(STEP) "Checking the layers" lint-imports --no-logo

lint-page: $(FOR_TESTS)
	@cd $(PAGE) && $(STEP) "Checking the page's style and types" npm run check

generate: setup-dev  ## Write the reference pages, types and schemas that follow from the code.
	@$(PY) generators/write_errors.py
	@$(PY) generators/write_protocol.py
	@$(PY) generators/write_setting_types.py
	@$(PY) generators/write_reference.py
	@$(PY) generators/write_typescript.py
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

page-tests: $(FOR_TESTS)
	@cd $(PAGE) && $(STEP) "Testing the page" npm test

pytest: setup-dev
	@$(call pytest_by_file,quick,3)

bench: setup-dev  ## Run the benchmarks, and write their results to benchmarks/out/.
	@$(PY) -m benchmarks $(ARGS)

bench-peers: setup-dev  ## Race fedbus against Flower and pfl-research on the same work; installs them first.
	@$(PY) -m benchmarks.peers $(ARGS)

chaos: setup-dev  ## Kill, stop and cut off every part at every crash point; prints what was survived.
	@$(PY) -m pytest tests/chaos tests/broker/cluster tests/commands/test_cluster.py \
		$(call workers,4) --dist load $(ARGS)

fuzz: $(VENV)/installed-fuzz  ## Give every parser of foreign input its share of a million inputs; non-zero if one breaks.
	@$(PY) -m tests.fuzz $(ARGS)
	@$(PY) -m pytest tests/property tests/unit -q --hypothesis-profile=explore

load: setup-dev  ## Check that nothing is lost with 500 clients for ten minutes, or 10,000 users in a round.
	@$(PY) -m benchmarks.load --clients 500 --minutes 10 $(ARGS)
	@$(PY) -m benchmarks.load --clients 100 --users 10000 --minutes 0

containers: | $(VENV)/bin/python  ## Build the images with buildah, and run each profile of compose.yaml with runc.
	@$(PY) -m docker.check $(ARGS)

platforms: $(VENV)/bin/uv  ## Resolve the dependencies for every platform that fedbus is for.
	@sh .ci/platforms.sh

clean:          ## Remove the environment and the built page. Your runs stay.
	rm -rf $(VENV) $(PAGE)/node_modules $(PAGE)/dist $(PAGE)/python/build

$(VENV)/bin/python:
	@python=$$(sh .ci/needs.sh python) && $(STEP) "Creating $(VENV)" "$$python" -m venv $(VENV)

$(VENV)/installed: pyproject.toml constraints.txt .ci/requirements.py | $(VENV)/bin/python
	@$(STEP) "Installing Python packages" sh .ci/packages.sh
	@touch $@

$(VENV)/installed-training: .ci/training_build.sh | $(VENV)/bin/python
	@$(STEP) "Installing onnxruntime's training build" sh .ci/training_build.sh
	@touch $@

$(VENV)/installed-export: $(VENV)/installed
	@$(STEP) "Installing torch and transformers" sh .ci/packages.sh export
	@touch $@

# This includes the extra above, so that all packages are resolved once, and together.
$(VENV)/installed-dev: $(VENV)/installed tests/faster_starts.pth
	@$(STEP) "Installing torch and the test tools" sh .ci/packages.sh $(EXTRAS_FOR_TESTS)
	@cp tests/faster_starts.pth $(VENV)/lib/python3*/site-packages/
	@touch $@ $(VENV)/installed-export

# Python compiles modules at their first import. Each worker of pytest would do that at the same time.
$(VENV)/compiled: $(VENV)/installed-dev
	@$(STEP) "Compiling the tests" $(PY) -m pytest -m quick --collect-only -qq
	@touch $@

$(VENV)/installed-fuzz: $(VENV)/installed-dev
	@$(STEP) "Installing the fuzzer" sh .ci/packages.sh fuzz
	@touch $@

# A release needs only these tools. Its checks install the wheels into environments of their own.
$(VENV)/installed-release: pyproject.toml constraints.txt | $(VENV)/bin/python
	@$(STEP) "Installing the tools for a release" sh .ci/packages.sh --only-extras docs release
	@touch $@

$(VENV)/bin/uv: | $(VENV)/bin/python
	@$(STEP) "Installing uv" $(PY) .ci/install.py uv

# Where the machine has no Node, the page has to wait for the environment that gets one.
HOME_OF_NODE := $(shell sh .ci/needs.sh has-node || echo $(VENV)/bin/python)
$(PAGE)/node_modules/.installed: $(PAGE)/package.json $(PAGE)/package-lock.json | $(HOME_OF_NODE)
	@sh .ci/needs.sh node
	@cd $(PAGE) && $(STEP) "Installing the page's packages" npm ci --omit=dev
	@touch $@

# npm must not move packages while the build reads them.
$(PAGE_TOOLS): $(PAGE)/node_modules/.installed | $(BUILT_PAGE)
	@cd $(PAGE) && $(STEP) "Installing the page's test tools" npm install --include=dev --no-save --prefer-offline
	@touch $@

# The environment's pip downloads the wheels for Python in a tab.
$(BUILT_PAGE): $(PAGE)/node_modules/.installed $(PAGE_SOURCES) | $(VENV)/bin/python
	@cd $(PAGE) && $(STEP) "Building the page" npm run build
	@touch $@
