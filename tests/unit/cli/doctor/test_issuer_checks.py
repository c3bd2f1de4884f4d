"""`cqs doctor` says why a token would be refused, and which issuers and trusts do not work."""

import json

import pytest
from click.testing import CliRunner

from cqs.cli.commands.server.doctor import command
from tests.support.issuer import AUDIENCE, SUBJECT, Issuer

ROLE = "arn:aws:iam::000000000000:role/"
OTHER = "https://id.example.org"


@pytest.fixture
def issuer():
    with Issuer() as running:
        yield running


@pytest.fixture
def doctor(issuer, tmp_path):
    """Runs the command with a token in the file `token`, and returns its exit code and its findings as lines."""
    trusts = {"billing": issuer.url, "builder": OTHER}
    (users := tmp_path / "users.toml").touch(0o600)
    users.write_text(
        "".join(
            f'[[user]]\nname = "{name}"\nsend = ["orders"]\n'
            f'trust = [{{ issuer = "{url}", audience = "{AUDIENCE}", subjects = ["{SUBJECT}", "job:*"] }}]\n'
            for name, url in trusts.items()
        )
    )
    settings = ["--port", "0", "--in-memory", "--auth", "signed", "--users-file", users, "--oidc-issuers", issuer.url]

    def run(token, *words, **environ):
        (tmp_path / "token").write_text(token + "\n")
        words = [*settings, "-o", "json", *(word.format(tmp_path / "token") for word in words)]
        environ = {name: value.format(tmp_path / "token") for name, value in environ.items()}
        unset = dict.fromkeys(("AWS_WEB_IDENTITY_TOKEN_FILE", "AWS_ROLE_ARN"))
        result = CliRunner().invoke(command, list(map(str, words)), env=unset | environ, catch_exceptions=False)
        assert not any(part in result.output for part in token.split(".") if len(part) > 9)
        found = json.loads(result.stdout)["findings"] if result.exit_code < 2 else []
        return result.exit_code, "\n".join(f"{one['level']} {one['part']}: {one['text']}" for one in found)

    return run


def test_good_token_is_told_its_roles_and_a_trust_without_effect_is_named(doctor, issuer):
    code, told = doctor(issuer.mint(), "--token-file", "{}")

    assert code == 0
    assert f"ok issuer {issuer.url}: it has 1 key" in told
    assert f"ok role: the token gets credentials of {ROLE}billing" in told
    assert f"warning issuer {OTHER}: oidc_issuers lacks it, so the trusts in it have no effect: builder" in told


@pytest.mark.parametrize(
    ("claims", "role", "reason"),
    [
        ({"lifetime_s": -99}, "billing", "error token: The token expired"),
        ({"iss": OTHER}, "builder", f"error token: The issuer '{OTHER}' is not in the server's setting"),
        ({"header": {"kid": "old"}}, "billing", "has no key with the id 'old'"),
        ({"aud": "sts.amazonaws.com"}, "billing", "audience is 'sts.amazonaws.com', but the role trusts only 'cqs'"),
        ({"sub": "web"}, "", f"error role {ROLE}billing: The token's subject is 'web', but the role trusts only"),
        ({"sub": "job:" + "x" * 300}, "billing", "The subject is not 1 to 255 bytes"),
        ({}, "builder", f"but the role trusts only '{OTHER}'"),
        ({}, "nobody", f"no user has the ARN '{ROLE}nobody'; the roles are {ROLE}billing, {ROLE}builder"),
    ],
)
def test_refusal_is_explained(doctor, issuer, claims, role, reason):
    code, told = doctor(issuer.mint(**claims), "--token-file", "{}", "--role-arn", role and ROLE + role)
    assert (code, reason in told) == (1, True), told


def test_token_of_the_environment_only_gets_a_warning(doctor, issuer):
    code, told = doctor(issuer.mint(), AWS_WEB_IDENTITY_TOKEN_FILE="{}", AWS_ROLE_ARN=ROLE + "builder")
    assert (code, f"warning role {ROLE}builder: The token's issuer is" in told) == (0, True), told


def test_unreachable_issuer_is_a_warning_and_fails_a_token(doctor, issuer):
    issuer.is_down = True
    code, told = doctor("")
    assert (code, f"warning issuer {issuer.url}: {issuer.url}/.well-known" in told) == (0, True)

    code, told = doctor(issuer.mint(), "--token-file", "{}")
    assert (code, "error token: The keys of its issuer can't be had" in told) == (1, True)


def test_provider_of_the_console_is_called(doctor, issuer):
    words = "--console-oidc-client-id", "cqs", "--console-oidc-roles", "ops=operator", "--console-oidc-issuer"
    assert f"ok console_oidc_issuer {issuer.url}:" in doctor("", *words, issuer.url)[1]
    assert "answered with status 404" in doctor("", *words, issuer.url + "/realms/typo")[1]


def test_mistakes_in_the_command_are_named(doctor, issuer):
    token = issuer.mint()
    assert "a token was given in the place of its file" in doctor(token, "--token-file", token)[1]
    assert "No such file" in doctor(token, "--token-file", "{}.missing")[1]
    assert "checks no token" in doctor(token, "--auth", "open")[1]
    assert doctor(token, "--role-arn", ROLE + "billing")[0] == 2
    code, told = doctor(token, "--oidc-issuers", OTHER + " keys={}")
    assert (code, told.count("holds neither a key set")) == (1, 1)
