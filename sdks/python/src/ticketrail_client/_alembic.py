"""A plugin that Alembic loads from 1.18 on. The outbox and the inbox have no models, so `--autogenerate` would drop them."""

import logging
import sys
from collections.abc import Iterator
from types import ModuleType
from typing import Any

# Under Alembic's logger, which has just reported them as removed.
log = logging.getLogger("alembic.autogenerate.ticketrail")

_TABLES = ("ticketrail_inbox", "ticketrail_outbox", "ticketrail_outbox_home")


class _Iterable(ModuleType):
    """Early versions iterate over what an entry point names, and later ones warn unless it is a module."""

    def __iter__(self) -> Iterator[ModuleType]:
        yield self


sys.modules[__name__].__class__ = _Iterable


def setup(plugin: Any) -> None:
    from alembic.util import DispatchPriority

    plugin.add_autogenerate_comparator(_keep_tables, "autogenerate", priority=DispatchPriority.LAST)


def _keep_tables(context: Any, upgrade: Any) -> object:
    from alembic.operations.ops import DropTableOp
    from alembic.util import PriorityDispatchResult

    kept = {(op.schema, op.table_name) for op in upgrade.ops if isinstance(op, DropTableOp) and op.table_name in _TABLES}
    # Other operations drop their indexes.
    upgrade.ops[:] = [op for op in upgrade.ops if (getattr(op, "schema", None), getattr(op, "table_name", None)) not in kept]
    for _, table in kept:
        log.info("Keeping table %r, which belongs to Ticketrail", table)
    return PriorityDispatchResult.CONTINUE
