"""Everything that differs between Linux, macOS and Windows.

``posix.py`` and ``windows.py`` define the same names.  The former says what each one does, and the latter says only how
Windows differs.  No other module asks which system it runs on, or uses a call that one of the three lacks.  The
exceptions are ``tools/chaos`` and the HashiCorp backend, which refuse to start where they cannot work.
``seccomp.py``, ``landlock.py`` and ``libc.py`` have what only Linux offers.
"""

import sys

if sys.platform == "win32":
    from matchengine.util.system.windows import *  # noqa: F403 - a test compares the names of the two
else:
    from matchengine.util.system.posix import *  # noqa: F403 - as above
