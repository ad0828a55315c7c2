# cython: auto_pickle=False
"""Puts a compiled call in front of a Python method or property of ``OrderBook``.

The frame of a Python method, with its keywords, takes a fifth of an order's time.  Cython's own functions are no
substitute: they make a dict for ``**terms``, have other error messages, and ``inspect`` and ``mock`` do not take them
for functions.

Rules of this file.  Nothing is rejected here.  If the arguments do not fit the signature, or if the compiled call
declines, the Python method gets the same arguments.  To introspection, a :class:`Method` is that Python method.
"""

cimport cython
from cpython.object cimport PyObject, PyObject_GenericGetAttr, PyObject_TypeCheck, PyTypeObject
from cpython.tuple cimport PyTuple_GET_ITEM, PyTuple_GET_SIZE
from libc.stdint cimport uint32_t

from matchengine.book.fast_arguments cimport FIRST_TERM, PARAMETER_COUNT, is_passed
from matchengine.book.fast_objects cimport read_slot, slot_at, slots_of

from types import MethodType

from matchengine.book.fast_core import FastCore

ctypedef object (*Vectorcall)(object method, PyObject** values, size_t flagged_count, PyObject* keywords)

cdef extern from "Python.h":
    Py_ssize_t PyVectorcall_NARGS(size_t flagged_count)
    object PyObject_Vectorcall(object function, PyObject** values, size_t flagged_count, PyObject* keywords)

    ctypedef struct TypeObject "PyTypeObject":
        Py_ssize_t tp_vectorcall_offset
        unsigned long tp_flags
        object (*tp_descr_get)(object descriptor, PyObject* instance, PyObject* kind)

    TypeObject PyProperty_Type
    const int CO_VARKEYWORDS
    const unsigned long Py_TPFLAGS_HAVE_VECTORCALL
    const unsigned long Py_TPFLAGS_METHOD_DESCRIPTOR

cdef type book_type
cdef Py_ssize_t core_slot
cdef object FAST_CORE = FastCore
cdef object DECLINED = NotImplemented

# A call with a term that is missing here takes the plain path.
cdef tuple PARAMETERS = (
    "side", "quantity", "price", "account", "cl_ord_id", "order", "order_id", "new_cl_ord_id",
    "quantity_is_leaves", "lose_place", "levels", "time",
    "time_in_force", "expire_time", "post_only", "self_trade", "stop_price", "take_profit", "trail",
    "activation_price", "display_quantity", "min_quantity", "peg", "peg_offset", "floating", "partner",
    "amount",
)


@cython.final
cdef class Method:
    cdef Vectorcall vectorcall
    cdef Call call
    cdef object plain
    # The parameters after ``self``, of which the first ``positional`` may be given by position.
    cdef tuple names
    cdef int parameters[PARAMETER_COUNT]
    cdef Py_ssize_t positional
    # Like ``Arguments.passed``.
    cdef uint32_t required
    cdef object __weakref__

    def __get__(self, book, kind):
        return self if book is None else MethodType(self, book)

    def __call__(self, /, *values, **keywords):
        return self.plain(*values, **keywords)

    def __getattribute__(self, name):
        # This includes ``__class__``, which ``isinstance`` asks for.
        is_own = name in ("__get__", "__reduce_ex__")
        return PyObject_GenericGetAttr(self, name) if is_own else getattr(self.plain, name)

    def __setattr__(self, name, value):
        setattr(self.plain, name, value)
        # The compiled call would no longer be the same as the Python method.
        if name in ("__code__", "__defaults__", "__kwdefaults__"):
            self.call = _decline

    def __delattr__(self, name):
        delattr(self.plain, name)

    @property
    def __doc__(self):
        # pydoc reads the docstring without ``__getattribute__``.
        return self.plain.__doc__

    def __repr__(self):
        return repr(self.plain)

    def __reduce_ex__(self, protocol):
        return self.plain.__qualname__

    cdef inline bint bind(self, Arguments* given, PyObject** values, Py_ssize_t count, PyObject* keywords) except -1:
        """Assign the values to the parameters; returns whether they fit the signature."""
        cdef Py_ssize_t at
        cdef int parameter
        if count > self.positional:
            return False
        given.passed = 0
        for at in range(count + (PyTuple_GET_SIZE(<object> keywords) if keywords else 0)):
            if at < count:
                parameter = self.parameters[at]
            else:
                parameter = self.parameter_named(PyTuple_GET_ITEM(<object> keywords, at - count))
            if parameter < 0 or is_passed(given, parameter):
                return False
            given.passed |= 1U << parameter
            given.values[parameter] = values[at]
        return given.passed & self.required == self.required

    cdef inline int parameter_named(self, PyObject* name) except -2:
        """-1 if the method has no such parameter."""
        cdef Py_ssize_t at
        for at in range(PyTuple_GET_SIZE(self.names)):
            if PyTuple_GET_ITEM(self.names, at) == name:
                return self.parameters[at]
        # The keys of a parsed row are equal to the names, but are other objects.
        is_known = type(<object> name) is str and <object> name in self.names
        return PARAMETERS.index(<object> name) if is_known else -1


