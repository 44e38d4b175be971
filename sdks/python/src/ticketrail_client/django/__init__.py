"""The Django app. Add `ticketrail_client.django` to `INSTALLED_APPS`, and configure it with the setting `TICKETRAIL`."""

from ._inbox import DjangoInbox
from ._project import get_client, outbox

__all__ = ["DjangoInbox", "get_client", "outbox"]
