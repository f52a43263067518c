"""Generates docs/reference/python.md from the package's source. It imports nothing of the package, so it needs none of
the frameworks."""

from __future__ import annotations

import ast
import os
import re
from collections.abc import Iterator
from pathlib import Path

CLIENT = Path(__file__).resolve().parent
PACKAGE = CLIENT / "starcite"
# The gate runs the tests in a copy of the client's folder, from `tools/cli`.
PAGE = Path(os.environ.get("CARGO_MANIFEST_DIR", CLIENT.parent)) / "../../docs/reference/python.md"
INTRODUCTION = """# Python client

<!-- Written by `python reference.py` in `tools/clients/python`. -->

[Client libraries](../guides/clients.md) shows the installation and the everyday calls. `AsyncStarcite`, \
`AsyncSession` and `AsyncRun` have the methods of `Starcite`, `Session` and `Run`, for use with `await`, `async for` \
and `async with`. Results are dictionaries with the fields of the [HTTP API](protocol.md)."""
#: Only the package creates these objects.
HANDLES = {"Session", "Run", "StarciteError", "EventsGone"}
FUNCTIONS = (ast.FunctionDef, ast.AsyncFunctionDef)


def definitions(module: str) -> dict[str, ast.stmt]:
    found: dict[str, ast.stmt] = {}
    for node in ast.parse((PACKAGE / f"{module}.py").read_text()).body:
        if isinstance(node, (ast.ClassDef, *FUNCTIONS)):
            found[node.name] = node
        elif isinstance(node, ast.Assign):
            found[ast.unparse(node.targets[0])] = node
    return found


TYPES = definitions("types")
CORE = definitions("_core")


def reference() -> str:
    modules = {"starcite": exports()}
    for path in sorted(PACKAGE.glob("[a-z]*.py")):
        public = {name: node for name, node in definitions(path.stem).items() if not name.startswith("_")}
        if path.stem != "types":
            modules[f"starcite.{path.stem}"] = {
                name: node for name, node in public.items() if not isinstance(node, ast.Assign)
            }
    index = [
        f"| [`{module}`](#module-{module.replace('.', '')}) | `{'`, `'.join(nodes)}` |"
        for module, nodes in modules.items()
    ]
    blocks = [INTRODUCTION, "\n".join(["| Module | Contents |", "| --- | --- |", *index])]
    for module, nodes in modules.items():
        blocks.append(f"## Module {module}")
        for name, node in nodes.items():
            blocks += [f"### {name}", *describe(name, node)]
    blocks.append("## Module starcite.types")
    for name in sorted(name for name in TYPES if not name.startswith("_")):
        lines = [
            f"{field}: {kind}" if is_required else f"{field}: NotRequired[{kind}]"
            for field, kind, is_required in fields(name)
        ]
        blocks += [f"### types.{name}", block("\n".join(lines))]
    return "\n\n".join(filter(None, blocks)) + "\n"


def exports() -> dict[str, ast.stmt]:
    """What `starcite` exports, beginning with the client, and without the client's async twin."""
    found: dict[str, ast.stmt] = {}
    for node in reversed(ast.parse((PACKAGE / "__init__.py").read_text()).body):
        if isinstance(node, ast.ImportFrom) and node.module and node.module != "_async":
            names = {alias.name for alias in node.names if not alias.asname}
            defined = definitions(node.module)
            for name in (name for name in defined if name in names):
                found[name] = defined[name]
                if isinstance(defined[name], ast.Assign):
                    found.update(members_of_union(defined[name], defined))
    return found


def members_of_union(union: ast.stmt, defined: dict[str, ast.stmt]) -> Iterator[tuple[str, ast.stmt]]:
    """The classes that an alias names, each with the fields of its bases."""
    for name in re.findall(r"\w+", ast.unparse(union)):
        node = defined.get(name)
        if isinstance(node, ast.ClassDef):
            for base in node.bases:
                for _, parent in members_of_union(ast.Expr(base), defined):
                    node.body += [field for field in ast.iter_child_nodes(parent) if isinstance(field, ast.AnnAssign)]
            yield name, node


