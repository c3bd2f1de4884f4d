# `make` lists the targets. Everything is installed below this folder, in .venv* and build; `make clean` removes it all.

VENV := .venv
PY := $(VENV)/bin/python
CONSTRAINTS := tests/versions/constraints.txt
QUERY_CONSTRAINTS := tests/versions/constraints-query.txt
INSTALL := .ci/venv --constraints $(CONSTRAINTS) $(VENV)
INSTALL_FOR_TESTS := .ci/venv --tests --constraints $(CONSTRAINTS) $(VENV)
# The last version with SQS's Query protocol.
QUERY_BOTOCORE := botocore==1.31.80
# Always write bytecode: otherwise each server that a test starts would compile all code again.
export PYTHONDONTWRITEBYTECODE :=

.DEFAULT_GOAL := help
.PHONY: help run pair cluster cluster-2dc check test test-slow test-all simulate lint constraints docs kubernetes site drills soak bench bench-page bench-spark pictures audit audit-cluster clean provision test-env

help: ## list the targets
	@awk -F ':.*## ' '/^[a-z0-9-]+:.*## / {printf "  make %-13s %s\n", $$1, $$2}' Makefile

run: $(VENV)/.serve ## set up and serve on 127.0.0.1:9324 (CQS_HOST, CQS_PORT, CQS_DATA_DIR, CQS_CONFIG ...)
	@[ -n "$$CQS_DATA_DIR" ] || grep -Eqs '^ *"?data_dir' "$$CQS_CONFIG" || export CQS_DATA_DIR=.cqs; exec $(VENV)/bin/cqs serve

pair: $(VENV)/.pair ## run a pair: PostgreSQL with a replica, 2 servers and HAProxy (needs postgresql and haproxy)
	@exec $(PY) -m deploy.pair

cluster: $(VENV)/.cluster ## run a cluster: 3 Cassandra nodes, 2 Redis servers and 2 API nodes (needs java, mvn and redis-server)
	@exec $(PY) -m deploy.cluster

cluster-2dc: $(VENV)/.cluster ## run two data centres, each a Cassandra node, a Redis server and an API node
	@exec $(PY) -m deploy.cluster --two-datacenters

check: lint ## lint, types, layers and the quick tests; no services
	$(PY) -m pytest -n 2 --dist loadgroup -m 'not slow and not needs and not extended'

test: ## ten minutes: make check, and the central tests on a real Redis, Cassandra, PostgreSQL, Spark, browser and boto3
	@.ci/venv --tests $(VENV)
	@echo "make test takes about 10 minutes on two cores. The first run also installs its tools, in about 4 more."
	@$(MAKE) --no-print-directory --silent --jobs=2 test-env provision
	@$(PY) -m tests

test-slow: test-env provision ## twenty minutes: only the tests of CI that make test leaves out
	@$(PY) -m tests --slow

test-all: lint test-env .venv-cli/.done .venv-celery/.done ## all tests, for a night: also rings, two data centres, all drills, other SDKs, long fuzzing (PART=drills SEED=7)
	@.ci/provision --all
	@$(PY) -m tests --all $(if $(PART),--part=$(PART)) $(if $(SEED),--seed=$(SEED))

simulate: $(VENV)/.dev ## repeat a run of the simulation (SEED=17, or SEED=1-500; SIMULATE="--help")
	@$(PY) -m tests.simulation $(or $(SEED),1-100) $(SIMULATE)

# setuptools builds PySpark, and editables is for the build of CQS. The last command fails if a package lacks a wheel.
UPGRADE := --upgrade
COMPILE := build/uv/bin/uv pip compile --quiet --no-annotate --custom-compile-command 'make constraints' \
	--python-version $(shell cat .python-version)
constraints: ## pin the newest Python packages for make test (UPGRADE= changes only what pyproject.toml requires)
	.ci/venv build/uv --upgrade uv
	printf '%s\n' pip setuptools editables | $(COMPILE) --universal $(UPGRADE) --all-extras pyproject.toml - -o $(CONSTRAINTS)
	echo $(QUERY_BOTOCORE) | $(COMPILE) --universal $(UPGRADE) - -o $(QUERY_CONSTRAINTS)
	$(COMPILE) --only-binary :all: --no-binary pyspark $(CONSTRAINTS) >/dev/null

docs: $(VENV)/.serve ## write the generated pages of docs/reference, and the settings in the chart's schema
	$(VENV)/bin/cqs config --format markdown > docs/reference/configuration.md
	$(VENV)/bin/cqs metrics --format markdown > docs/reference/metrics.md
	$(PY) -m cqs.config.queue_reference > docs/reference/queue-options.md
	$(PY) -m cqs.cli.reference > docs/reference/cli.md
	$(PY) -m deploy.helm.schema

kubernetes: $(VENV)/.serve ## write the settings into the Helm chart's schema, and deploy/kubernetes from the chart (needs helm)
	$(PY) -m deploy.helm.schema
	$(PY) -m deploy.helm.manifests

