"""The journal as rows for other systems.  ``following`` and ``rows`` know no target, and need no optional package."""
