"""A bot's mail becomes a message of the report."""

import smtplib
from email.message import EmailMessage
from email.mime.text import MIMEText
from unittest.mock import Mock

import pytest

from matchengine.bot_testing.bot_start.inside.allowed_hosts import AllowedHosts
from matchengine.bot_testing.bot_start.inside.mail import redirect_mail
from matchengine.bot_testing.bot_start.inside.settings import BotSettings
from matchengine.bot_testing.bot_start.message_server import text_of_mail


def with_attachment():
    mail = EmailMessage()
    mail["Subject"] = "für 5 €"
    mail["To"] = "owner@mail.test"
    mail.set_content("bought")
    mail.add_attachment("a table", filename="fills.csv")
    return mail.as_bytes()


@pytest.mark.parametrize(
    ("data", "text"),
    [
        (b"BTC: bought", "BTC: bought"),
        ("Subject: up\n\n5 €".encode(), "up\n5 €"),
        (MIMEText("买入", "html", "gb2312").as_bytes(), "买入"),
        (b"Content-Type: text/plain; charset=unheard\n\nsold", "sold"),
        (b"Subject: up\nContent-Type: multipart/mixed\n\nno parts", "up"),
        (with_attachment(), "für 5 €\nbought"),
    ],
    ids=["bare", "no charset", "encoded", "unknown charset", "broken", "attachment"],
)
def test_the_text_is_the_subject_and_the_body(data, text):
    assert text_of_mail(data) == text


@pytest.mark.parametrize(("host", "is_real"), [("open.test", True), ("open.test:587", True), ("localhost", False)])
def test_only_an_allowed_server_gets_a_connection(monkeypatch, host, is_real):
    connect = Mock(return_value=(220, b""))
    monkeypatch.setattr(smtplib, "SMTP", type("SMTP", (smtplib.SMTP,), {"connect": connect}))
    redirect_mail(0, AllowedHosts(BotSettings("", 0, allowed=["open.test", "localhost:6379"])))
    smtplib.SMTP(host, local_hostname="bot")
    assert connect.called == is_real
