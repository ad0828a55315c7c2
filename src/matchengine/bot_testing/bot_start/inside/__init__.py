"""The code that runs inside a bot's process, where this package has the name ``matchengine_inside``.

Rules of this package.  The bot's Python may be as old as 3.9, and may lack matchengine.  So these modules import only
the standard library, and each other by relative imports.
"""
