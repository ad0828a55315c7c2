"""Asks a web server that may not be ready."""

from urllib.error import HTTPError
from urllib.request import urlopen


def content_at(url):
    """The body of the response; empty if nothing listens, or if the status is an error."""
    try:
        with urlopen(url, timeout=60) as response:
            return response.read()
    except HTTPError as error:
        error.close()  # or else Python warns in whichever test is running at the next collection
    except OSError:
        pass
    return b""
