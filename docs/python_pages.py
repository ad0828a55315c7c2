"""The pages of the Python API: the public names of each public module, with their signatures and docstrings.

Rules of this file.  Signatures are read from the source, because each version of Python prints annotations in its own
way, and the pages must be the same on all of them.  Links start at the root of the repository.
"""

import ast
import inspect
import re
import sys
from collections import Counter
from collections.abc import Iterator
from dataclasses import dataclass, field
from functools import cache
from importlib import import_module
from itertools import takewhile
from operator import attrgetter
from types import FunctionType, ModuleType
from typing import is_typeddict

from matchengine import BlockingClient

#: The modules whose ``__all__`` is the public API, in the order of docs/reference/releases.md.
PUBLIC_MODULES = (
    "matchengine",
    "matchengine.book",
    "matchengine.sync",
    "matchengine.store",
    "matchengine.client",
    "matchengine.data",
    "matchengine.exchange.codec",
    "matchengine.cluster.local",
    "matchengine.service",
    "matchengine.cli.serving",
    "matchengine.testing",
    "matchengine.testing.simulator",
)
DIRECTORY = "docs/generated"
#: Longer signatures have one parameter on each line.
MAX_SIGNATURE_WIDTH = 80
#: Decorators that change how a function is called.
SHOWN_DECORATORS = ("asynccontextmanager", "classmethod", "contextmanager", "staticmethod")
ROLE = re.compile(r":(?:attr|class|data|func|meth|mod):`(?P<short>~?)\.?(?P<name>[\w.]+)`")
#: An entry of the section "Attributes" of a docstring.
ATTRIBUTE = re.compile(r"^(\w+)\n((?: +.+\n?)+)", re.MULTILINE)

Function = ast.FunctionDef | ast.AsyncFunctionDef


@dataclass
class Section:
    """A public name or a member of one.  Its text is in the reStructuredText of the docstrings."""

    name: str
    text: str
    signature: str = ""
    members: list[Section] = field(default_factory=list)


# --- reading the source ----------------------------------------------------------------------


@cache
def source_lines(module: str) -> list[str]:
    """The lines of a module's file."""
    return inspect.getsource(sys.modules[module]).splitlines()


@cache
def statements(module: str) -> list[ast.stmt]:
    """The statements at the top of a module, and in both branches of an ``if`` there."""
    found: list[ast.stmt] = []
    for node in ast.parse("\n".join(source_lines(module))).body:
        found += [*node.body, *node.orelse] if isinstance(node, ast.If) else [node]
    return found


def definition(value: type | FunctionType) -> ast.ClassDef | Function:
    """The statement that defines a class, a function or a method.  Overloads come before it."""
    body = statements(value.__module__)
    for name in value.__qualname__.split("."):
        *_, found = (node for node in body if getattr(node, "name", "") == name)
        body = found.body
    return found


def assigned_name(node: ast.AST) -> str:
    """What a statement assigns to, such as ``total`` or ``self.total``; "" for other statements."""
    if isinstance(node, ast.AnnAssign):
        return ast.unparse(node.target)
    if isinstance(node, ast.Assign):
        return ast.unparse(node.targets[0])
    return ""


def comment_above(node: ast.stmt, module: str) -> str:
    """The text of the ``#:`` lines above a statement."""
    above = (line.strip() for line in reversed(source_lines(module)[: node.lineno - 1]))
    lines = list(takewhile(lambda line: line.startswith("#:"), above))
    return " ".join(line.removeprefix("#:").strip() for line in reversed(lines))


def code(node: ast.AST) -> str:
    """The source of an expression, with the quotes of the formatter."""
    return ast.unparse(node).replace("'", '"')


def default_value(node: ast.expr, module: str) -> str:
    """A default as it is written, but a constant that a reader cannot import as its number."""
    value = getattr(sys.modules[module], node.id, None) if isinstance(node, ast.Name) else None
    is_number = type(value) in (int, float)
    if is_number and node.id not in import_module("matchengine").__all__:
        return repr(value)
    return code(node)


