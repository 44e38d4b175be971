"""`python -m ticketrail_client` is `ticketrail-worker`."""

import sys

from ._command.cli import main

if __name__ == "__main__":
    sys.exit(main())
