"""Answers the bot's mail and chat messages as if they were sent.

Rules of this file.  A request's path and headers are never passed on, because they contain the bot's tokens.  Nothing
is invented: the bot gets no message from anybody, and any request but a message or a login fails.
"""

import asyncio
import email.policy
import json
import logging
import re
import socket
from collections.abc import Callable, Mapping
from contextlib import AsyncExitStack, suppress
from datetime import datetime
from itertools import count
from typing import Any, Final, cast
from urllib.parse import parse_qsl

from aiohttp import web

from matchengine.bot_testing.bot_start.inside.destinations import messenger_at
from matchengine.bot_testing.bot_start.inside.mail import MAIL_TYPE

_SILENT: Final = logging.Logger(__name__, logging.CRITICAL)  # noqa: LOG001 - it must reach no handler
#: A poll that is held back must not delay the end of the run.  For aiohttp, 0 means no limit.
_SHUTDOWN_S: Final = 0.01
#: Telegram's limit for a file.
_MAX_REQUEST_BYTES: Final = 50 * 2**20
#: Where the services have the text of a message.
_TEXT_FIELDS: Final = ("text", "content", "message", "caption", "title", "description")
_NESTED_FIELDS: Final = ("payload", "payload_json", "embeds", "attachments", "blocks", "markdown", "fields")
#: The paths that take messages, of the services that have other paths too.
_MESSAGE_PATHS: Final = {
    "Discord": re.compile(r"/api(/v\d+)?/(webhooks/|channels/\d+/messages)"),
    "Slack": re.compile(r"/(services|workflows|triggers)/|/api/chat\."),
}
#: Of all these fields, each service has some in its response to a message.
_SENT: Final = {"ok": True, "status": 1, "errcode": 0, "errmsg": "ok", "code": 0, "msg": "success", "id": "1"}
#: WeCom and Feishu want an application to log in before it sends a message.
_LOGIN_PATH: Final = re.compile(r"/cgi-bin/gettoken|/open-apis/auth/")
_LOGGED_IN: Final = {**_SENT, "access_token": "none", "tenant_access_token": "none", "expires_in": 7200, "expire": 7200}
_TELEGRAM_BOT: Final = {"id": 1, "is_bot": True, "first_name": "Test", "username": "test_bot"}
#: Telegram's methods that read something, and what they find.  Its other methods that send nothing answer true.
_TELEGRAM_READS: Final[dict[str, object]] = {
    "getme": _TELEGRAM_BOT,
    "getupdates": [],
    "getmycommands": [],
    "getwebhookinfo": {"url": "", "has_custom_certificate": False, "pending_update_count": 0},
}
_TELEGRAM_MESSAGES: Final = ("send", "editmessage", "forwardmessage")
_MAIL_HEADERS: Final = ("Subject", "From", "To", "Content-Type")