def describe(name: str, node: ast.stmt) -> Iterator[str]:
    if isinstance(node, FUNCTIONS):
        text = signature(name, node)
        yield from (block(text), documentation(node))
        mentioned = dict.fromkeys(re.findall(r"\btypes\.(\w+)", text))
        if mentioned:
            yield "See " + ", ".join(f"[{name}](#types{name.lower()})" for name in mentioned) + "."
    elif isinstance(node, ast.ClassDef):
        yield documentation(node)
        attributes = [ast.unparse(member) for member in node.body if isinstance(member, ast.AnnAssign)]
        yield block(expand("\n".join(attributes))) if attributes else ""
        for member in node.body:
            if isinstance(member, FUNCTIONS) and member.name == "__init__" and name not in HANDLES:
                yield from describe(name, member)
            # A method without a docstring implements a framework's interface.
            elif isinstance(member, FUNCTIONS) and not member.name.startswith("_") and documentation(member):
                yield from (f"#### {name}.{member.name}", *describe(member.name, member))
    else:
        yield block(ast.unparse(node))


def signature(name: str, node: ast.FunctionDef | ast.AsyncFunctionDef) -> str:
    result = expand(ast.unparse(node.returns)) if node.returns and node.name != "__init__" else ""
    if any(ast.unparse(decorator) == "property" for decorator in node.decorator_list):
        return f"{name}: {result}"
    start = f"async {name}(" if isinstance(node, ast.AsyncFunctionDef) else f"{name}("
    end = f") -> {result}" if result else ")"
    texts = parameters(node.args)
    line = start + ", ".join(texts) + end
    return line if len(line) <= 100 else "\n".join([start, *(f"    {text}," for text in texts), end])


def parameters(arguments: ast.arguments) -> list[str]:
    def text(argument: ast.arg, default: ast.expr | None) -> str:
        return expand(ast.unparse(argument) + (f" = {ast.unparse(default)}" if default else ""))

    missing = [None] * (len(arguments.args) - len(arguments.defaults))
    positional = [one for one in map(text, arguments.args, [*missing, *arguments.defaults]) if one != "self"]
    keywords = list(map(text, arguments.kwonlyargs, arguments.kw_defaults))
    if arguments.kwarg:
        rest = ast.unparse(arguments.kwarg)
        if unpacked := re.search(r"Unpack\[t\.(\w+)]", rest):
            keywords += [
                f"{field}: {kind}" if is_required else f"{field}: {kind} = ..."
                for field, kind, is_required in fields(unpacked[1])
            ]
        else:
            keywords.append(f"**{rest}")
    return [*positional, "*", *keywords] if keywords else positional


def fields(name: str) -> Iterator[tuple[str, str, bool]]:
    """The name and type of each field of a dictionary in `types`, and whether it is required."""
    node = TYPES.get(name)
    if isinstance(node, ast.ClassDef):
        for base in node.bases:
            yield from fields(ast.unparse(base))
        for member in node.body:
            if isinstance(member, ast.AnnAssign):
                kind, is_optional = re.subn(r"^NotRequired\[(.*)]$", r"\1", ast.unparse(member.annotation))
                kind = re.sub(r"\w+", lambda word: f"types.{word[0]}" if word[0] in TYPES else word[0], kind)
                yield ast.unparse(member.target), kind, not (node.keywords or is_optional)
    elif node:
        yield from ((field, kind, True) for field, kind in re.findall(r"'(\w+)': (\w+)", ast.unparse(node)))


def expand(text: str) -> str:
    """Replaces the private aliases in an annotation."""

    def value(match: re.Match[str]) -> str:
        node = CORE[match[1]]
        return ast.unparse(node.value) if isinstance(node, ast.Assign) else match[1]

    return re.sub(r"\bt\.", "types.", re.sub(r"\bcore\.(\w+)", value, text)).replace("builtins.", "")


def documentation(node: ast.ClassDef | ast.FunctionDef | ast.AsyncFunctionDef) -> str:
    return ast.get_docstring(node) or ""


def block(code: str) -> str:
    return f"```python\n{code}\n```".replace("'", '"')


if __name__ == "__main__":
    PAGE.write_text(reference())