cdef object _decline(CompiledCore core, const Arguments* given):
    return DECLINED


cdef inline object _try(Call call, PyObject* book, const Arguments* given):
    if not PyObject_TypeCheck(<object> book, <PyTypeObject*> book_type):
        return DECLINED
    core = read_slot(<object> book, core_slot)
    return call(<CompiledCore> core, given) if type(core) is FAST_CORE else DECLINED


cdef object _vectorcall(method, PyObject** values, size_t flagged_count, PyObject* keywords):
    cdef Py_ssize_t count = PyVectorcall_NARGS(flagged_count)
    cdef Arguments given
    if count and (<Method> method).bind(&given, values + 1, count - 1, keywords):
        result = _try((<Method> method).call, values[0], &given)
        if result is not DECLINED:
            return result
    return PyObject_Vectorcall((<Method> method).plain, values, flagged_count, keywords)


class CompiledProperty(property):
    # ``property`` puts the docstring into the dict.  A derived property, such as ``getter`` makes, has no method.
    __slots__ = ("__dict__", "_method")

    def __reduce__(self):
        # cloudpickle copies the properties of a subclass, and knows only Python's own type.
        return property, (self.fget, self.fset, self.fdel, self.__doc__)


cdef Py_ssize_t METHOD_SLOT = slots_of(CompiledProperty)["_method"]


cdef object _get_property(member, PyObject* book, PyObject* kind):
    cdef Arguments given
    given.passed = 0
    cdef PyObject* method = slot_at(member, METHOD_SLOT)[0]
    if book and method and type(<object> method) is Method:
        result = _try((<Method> method).call, book, &given)
        if result is not DECLINED:
            return result
    return PyProperty_Type.tp_descr_get(member, book, kind)


cdef Method _new_method(plain, Call call):
    cdef Method method = Method.__new__(Method)
    method.vectorcall = _vectorcall
    method.call = call
    method.plain = plain
    # This reads the signature without ``inspect``, whose import would slow down that of the book.
    code = plain.__code__
    terms = PARAMETERS[FIRST_TERM:] if code.co_flags & CO_VARKEYWORDS else ()
    method.names = code.co_varnames[1:code.co_argcount + code.co_kwonlyargcount] + terms
    method.positional = code.co_argcount - 1
    first_default = method.positional - len(plain.__defaults__ or ())
    optional = {*method.names[first_default:method.positional], *(plain.__kwdefaults__ or ()), *terms}
    cdef Py_ssize_t at
    for at, name in enumerate(method.names):
        method.parameters[at] = PARAMETERS.index(name)
        if name not in optional:
            method.required |= 1U << method.parameters[at]
    return method


cdef int begin_compiling(type kind) except -1:
    """Name the class ``OrderBook``, which cannot be imported here, because its module imports this one."""
    global book_type, core_slot
    book_type = kind
    core_slot = slots_of(kind)["_OrderBook__core"]
    return 0


cdef int compile_member(str name, Call call) except -1:
    """Replace a method or a property."""
    plain = vars(book_type)[name]
    if isinstance(plain, property):
        member = CompiledProperty(plain.fget)
        member.__set_name__(book_type, name)
        member._method = _new_method(plain.fget, call)
    else:
        member = _new_method(plain, call)
    setattr(book_type, name, member)
    return 0


cdef int _fill_type_slots() except -1:
    """Cython has no syntax for these slots.  With them, a call needs no tuple, no dict and no bound method."""
    cdef Method method = Method.__new__(Method)
    (<TypeObject*> Method).tp_vectorcall_offset = <char*> &method.vectorcall - <char*> <PyObject*> method
    (<TypeObject*> Method).tp_flags |= Py_TPFLAGS_HAVE_VECTORCALL | Py_TPFLAGS_METHOD_DESCRIPTOR
    (<TypeObject*> CompiledProperty).tp_descr_get = _get_property
    return 0


_fill_type_slots()
