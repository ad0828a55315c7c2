"""What the code offers: Python names, commands, gRPC and routes, as things and their facts."""

import ast
import dis
import enum
import inspect
import pkgutil
import re
from importlib import import_module
from pathlib import Path
from typing import Unpack, get_args, get_origin, is_typeddict
from unittest import mock

from docs.python_pages import PUBLIC_MODULES
from google.protobuf.descriptor_pb2 import FieldDescriptorProto, FileDescriptorProto

import matchengine
from matchengine.cli.main import app
from matchengine.gateways.web.application import make_application
from matchengine.gateways.web.futures.operations import FUTURES_OPERATIONS
from matchengine.gateways.web.spot.operations import OPERATIONS

#: The modules whose ``__all__`` is the library; generated messages are public as a whole.
PUBLIC = set(PUBLIC_MODULES)
#: Classes that public functions take or return, modules that the documents name, and the fixtures for pytest.
ALSO_PUBLIC = {
    "matchengine.exchange.full_reports",
    "matchengine.exchange.money_codec",
    "matchengine.exchange.movements",
    "matchengine.venue.client.feed_batches:ReportBatch",
    "matchengine.venue.client.feed_batches:TradeBatch",
    "matchengine.venue.client.fundings",
    "matchengine.venue.client.live_books:LiveBook",
    "matchengine.venue.client.live_books:LiveQueues",
    "pytest_matchengine:binance",
    "pytest_matchengine:binance_futures",
    "pytest_matchengine:venue",
    "pytest_matchengine:venue_file",
}
GENERATED = ("matchengine.v1", "matchengine.wire")


def find(place):
    """What ``from module import name`` gives for ``module:name``; None if it fails."""
    module, _, name = place.partition(":")
    try:
        return getattr(__import__(module, fromlist=[name]), name) if name else import_module(module)
    except ImportError, AttributeError:
        return None


def public_places():
    """The names that public modules export, and those that the examples import."""
    places = {place for place in ALSO_PUBLIC if ":" in place}
    for module in map(import_module, PUBLIC | (ALSO_PUBLIC - places)):
        own = [name for name, value in vars(module).items() if getattr(value, "__module__", "") == module.__name__]
        places |= {f"{module.__name__}:{name}" for name in getattr(module, "__all__", own) if name[0] != "_"}
    for example in Path(matchengine.__file__).parents[2].glob("examples/*.py"):
        for node in ast.walk(ast.parse(example.read_text())):
            if isinstance(node, ast.ImportFrom) and node.module.startswith("matchengine"):
                places |= {f"{node.module}:{each.name}" for each in node.names if not node.module.startswith(GENERATED)}
    return places


def constant(name, value):
    """The fact that ``name`` has a value, if that is a plain one."""
    value = value.value if isinstance(value, enum.Enum) else str(value) if isinstance(value, Path) else value
    return [f"{name}={value!r}"] if isinstance(value, int | float | str | None) else []


def signature(function):
    """``async``; and ``name``, ``2:name`` for its place, ``name=default`` and ``!name`` if it is required."""
    facts = ["async"] * inspect.iscoroutinefunction(function)
    for place, each in enumerate((p for p in inspect.signature(function).parameters.values() if p.name != "self"), 1):
        if each.kind is each.VAR_KEYWORD and get_origin(each.annotation) is Unpack:
            facts += get_args(each.annotation)[0].__annotations__
        elif each.kind in (each.VAR_POSITIONAL, each.VAR_KEYWORD):
            facts.append("*" if each.kind is each.VAR_POSITIONAL else "**")
        else:
            name = f"#{place}" if each.kind is each.POSITIONAL_ONLY else each.name
            facts.append(f"{place}:{name}" if each.kind is not each.KEYWORD_ONLY else name)
            facts += [f"!{name}"] if each.default is each.empty else constant(name, each.default)
    return facts