def parameters(function: Function, module: str) -> list[str]:
    """The parameters as a caller sees them."""

    def parameter(argument: ast.arg, default: ast.expr | None) -> str:
        return code(argument) if default is None else f"{code(argument)} = {default_value(default, module)}"

    arguments = function.args
    positional = [*arguments.posonlyargs, *arguments.args]
    required = [None] * (len(positional) - len(arguments.defaults))
    found = list(map(parameter, positional, [*required, *arguments.defaults], strict=True))
    if arguments.posonlyargs:
        found.insert(len(arguments.posonlyargs), "/")
    if arguments.vararg:
        found.append(f"*{code(arguments.vararg)}")
    elif arguments.kwonlyargs:
        found.append("*")
    found += map(parameter, arguments.kwonlyargs, arguments.kw_defaults, strict=True)
    if arguments.kwarg:
        found.append(f"**{code(arguments.kwarg)}")
    return [each for each in found if each not in ("self", "cls")]


def type_parameters(node: ast.ClassDef | Function) -> str:
    """Only their names, such as ``[C, R]``: a bound may name a private class."""
    names = [f"**{each.name}" if isinstance(each, ast.ParamSpec) else each.name for each in node.type_params]
    return f"[{', '.join(names)}]" if names else ""


def wrapped(start: str, items: list[str], end: str) -> str:
    """A signature on one line if it fits."""
    line = f"{start}({', '.join(items)}){end}"
    if len(line) <= MAX_SIGNATURE_WIDTH or not items:
        return line
    return "\n".join([f"{start}(", *(f"    {item}," for item in items), f"){end}"])


def function_signature(function: Function, module: str) -> str:
    """A property looks like an attribute."""
    decorators = [code(each) for each in function.decorator_list]
    if {"property", "cached_property"} & set(decorators):
        return f"{function.name}: {code(function.returns)}"
    keyword = "async def" if isinstance(function, ast.AsyncFunctionDef) else "def"
    start = f"{keyword} {function.name}{type_parameters(function)}"
    head = wrapped(start, parameters(function, module), f" -> {code(function.returns)}")
    return "\n".join([*(f"@{each}" for each in decorators if each in SHOWN_DECORATORS), head])


# --- sections --------------------------------------------------------------------------------


@cache
def public_names() -> dict[int, str]:
    """The full name of each public class, function and module by its ``id``, in the first module that exports it."""
    names: dict[int, str] = {}
    for module in map(import_module, PUBLIC_MODULES):
        for name in module.__all__:
            names.setdefault(id(getattr(module, name)), f"{module.__name__}.{name}")
    return names


def public_section(module: ModuleType, name: str) -> Section:
    """The section of one of the names in a module's ``__all__``."""
    value = getattr(module, name)
    is_defined_function = inspect.isfunction(value) and "<locals>" not in value.__qualname__
    if not (is_defined_function or inspect.isclass(value) or inspect.ismodule(value)):
        return constant_section(name, value)
    first_name = public_names()[id(value)]
    if first_name != f"{module.__name__}.{name}":
        return Section(name, f"See :class:`{first_name}`.")
    if inspect.isclass(value):
        return class_section(name, value)
    if inspect.ismodule(value):
        return Section(name, inspect.getdoc(value), members=[function_section(value, each) for each in value.__all__])
    return function_section(module, name)


def function_section(module: ModuleType, name: str) -> Section:
    """The section of a function."""
    function = getattr(module, name)
    return Section(name, inspect.getdoc(function), function_signature(definition(function), function.__module__))


def constant_section(name: str, value: object) -> Section:
    """A constant does not know its module, so this looks for the assignment in the modules that have the value."""
    for module in sorted(sys.modules):
        if module.startswith("matchengine.") and vars(sys.modules[module]).get(name) is value:
            for node in statements(module):
                if assigned_name(node) == name:
                    is_computed = isinstance(node.value, ast.BinOp) and isinstance(value, int)
                    shown = value if is_computed else code(node.value)
                    return Section(name, comment_above(node, module), f"{name} = {shown}")
    raise LookupError(f"no module assigns {name}")


def class_section(name: str, kind: type) -> Section:
    """A class with the members that it does not inherit from a public class."""
    public_bases = [base for base in kind.__mro__[1:] if id(base) in public_names()]
    linked_bases = [base for base in public_bases if not any(base in other.__mro__[1:] for other in public_bases)]
    owners = [owner for owner in kind.__mro__ if is_ours(owner) and not any(owner in b.__mro__ for b in public_bases)]
    paragraphs = [inspect.getdoc(kind)]
    paragraphs += [f"Derives from :class:`{public_names()[id(base)]}`." for base in linked_bases]
    paragraphs.append("\n".join(line for owner in reversed(owners) for line in attribute_lines(owner)))
    if issubclass(kind, BlockingClient) and (blocking := blocking_methods(kind)):
        paragraphs.append(f"It has blocking versions of {', '.join(blocking)}.")
    return Section(name, "\n\n".join(filter(None, paragraphs)), class_signature(name, kind), methods(kind, owners))