site: $(VENV)/.docs ## build the manual as a searchable site in build/site, and check its links
	rm -rf build/site build/doctrees
	$(PY) -m sphinx --quiet --fail-on-warning --conf-dir docs --doctree-dir build/doctrees . build/site
	@echo "Open build/site/index.html in a browser."

drills: $(VENV)/.dev ## run the long fault-injection drills and write their results to docs/design/testing.md (DRILLS="--help")
	$(PY) -m tests.drills --long $(DRILLS)

soak: $(VENV)/.spark ## 45 minutes of mixed load and faults on a cluster, audited by Spark (needs java, mvn, redis-server; SOAK="--help")
	@$(PY) -m tests.soak $(SOAK)

bench: $(VENV)/.bench ## measure against ElasticMQ (needs java, mvn and go)
	$(PY) -m benchmarks

bench-page: $(VENV)/.bench $(VENV)/.spark $(VENV)/.cluster ## measure docs/design/benchmarks.md (needs java, mvn, go, redis-server, haproxy, postgresql, rabbitmq-server; BENCH="--help")
	$(PY) -m benchmarks.plan $(BENCH)

bench-spark: $(VENV)/.bench $(VENV)/.spark ## measure the cost of the journal; audit 1, 10 and 50 million synthetic events (needs go and java)
	$(PY) -m benchmarks.journal --output build/journal-sqlite.json
	$(PY) -m benchmarks.spark
	$(PY) -m benchmarks.spark --order --millions 10

pictures: $(VENV)/.dev ## recreate the pictures of the console in docs/images (needs chromium)
	$(PY) -m tests.console.browser.pictures

audit: $(VENV)/.spark ## play a workload and prove what became of every message (needs java; AUDIT="--help")
	@$(PY) -m spark_jobs.proof $(AUDIT)

audit-cluster: $(VENV)/.spark $(VENV)/.cluster ## the same on a cluster of Cassandra, Redis and two API nodes (needs java, mvn, redis-server)
	@$(PY) -m benchmarks.cluster_audit $(AUDIT)

clean: ## remove environments, builds and the data of make run
	rm -rf .venv .venv-query .venv-cli .venv-celery build dist .cqs .mypy_cache .ruff_cache .pytest_cache .hypothesis
	find . -name __pycache__ -type d -prune -exec rm -rf {} +

lint: $(VENV)/.dev
	$(VENV)/bin/ruff check .
	$(VENV)/bin/ruff format --check .
	$(VENV)/bin/lint-imports --no-cache --no-logo
	$(PY) -m tests.check_loops
	$(VENV)/bin/mypy

provision:
	@.ci/provision

test-env: $(VENV)/.dev $(VENV)/.spark .venv-query/.done

$(VENV)/.serve: pyproject.toml $(CONSTRAINTS)
	@echo "Installing CQS into $(VENV) ..." >&2
	@$(INSTALL) --editable .
	@touch $@

$(VENV)/.pair: $(VENV)/.serve
	@echo "Installing the client of PostgreSQL into $(VENV) ..." >&2
	@$(INSTALL) --editable '.[postgres]'
	@touch $@

$(VENV)/.cluster: $(VENV)/.serve
	@echo "Installing the clients of Redis and Cassandra into $(VENV) ..." >&2
	@$(INSTALL) --editable '.[redis,cassandra]'
	@touch $@

$(VENV)/.dev: pyproject.toml $(CONSTRAINTS)
	@echo "Installing CQS and its tests' tools into $(VENV) ..." >&2
	@$(INSTALL_FOR_TESTS) --editable '.[dev]'
	@touch $@ $(VENV)/.serve $(VENV)/.pair $(VENV)/.cluster $(VENV)/.docs

$(VENV)/.docs: $(VENV)/.serve
	@echo "Installing Sphinx into $(VENV) ..." >&2
	@$(INSTALL) --editable '.[docs]'
	@touch $@

$(VENV)/.bench: $(VENV)/.dev
	@$(INSTALL) --editable '.[bench]'
	@touch $@

$(VENV)/.spark: $(VENV)/.dev
	@echo "Installing Spark into $(VENV) ..." >&2
	@$(INSTALL) --editable '.[spark]'
	@touch $@

.venv-query/.done: $(QUERY_CONSTRAINTS)
	@echo "Installing $(QUERY_BOTOCORE) into .venv-query ..." >&2
	@.ci/venv --constraints $(QUERY_CONSTRAINTS) .venv-query $(QUERY_BOTOCORE)
	@touch $@

.venv-cli/.done:
	@echo "Installing the AWS CLI into .venv-cli ..." >&2
	@.ci/venv .venv-cli 'awscli>=1.46,<2'
	@touch $@

# The versions that docs/guides/clients.md recommends: a worker on kombu 5.7.0 stops at its first failed receive.
.venv-celery/.done:
	@echo "Installing Celery into .venv-celery ..." >&2
	@.ci/venv --tests .venv-celery 'celery[sqs]==5.6.*' 'kombu==5.6.*'
	@touch $@
