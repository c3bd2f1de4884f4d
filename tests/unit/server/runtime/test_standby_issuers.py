import pytest

from cqs.config import load
from cqs.errors import ConfigError
from cqs.server.runtime import standby

URL = "https://id.example.org"


def test_servers_of_a_pair_compare_the_names_of_their_issuers_but_not_the_paths():
    def describe(text):
        return standby._list_settings(load({"oidc_issuers": text}, {}))

    assert describe(f"kubernetes,{URL} ca=/a") == describe(f"{URL} ca=/b,kubernetes") != describe(URL) != describe("")


async def test_rehearsal_finds_a_missing_file_of_an_issuer(tmp_path):
    with pytest.raises(ConfigError, match=r"oidc_issuers: .*No such file"):
        await standby._rehearse_parts(load({"oidc_issuers": f"{URL} keys={tmp_path}/none"}, {}).config)