class MessageServer:
    """Plays the mail server and all chat services.  ``on_message`` gets the service and the text of each message."""

    def __init__(self, now: Callable[[], datetime], on_message: Callable[[str, str], None]) -> None:
        self.now = now
        self._on_message = on_message
        self._numbers = count(1)
        #: The hosts that were asked for something else than to pass a message on.
        self.refused: dict[str, None] = {}

    async def start(self, stack: AsyncExitStack) -> int:
        """Serve until ``stack`` is closed, and return the port."""
        application = web.Application(client_max_size=_MAX_REQUEST_BYTES)
        application.router.add_route("*", "/{path:.*}", self._answer)
        # Without a log, because the paths contain tokens.
        runner = web.AppRunner(application, access_log=None, logger=_SILENT, shutdown_timeout=_SHUTDOWN_S)
        await runner.setup()
        stack.push_async_callback(runner.cleanup)
        listener = socket.create_server(("127.0.0.1", 0))
        await web.SockSite(runner, listener).start()
        return int(listener.getsockname()[1])

    async def hold_back(self, _response: web.Response, delay_s: int, /) -> None:
        """Let a response arrive this much later."""
        await asyncio.sleep(delay_s)

    async def _answer(self, request: web.BaseRequest) -> web.Response:
        if request.content_type == MAIL_TYPE:
            self._pass_on("mail", {"text": text_of_mail(await request.read())})
            return web.Response(status=204)
        host = request.host.partition(":")[0]
        service = messenger_at(host)
        fields = await _fields_of(request)
        if service == "Telegram":
            return await self._answer_as_telegram(host, request.path.rpartition("/")[2].lower(), fields)
        if _LOGIN_PATH.match(request.path):
            return web.json_response(_LOGGED_IN)
        paths = _MESSAGE_PATHS.get(service)
        takes_messages = paths is None or paths.match(request.path)
        if request.method not in ("POST", "PUT", "PATCH") or not takes_messages:
            return self._refuse(host)
        self._pass_on(service, fields)
        if service == "Discord" and "/webhooks/" in request.path and request.query.get("wait", "").lower() != "true":
            return web.Response(status=204)
        if service == "Slack" and not request.path.startswith("/api/"):
            return web.Response(text="ok")
        return web.json_response(_SENT)

    async def _answer_as_telegram(self, host: str, method: str, fields: Mapping[str, Any]) -> web.Response:
        result = _TELEGRAM_READS.get(method, True)
        if method.startswith("get") and method not in _TELEGRAM_READS:
            return self._refuse(host)
        if method.startswith(_TELEGRAM_MESSAGES) and method != "sendchataction":
            self._pass_on("Telegram", fields)
            result = {
                "message_id": next(self._numbers),
                "date": int(self.now().timestamp()),
                "from": _TELEGRAM_BOT,
                "chat": {"id": _whole_number(fields.get("chat_id")), "type": "private"},
                "text": fields.get("text", ""),
            }
        response = web.json_response({"ok": True, "result": result})
        # Telegram holds a poll back until its timeout, if nobody writes.
        if method == "getupdates":
            await self.hold_back(response, max(_whole_number(fields.get("timeout")), 0))
        return response

    def _refuse(self, host: str) -> web.Response:
        self.refused[host] = None
        return web.json_response({"ok": False, "description": "matchengine only takes messages"}, status=403)

    def _pass_on(self, service: str, fields: Mapping[str, Any]) -> None:
        self._on_message(service, "\n".join(_texts_in(fields)))


def text_of_mail(data: bytes) -> str:
    """The subject and the body, without addresses and attachments."""
    mail = email.message_from_bytes(data, policy=email.policy.default)
    if not any(header in mail for header in _MAIL_HEADERS):
        # Many bots send a bare text, of which a line such as "BTC: bought" would pass for a header.
        return data.decode(errors="replace")
    lines = [mail.get("Subject", "")]
    if (body := mail.get_body(("plain", "html"))) is not None:
        content = cast("bytes", body.get_payload(decode=True))
        try:
            text = content.decode(body.get_content_charset("utf-8"), errors="replace")
        except LookupError:
            text = content.decode(errors="replace")
        lines += text.splitlines()
    return "\n".join(lines).strip()


async def _fields_of(request: web.BaseRequest) -> dict[str, Any]:
    """The parameters, whether they are in the query, a form or JSON.  Any other body is the text."""
    fields: dict[str, Any] = dict(request.query)
    if request.content_type == "multipart/form-data":
        form = await request.post()
        for each in form.values():
            if isinstance(each, web.FileField):
                await asyncio.to_thread(each.file.close)
        return fields | {name: value for name, value in form.items() if isinstance(value, str)}
    body = (await request.read()).decode(errors="replace")
    decoded = _decoded(body)
    if isinstance(decoded, dict):
        return fields | decoded
    is_form = request.content_type == "application/x-www-form-urlencoded" and "=" in body
    return fields | (dict(parse_qsl(body)) if is_form else {"text": body} if body else {})


def _decoded(text: str) -> object:
    try:
        return json.loads(text)
    except ValueError, RecursionError:
        return None


def _texts_in(value: object) -> list[str]:
    if isinstance(value, list):
        return [text for each in value for text in _texts_in(each)]
    if not isinstance(value, dict):
        return [str(value)] if value else []
    texts = [text for name in (*_TEXT_FIELDS, "value") for text in _texts_in(value.get(name))]
    for name in _NESTED_FIELDS:
        nested = value.get(name)
        texts += _texts_in(_decoded(nested) if isinstance(nested, str) else nested)
    return texts


def _whole_number(value: object) -> int:
    with suppress(ValueError, OverflowError):
        return int(float(str(value)))
    return 0
