"""A mypy plugin that checks the keyword arguments of `StepContext.update` and similar methods.

`update` replaces fields of the context's model.  `update_record`, `with_etcd` and similar methods
replace fields of the attribute in their name.  Without this plugin, mypy would accept every
misspelt field and wrong type.
"""

from collections.abc import Callable

from mypy.expandtype import expand_type_by_instance
from mypy.maptype import map_instance_to_supertype
from mypy.nodes import ARG_NAMED_OPT, FuncDef, Var
from mypy.plugin import MethodSigContext, Plugin
from mypy.types import CallableType, Instance, Type, UnionType, get_proper_type


def plugin(_version: str) -> type[Plugin]:
    """Return the plugin's class.  This is mypy's entry point."""
    return Changes


class Changes(Plugin):
    """Gives the update methods a keyword for each field, instead of `**changes: Any`."""

    def get_method_signature_hook(
        self, fullname: str
    ) -> Callable[[MethodSigContext], CallableType] | None:
        """Return a signature hook if `fullname` is an update or "with" method of a context
        class."""
        class_name, _, method = fullname.rpartition(".")
        verb, _, field_name = method.partition("_")
        if not class_name.endswith("Context") or verb not in ("update", "with"):
            return None
        return lambda call: _signature(call, field_name)


def _signature(call: MethodSigContext, name: str) -> CallableType:
    """Replace `**changes` in an update method's signature with a typed keyword for each field.

    For update_NAME, `name` is NAME, and the fields are those of `model.NAME` or
    `model.record.NAME`.  For a plain `update`, it is "", and they are those of the model.  If
    `model.NAME` or its plural is a mapping, they are those of its values.
    """
    declared = call.default_signature
    updated_type = model = _attribute_type(get_proper_type(call.type), "model")
    if name:
        updated_type = (
            _attribute_type(model, name)
            or _attribute_type(model, f"{name}s")
            or _attribute_type(_attribute_type(model, "record"), name)
        )
    if isinstance(updated_type, Instance) and updated_type.type.name == "Mapping":
        updated_type = get_proper_type(updated_type.args[1])
    constructor = (
        updated_type.type.get_method("__init__") if isinstance(updated_type, Instance) else None
    )
    if declared.arg_names[-1:] != ["changes"] or not isinstance(constructor, FuncDef):
        return declared
    assert isinstance(updated_type, Instance)
    assert isinstance(constructor.type, CallableType)
    init_signature = expand_type_by_instance(constructor.type, updated_type)
    # Take the constructor's arguments without `self`, and make each an optional keyword.
    return declared.copy_modified(
        arg_names=declared.arg_names[:-1] + init_signature.arg_names[1:],
        arg_types=declared.arg_types[:-1] + init_signature.arg_types[1:],
        arg_kinds=declared.arg_kinds[:-1] + [ARG_NAMED_OPT] * (len(init_signature.arg_names) - 1),
    )


def _attribute_type(owner: Type | None, name: str) -> Type | None:
    """Return the type of `owner`'s attribute `name`, or None.  For a union, use its first class."""
    if not isinstance(owner, Instance):
        return None
    symbol = owner.type.get(name)
    if symbol is None or not isinstance(symbol.node, Var) or symbol.node.type is None:
        return None
    defining_class = map_instance_to_supertype(owner, symbol.node.info)
    expanded = get_proper_type(expand_type_by_instance(symbol.node.type, defining_class))
    alternatives = expanded.items if isinstance(expanded, UnionType) else [expanded]
    return next(
        (item for item in map(get_proper_type, alternatives) if isinstance(item, Instance)), None
    )
