"""AWS SDKs of other languages, downloaded once by their package managers, and the environment that names a server.

npm         tests/sdk/clients/node/package-lock.json    build/node-clients
            tests/sdk/clients/serverless/package.json   build/serverless
pip         tests/sdk/clients/powertools                build/powertools
pip         tests/sdk/clients/emulator                  build/lambda-emulator
mvn         tests/sdk/clients/ruler/pom.xml             build/ruler
npm, pip    tests/sdk/clients/templates                 build/template-tools
mvn         examples/java/pom.xml                       build/java-sdk
            tests/sdk/clients/*/pom.xml                 build/java-classes
go          examples/go/go.mod, go.sum                  Go's own caches
            tests/sdk/clients/*/go.mod, go.sum
micromamba  tests/sdk/clients/opentofu/packages.txt     build/opentofu
            tests/unit/deploy/actionlint.txt            build/actionlint
            tests/unit/deploy/helm_tools/packages.txt   build/helm
            tests/kubernetes/packages.txt               build/kubernetes
pip         tests/unit/deploy/helm_tools                build/kubernetes-schemas
"""

import fcntl
import os
import shutil
import subprocess
import sys
from collections.abc import Iterator, Sequence
from contextlib import contextmanager
from functools import cache
from pathlib import Path

from tests.support.needs import absent

ROOT = Path(__file__).parents[2]
BUILD = ROOT / "build"
NODE = ROOT / "tests" / "sdk" / "clients" / "node"
OPENTOFU = ROOT / "tests" / "sdk" / "clients" / "opentofu"
HELM_TOOLS = ROOT / "tests" / "unit" / "deploy" / "helm_tools"
RULER = NODE.with_name("ruler")
GO = ROOT / "examples" / "go"
JAVA = ROOT / "examples" / "java"
JAVA_PROGRAM = ("java", "-XX:TieredStopAtLevel=1", "-XX:+UseSerialGC", "-cp")
"""Options for a quick start."""
FETCH_S_MAX = 200
_GOAL = "org.apache.maven.plugins:maven-dependency-plugin:3.11.0:copy-dependencies"


class NotFetched(Exception):
    """A package manager or a compiler failed; the text has its error."""


def pointed_at(endpoint: str, access_key: str = "test", secret: str = "test") -> dict[str, str]:
    """Returns the environment for a program without server settings of its own, as after `eval $(cqs env)`."""
    return {name: value for name, value in os.environ.items() if not name.startswith("AWS_")} | {
        "AWS_ENDPOINT_URL_SQS": endpoint,
        "AWS_ENDPOINT_URL_SNS": endpoint,
        "AWS_ENDPOINT_URL_STS": endpoint,
        "AWS_ACCESS_KEY_ID": access_key,
        "AWS_SECRET_ACCESS_KEY": secret,
        "AWS_REGION": "us-east-1",
        "AWS_DEFAULT_REGION": "us-east-1",
        "AWS_CONFIG_FILE": os.devnull,
        "AWS_SHARED_CREDENTIALS_FILE": os.devnull,
        "AWS_EC2_METADATA_DISABLED": "true",
    }


@cache
def node_folder() -> Path:
    """Returns the folder of the Node programs, next to their installed modules."""
    folder = BUILD / "node-clients"
    with _fetching(folder, NODE / "package-lock.json") as is_missing:
        shutil.copytree(NODE, folder, dirs_exist_ok=True)
        if is_missing:
            run(["npm", "ci", "--no-audit", "--no-fund"], folder)
    return folder


@cache
def serverless_folder() -> Path:
    """Returns the folder of a service of the Serverless Framework, next to its installed modules."""
    folder, sources = BUILD / "serverless", NODE.with_name("serverless")
    with _fetching(folder, sources / "package.json") as is_missing:
        shutil.copytree(sources, folder, dirs_exist_ok=True)
        if is_missing:
            _install_node_packages(folder)
    return folder


@cache
def lambda_emulator_folder() -> Path:
    """Returns a folder for PYTHONPATH with Lambda's Python runtime, and the emulator in samcli/local/rapid."""
    folder, pins = BUILD / "lambda-emulator", NODE.with_name("emulator") / "requirements.txt"
    with _fetching(folder, pins) as is_missing:
        if is_missing:
            options = "--upgrade", "--no-deps", "--no-compile", "--target", "lib"
            run([sys.executable, "-m", "pip", "install", *options, "-r", str(pins)], folder)
    return folder / "lib"


@cache
def powertools_folder() -> Path:
    """Returns a folder for PYTHONPATH with Powertools for AWS Lambda."""
    folder, pins = BUILD / "powertools", NODE.with_name("powertools") / "requirements.txt"
    with _fetching(folder, pins) as is_missing:
        if is_missing:
            run([sys.executable, "-m", "pip", "install", "--upgrade", "--target", "lib", "-r", str(pins)], folder)
    return folder / "lib"


@cache
def template_tools_folder() -> Path:
    """Returns the folder with the CDK and the Serverless Framework in node_modules."""
    folder, sources = BUILD / "template-tools", NODE.with_name("templates")
    with _fetching(folder, sources / "package.json") as is_missing:
        if is_missing:
            shutil.copy(sources / "package.json", folder)
            _install_node_packages(folder)
    return folder


@cache
def sam_translator_folder() -> Path:
    """Returns a folder for PYTHONPATH with SAM's translator."""
    folder, pins = BUILD / "sam-translator", NODE.with_name("templates") / "requirements.txt"
    with _fetching(folder, pins) as is_missing:
        if is_missing:
            run([sys.executable, "-m", "pip", "install", "--upgrade", "--target", "lib", "-r", str(pins)], folder)
    return folder / "lib"


