"""Answers the bot's mail and chat messages as if they were sent, and keeps them for the report.

Rules of this file.  A request's path and headers are never kept, because they contain the bot's tokens.  Nothing is
invented: the bot gets no message from anybody, and any request but a message or a login fails.
"""

import asyncio
import email.policy
import json
import re
from collections.abc import Callable, Mapping
from contextlib import suppress
from datetime import datetime
from itertools import count
from typing import Any, Final, NamedTuple, cast
from urllib.parse import parse_qsl

from aiohttp import web

from matchengine.bot_testing.backtest.inside.conversations import DELAY_HEADER
from matchengine.bot_testing.backtest.inside.masking import masked
from matchengine.bot_testing.bot_start.inside.destinations import messenger_at
from matchengine.bot_testing.bot_start.inside.mail import MAIL_TYPE

#: Later messages are only counted.
_MAX_KEPT: Final = 10_000
_MAX_TEXT: Final = 1000
#: Telegram's limit for a file.
MAX_REQUEST_BYTES: Final = 50 * 2**20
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
_TELEGRAM_BOT: Final = {"id": 1, "is_bot": True, "first_name": "Backtest", "username": "backtest_bot"}
#: Telegram's methods that read something, and what they find.  Its other methods that send nothing answer true.
_TELEGRAM_READS: Final[dict[str, object]] = {
    "getme": _TELEGRAM_BOT,
    "getupdates": [],
    "getmycommands": [],
    "getwebhookinfo": {"url": "", "has_custom_certificate": False, "pending_update_count": 0},
}
_TELEGRAM_MESSAGES: Final = ("send", "editmessage", "forwardmessage")
_MAIL_HEADERS: Final = ("Subject", "From", "To", "Content-Type")


class Message(NamedTuple):
    """What the bot has told its owner."""

    time: datetime
    service: str
    text: str


class Messages:
    """The server for mail and all chat services; ``now`` gives the market's time."""

    def __init__(self, now: Callable[[], datetime]) -> None:
        self._now = now
        self._numbers = count(1)
        self.kept: list[Message] = []
        self.count = 0
        #: The hosts that were asked for something else than to pass a message on.
        self.refused: dict[str, None] = {}

    async def answer(self, request: web.BaseRequest) -> web.Response:
        """The response of the service that the request names."""
        if request.content_type == MAIL_TYPE:
            self._keep("mail", {"text": text_of_mail(await request.read())})
            return web.Response(status=204)
        host = request.host.partition(":")[0]
        service = messenger_at(host)
        fields = await _fields_of(request)
        if service == "Telegram":
            return self._answer_as_telegram(host, request.path.rpartition("/")[2].lower(), fields)
        if _LOGIN_PATH.match(request.path):
            return web.json_response(_LOGGED_IN)
        paths = _MESSAGE_PATHS.get(service)
        takes_messages = paths is None or paths.match(request.path)
        if request.method not in ("POST", "PUT", "PATCH") or not takes_messages:
            return self._refuse(host)
        self._keep(service, fields)
        if service == "Discord" and "/webhooks/" in request.path and request.query.get("wait", "").lower() != "true":
            return web.Response(status=204)
        if service == "Slack" and not request.path.startswith("/api/"):
            return web.Response(text="ok")
        return web.json_response(_SENT)

    def _answer_as_telegram(self, host: str, method: str, fields: Mapping[str, Any]) -> web.Response:
        result = _TELEGRAM_READS.get(method, True)
        if method.startswith("get") and method not in _TELEGRAM_READS:
            return self._refuse(host)
        if method.startswith(_TELEGRAM_MESSAGES) and method != "sendchataction":
            self._keep("Telegram", fields)
            result = {
                "message_id": next(self._numbers),
                "date": int(self._now().timestamp()),
                "from": _TELEGRAM_BOT,
                "chat": {"id": _whole_number(fields.get("chat_id")), "type": "private"},
                "text": fields.get("text", ""),
            }
        # Telegram holds a poll back until its timeout, if nobody writes.
        delay_s = _whole_number(fields.get("timeout")) if method == "getupdates" else 0
        return web.json_response({"ok": True, "result": result}, headers={DELAY_HEADER: str(1000 * max(delay_s, 0))})

    def _refuse(self, host: str) -> web.Response:
        self.refused[host] = None
        return web.json_response({"ok": False, "description": "a backtest only takes messages"}, status=403)

    def _keep(self, service: str, fields: Mapping[str, Any]) -> None:
        self.count += 1
        if len(self.kept) < _MAX_KEPT:
            text = masked("\n".join(_texts_in(fields))[: 2 * _MAX_TEXT])[:_MAX_TEXT]
            self.kept.append(Message(self._now(), service, text))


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