def is_ours(kind: type) -> bool:
    """Whether this package defines a class."""
    return kind.__module__.startswith("matchengine.")


def class_signature(name: str, kind: type) -> str:
    """The constructor, or for a record, an enum or a protocol the class with its bases."""
    name += type_parameters(definition(kind))
    for owner in filter(is_ours, kind.__mro__):
        # Overloads come before the constructor itself.
        for node in reversed(definition(owner).body):
            if isinstance(node, Function) and node.name == "__init__":
                return wrapped(name, parameters(node, owner.__module__), "")
    bases = [code(base) for base in definition(kind).bases]
    return wrapped(f"class {name}", bases, "") if bases else f"class {name}"


def methods(kind: type, owners: list[type]) -> list[Section]:
    """The public methods and properties, each from the class that Python takes it from."""
    found: dict[str, Section] = {}
    for owner in reversed(owners):
        for node in definition(owner).body:
            original = forwarded(owner, node)
            if original and not issubclass(kind, BlockingClient):
                name = assigned_name(node)
                signature = function_signature(definition(original), original.__module__)
            elif isinstance(node, Function) and not node.name.startswith("_") and not is_setter(node):
                name = node.name
                signature = function_signature(node, owner.__module__)
            else:
                continue
            found[name] = Section(name, inspect.getdoc(getattr(kind, name)) or "", signature)
    return list(found.values())


def forwarded(owner: type, node: ast.stmt) -> FunctionType | None:
    """The method or property of another class that a statement such as ``depth = wrap(Reader.depth)`` offers."""
    if not isinstance(vars(owner).get(assigned_name(node)), FunctionType | property):
        return None
    original = attrgetter(code(node.value.args[-1]))(sys.modules[owner.__module__])
    return original.fget if isinstance(original, property) else original


def is_setter(function: Function) -> bool:
    """Whether a function is the second half of a property."""
    return any(code(decorator).endswith(".setter") for decorator in function.decorator_list)


def attribute_lines(owner: type) -> Iterator[str]:
    """A list of the fields or enum members of a class, and of the attributes that its constructor describes."""
    module = owner.__module__
    for node in definition(owner).body:
        name = assigned_name(node)
        if name and not name.startswith("_") and not forwarded(owner, node):
            annotation = f": {code(node.annotation)}" if isinstance(node, ast.AnnAssign) else ""
            default = f" = {default_value(node.value, module)}" if node.value else ""
            yield f"- ``{name}{annotation}{default}``: {comment_above(node, module)}".removesuffix(": ")
        elif isinstance(node, Function) and node.name == "__init__":
            for statement in node.body:
                attribute = re.fullmatch(r"self\.([a-z]\w*)", assigned_name(statement))
                if attribute and (comment := comment_above(statement, module)):
                    yield f"- ``{attribute[1]}``: {comment}"


def blocking_methods(kind: type) -> list[str]:
    """References to the asynchronous methods that a blocking client wraps."""
    names = [assigned_name(node) for node in definition(kind).body if forwarded(kind, node)]
    return [f":meth:`~{asynchronous_class(kind.__name__)}.{name}`" for name in names]


def asynchronous_class(name: str) -> str:
    """The full name of the asynchronous client with the name of a blocking one."""
    others = (full for full in public_names().values() if not full.startswith("matchengine.sync."))
    return next(full for full in others if full.endswith(f".{name}"))


# --- keyword arguments -----------------------------------------------------------------------


@cache
def keyword_groups() -> dict[str, type]:
    """The public TypedDicts of the package by name.  Signatures name them, as in ``**terms: Unpack[OrderTerms]``."""
    public_names()  # imports the modules
    modules = [module for name, module in sys.modules.items() if name.startswith("matchengine.")]
    values = [value for module in modules for value in vars(module).values()]
    groups = [value for value in values if is_typeddict(value) and is_ours(value)]
    return {group.__name__: group for group in groups if not group.__name__.startswith("_")}


def groups_in(signature: str) -> list[str]:
    """The names of the TypedDicts in a signature."""
    return [word for word in dict.fromkeys(re.findall(r"\w+", signature)) if word in keyword_groups()]


