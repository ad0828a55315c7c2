"""``python -m matchengine`` runs the command line, also where the script ``matchengine`` is not on the PATH."""

import sys

from matchengine.cli.main import main

if __name__ == "__main__":
    sys.exit(main())