@cache
def opentofu_folder() -> Path:
    """Returns the conda environment with bin/tofu, and the AWS provider in plugins/."""
    return _fetch_conda(OPENTOFU / "packages.txt", BUILD / "opentofu")


@cache
def actionlint_program() -> Path:
    """Returns actionlint, which has shellcheck beside it."""
    return _fetch_conda(ROOT / "tests/unit/deploy/actionlint.txt", BUILD / "actionlint") / "bin" / "actionlint"


@cache
def java_11_folder() -> Path:
    """Returns the conda environment with bin/java."""
    return _fetch_conda(ROOT / "tests/versions/java-11.txt", BUILD / "java-11")


@cache
def helm_folder() -> Path:
    """Returns the conda environment with bin/helm."""
    return _fetch_conda(HELM_TOOLS / "packages.txt", BUILD / "helm")


@cache
def kubernetes_folder() -> Path:
    """Returns the conda environment with etcd, the control plane and Helm in bin/."""
    return _fetch_conda(ROOT / "tests/kubernetes/packages.txt", BUILD / "kubernetes")


@cache
def kubernetes_schemas_folder() -> Path:
    """Returns a folder for PYTHONPATH with kubernetes-validate, which includes the schemas."""
    folder, pins = BUILD / "kubernetes-schemas", HELM_TOOLS / "requirements.txt"
    with _fetching(folder, pins) as is_missing:
        if is_missing:
            run([sys.executable, "-m", "pip", "install", "--upgrade", "--target", "lib", "-r", str(pins)], folder)
    return folder / "lib"


def install_python(folder: Path) -> Path:
    """Installs the project's version of Python from conda-forge as `folder/python`, which may be copied elsewhere, and
    returns that."""
    if shutil.which("micromamba") is None:
        absent("needs micromamba", "install it from https://mamba.readthedocs.io")
    version, prefix = (ROOT / ".python-version").read_text().strip(), folder / "python"
    run(["micromamba", "create", "-y", "-p", str(prefix), "-c", "conda-forge", f"python={version}"], folder)
    return prefix


def _fetch_conda(pins: Path, folder: Path) -> Path:
    with _fetching(folder, pins) as is_missing:
        if is_missing:
            shutil.rmtree(folder / "env", ignore_errors=True)
            packages = pins.read_text().split()
            run(["micromamba", "create", "-y", "-p", str(folder / "env"), "-c", "conda-forge", *packages], folder)
    return folder / "env"


@cache
def java_class_path() -> str:
    """Returns the class path of the SDK's jars and their dependencies."""
    return _fetch_jars(JAVA, BUILD / "java-sdk")


@cache
def ruler_class_path() -> str:
    """Returns the class path of AWS's event-ruler."""
    return _fetch_jars(RULER, BUILD / "ruler")


def _fetch_jars(project: Path, folder: Path) -> str:
    with _fetching(folder, project / "pom.xml") as is_missing:
        if is_missing:
            shutil.rmtree(folder / "jars", ignore_errors=True)
            run(["mvn", "-q", "-B", _GOAL, f"-DoutputDirectory={folder / 'jars'}"], project)
    return f"{folder / 'jars'}/*"


@cache
def java_classes(sources: Path) -> str:
    """Compiles the `.java` files of a folder with its own pom.xml, else that of examples/java, and returns their class
    path."""
    folder = BUILD / "java-classes" / "-".join(sources.relative_to(ROOT).parts)
    class_path = _fetch_jars(sources, folder) if (sources / "pom.xml").exists() else java_class_path()
    run(["javac", "--release=25", "-d", str(folder), "-cp", class_path, *map(str, sources.glob("*.java"))], folder)
    return f"{class_path}:{folder}"


@cache
def go_program(sources: Path) -> Path:
    """Builds the `.go` files of a folder with its own go.mod, else that of examples/go, and returns the program."""
    module = sources if (sources / "go.mod").exists() else GO
    folder = BUILD / "go-clients" / "-".join(sources.relative_to(ROOT).parts)
    with _fetching(folder, module / "go.sum"):
        for source in (*sources.glob("*.go"), module / "go.mod", module / "go.sum"):
            shutil.copy(source, folder)
        run(["go", "build", "-o", "program", "."], folder)
    return folder / "program"


def run(command: Sequence[str], folder: Path) -> str:
    """Runs a command and returns its output. Raises NotFetched if it fails or takes longer than FETCH_S_MAX."""
    folder.mkdir(parents=True, exist_ok=True)
    try:
        done = subprocess.run(command, cwd=folder, capture_output=True, text=True, timeout=FETCH_S_MAX, check=False)
    except subprocess.TimeoutExpired as error:
        raise NotFetched(str(error)) from error
    if done.returncode:
        raise NotFetched(f"{' '.join(command)}: {(done.stdout + done.stderr).strip()[-2_000:]}")
    return done.stdout


@contextmanager
def _fetching(folder: Path, pins: Path) -> Iterator[bool]:
    """Locks the folder against other processes. Yields whether it does not contain exactly these versions yet."""
    folder.mkdir(parents=True, exist_ok=True)
    stamp = folder / ".fetched"
    with (folder / ".lock").open("w") as lock:
        fcntl.flock(lock, fcntl.LOCK_EX)
        yield not stamp.exists() or stamp.read_bytes() != pins.read_bytes()
        shutil.copyfile(pins, stamp)


def _install_node_packages(folder: Path) -> None:
    """Starts afresh, since npm takes a package that an interrupted run has half unpacked for complete."""
    shutil.rmtree(folder / "node_modules", ignore_errors=True)
    run(["npm", "install", "--ignore-scripts", "--no-audit", "--no-fund"], folder)