def key_lines(name: str) -> Iterator[str]:
    """A list of the keys of a TypedDict, the inherited ones first, each with its meaning."""
    group = keyword_groups()[name]
    node = definition(group)
    for base in map(code, node.bases):
        if base != "TypedDict":
            yield from key_lines(base)
    # The keys that are also options of a command are described in the docstring, from which --help is made.
    described = dict(ATTRIBUTE.findall(ast.get_docstring(node)))
    for key in node.body:
        if isinstance(key, ast.AnnAssign):
            meaning = comment_above(key, group.__module__) or described.get(assigned_name(key), "")
            yield f"- ``{assigned_name(key)}: {code(key.annotation)}``: {' '.join(meaning.split())}"


def group_section(name: str) -> Section:
    """The section of a TypedDict."""
    summary = inspect.getdoc(keyword_groups()[name]).partition("\n\n")[0]
    return Section(name, "\n".join([summary, "", *key_lines(name)]))


# --- Markdown --------------------------------------------------------------------------------


def page_of(module: str) -> str:
    """The path of a module's page."""
    return f"{DIRECTORY}/python/{module}.md"


@cache
def sections_of(module: str) -> dict[str, Section]:
    """The sections of a module's page by their headings, such as ``Venue`` and ``Venue.advance``.

    The TypedDicts that their signatures name come last.
    """
    imported = import_module(module)
    found = {}
    for name in imported.__all__:
        section = found[name] = public_section(imported, name)
        found |= {f"{name}.{member.name}": member for member in section.members}
    signatures = " ".join(section.signature for section in found.values())
    found |= {name: group_section(name) for name in sorted(groups_in(signatures)) if name not in found}
    return found


@cache
def link_targets() -> dict[str, str]:
    """Where each full name is described.  Equal anchors are numbered, as code hosts do."""
    targets = {}
    for module in PUBLIC_MODULES:
        targets[module] = page_of(module)
        earlier = Counter([module.replace(".", "")])
        for heading in sections_of(module):
            anchor = heading.replace(".", "").lower()
            number = f"-{earlier[anchor]}" if earlier[anchor] else ""
            targets[f"{module}.{heading}"] = f"{page_of(module)}#{anchor}{number}"
            earlier[anchor] += 1
    return targets


def markdown(text: str, module: str, heading: str = "") -> str:
    """A docstring as Markdown.  A name becomes a link if a page describes it."""
    scopes = (f"{module}.{heading.partition('.')[0]}.", f"{module}.", "", "matchengine.")

    def reference(role: re.Match[str]) -> str:
        name = role["name"]
        shown = name.rpartition(".")[2] if role["short"] else name
        targets = (link_targets().get(scope + name) for scope in scopes)
        target = next(filter(None, targets), None)
        return f"[`{shown}`]({target})" if target else f"`{shown}`"

    text = ROLE.sub(reference, text)
    text = re.sub(r"``(docs/[\w/-]+\.md)``", r"[\1](\1)", text)
    return text.replace("``", "`").replace("::\n", ":\n")


def module_page(module: str) -> str:
    """A module's docstring, a list of its names, and their sections."""
    imported = import_module(module)
    names = ", ".join(f":class:`{name}`" for name in imported.__all__)
    # The rules of a file are for those who change it.
    introduction = inspect.getdoc(imported).partition("\n\nRules of this file.")[0]
    parts = [f"# {module}", markdown(introduction, module), markdown(f"Contents: {names}.", module)]
    for heading, section in sections_of(module).items():
        parts.append(f"### `{heading}`" if "." in heading else f"## `{heading}`")
        if section.signature:
            parts.append(f"```python\n{section.signature}\n```")
        if section.text:
            parts.append(markdown(section.text, module, heading))
        parts += [markdown(f"For the keywords, see :class:`{name}`.", module) for name in groups_in(section.signature)]
    return "\n\n".join(parts) + "\n"


def index_page() -> str:
    """The public modules, each with the first sentence of its docstring."""
    lines = [
        "# Python API",
        "",
        "These modules are public, and [later releases keep their names](docs/reference/releases.md).",
        "[exchange.proto](proto/matchengine/v1/exchange.proto) describes the fields of messages such as `pb.Report`.",
        "",
    ]
    for module in PUBLIC_MODULES:
        summary = inspect.getdoc(import_module(module)).splitlines()[0].removeprefix(f"{module}: ")
        lines.append(f"- [`{module}`]({page_of(module)}): {markdown(summary, module)}")
    return "\n".join([*lines, ""])
