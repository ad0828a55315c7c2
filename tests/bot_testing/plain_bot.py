"""Requests to a venue as alice, signed by the clock of the module ``time``."""

from signed_requests import rest_request


def send(venue, method, route, **values):
    """The decoded body of the response, which may be an error."""
    return rest_request(method, route, venue.keys["alice"], **values).send(venue.url).body
