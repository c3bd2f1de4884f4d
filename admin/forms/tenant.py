"""Reads the tenant or zone that a page's URL names, and converts between a tenant's own limits and their form fields. A
zone is a message group of a pool, and its tenant is the group id up to the first `/`.

Tenants and zones are named in the query string, because `..` is a valid name and so is the empty one, which belongs to
the messages without a group.
"""

from collections.abc import Iterable

from cqs.errors import ResourceNotFound
from cqs.model import limits
from cqs.model.options.table import QUOTA_MAX
from cqs.model.pool import WEIGHT_MAX, Pool, Selection, TenantLimits, tenant_of

from ..context import RequestContext
from ..render.refusal import Refusal
from .parse import Form
from .problems import Problems

UNGROUPED = "(no group)"
"""Stands for the empty name. No group can be called so, as it has a space."""
_RANGES = {"weight": (1, WEIGHT_MAX), "concurrency": (0, QUOTA_MAX), "rate": (0, QUOTA_MAX)}


def read_tenant(context: RequestContext) -> str:
    """Returns the tenant in the URL. Raises ResourceNotFound if no tenant can have that name."""
    tenant = _read_name(context, "tenant")
    if tenant_of(tenant) != tenant:
        raise ResourceNotFound("There is no such tenant: a tenant's name has no slash.")
    return tenant


def read_selection(context: RequestContext) -> Selection:
    """Returns the zone in the URL if its `kind` is "zone", else the tenant. Raises ResourceNotFound."""
    if context.query("kind") == "zone":
        return Selection(zone=_read_name(context, "zone"))
    return Selection(tenant=read_tenant(context))


def write_limits(pool: Pool, tenant: str) -> dict[str, str]:
    """Returns the tenant's own limits by field name, with "" where the pool's default applies."""
    own = pool.tenants.get(tenant, TenantLimits())
    return {field: "" if (value := getattr(own, field)) is None else str(value) for field in _RANGES}


def read_limits(form: Form, fields: Iterable[str]) -> dict[str, int | None]:
    """Reads these fields of TenantLimits, with None for one that was left empty. Raises BadInput."""
    edits: dict[str, int | None] = {}
    with Problems() as problems:
        for field in fields:
            with problems.check():
                edits[field] = form.number(field, field.capitalize(), *_RANGES[field]) if form.word(field) else None
    return edits


def refuse_prefix(prefix: str) -> Refusal | None:
    """Returns why no tenant or zone can begin with the text of the search, or None if one can."""
    if not prefix or limits.GROUP_OR_DEDUP_ID.fullmatch(prefix):
        return None
    return Refusal({"prefix": "No name begins like this: a name has up to 128 ASCII characters, and no space."})


def _read_name(context: RequestContext, kind: str) -> str:
    name = context.query(kind)
    if name and not limits.GROUP_OR_DEDUP_ID.fullmatch(name):
        raise ResourceNotFound(f"There is no such {kind}: a name has up to 128 printable ASCII characters, no space.")
    return name