def members(cls):
    """Public attributes of a class and its objects, without those of other libraries."""
    for base in cls.__mro__:
        if base.__module__.startswith("matchengine"):
            names = [*vars(base), *inspect.get_annotations(base)]
            if inspect.isfunction(base.__init__):
                names += [step.argval for step in dis.get_instructions(base.__init__) if step.opname == "STORE_ATTR"]
            yield from (name for name in names if re.fullmatch(r"[a-zA-Z]\w*|__a?(enter|iter)__|__len__", name))


def python_names(places):
    for place in places:
        value = find(place)
        if inspect.isfunction(value):
            yield place, signature(value)
        elif not inspect.isclass(value):
            yield from [] if value is None else [(place, constant("", value))]
        elif issubclass(value, enum.Enum):
            yield place, [fact for each in value for fact in constant(each.name, each)]
        else:
            names = sorted(set(members(value)))
            if issubclass(value, Exception):
                yield place, [f"is a {base.__name__}" for base in value.__mro__[1:-2]]
            elif is_typeddict(value):
                yield place, [f"!{key}" for key in sorted(value.__required_keys__)]
            else:
                yield place, signature(value) if names and not getattr(value, "_is_protocol", False) else []
            yield place, [f".{name}" for name in names]
            for name in names:
                if inspect.isfunction(member := getattr(value, name, None)) or inspect.ismethod(member):
                    yield f"{place}.{name}", signature(member)


def commands(group=app, words="matchengine"):
    """Flags, variables, places of arguments, choices, defaults, and ``!`` for what is required."""
    if group.default_command:
        yield words, []
        for argument in group.assemble_argument_collection(parse_docstring=False):
            if argument.name == "*":
                continue  # a class of shared options, each of which is an argument too
            flags = [name for name in argument.names if name.startswith("-")]
            place = [] if argument.index is None else [f"#{argument.index + 1}"]
            name = (place + flags)[0]
            yield words, [*flags, *place, *(f"${variable}" for variable in argument.parameter.env_var or ())]
            yield words, [f"{name}:{choice}" for choice in argument.get_choices() or ()]
            # An optional key of a TypedDict has no default.  Like None, its absence means that it was not given.
            default = None if (given := argument.field_info.default) is argument.field_info.empty else given
            for each in place + flags:
                yield words, [f"!{each}"] if argument.required else constant(each, default)
    for name in group:
        if not name.startswith("-"):
            yield from commands(group[name], f"{words} {name}")


def grpc_names():
    """Methods, fields and the values of enums, with all that the wire depends on."""

    def types(prefix, messages, enums):
        for kind in enums:
            yield f"{prefix}.{kind.name}", [f"{value.name}={value.number}" for value in kind.value]
        for message in messages:
            yield f"{prefix}.{message.name}", list(map(field_fact, message.field))
            yield from types(f"{prefix}.{message.name}", message.nested_type, message.enum_type)

    def field_fact(field):
        kind = field.type_name.rpartition(".")[2] or FieldDescriptorProto.Type.Name(field.type)[5:].lower()
        return f"{field.name}={field.number} {kind}{'[]' * (field.label == field.LABEL_REPEATED)}"

    for package in GENERATED:
        for module in pkgutil.iter_modules(import_module(package).__path__):
            if module.name.endswith("_pb2"):
                serialized = import_module(f"{package}.{module.name}").DESCRIPTOR.serialized_pb
                file, prefix = FileDescriptorProto.FromString(serialized), f"{package}.{module.name}"
                yield from types(prefix, file.message_type, file.enum_type)
                for service in file.service:
                    for call in service.method:
                        asked = f"takes {'stream ' * call.client_streaming}{call.input_type}"
                        answered = f"gives {'stream ' * call.server_streaming}{call.output_type}"
                        yield f"/{file.package}.{service.name}/{call.name}".replace("/.", "/"), [asked, answered]


def routes():
    """Those of the web gateway, and the methods of its WebSockets for requests."""
    for route in make_application(mock.Mock()).routes:
        yield route.path, sorted(getattr(route, "methods", None) or ["WebSocket"])
    yield "/ws-api/v3", [each.name for each in OPERATIONS if each.name]
    yield "/ws-fapi/v1", [each.name for each in FUTURES_OPERATIONS if each.name]
