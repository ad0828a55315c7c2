# Makes and reads records without their constructors, which take longer than the matching itself.

from cpython.object cimport PyObject
from cpython.ref cimport Py_INCREF

cdef extern from "structmember.h":
    """
    static inline PyObject* filled_tuple(PyObject* tuple, PyObject* const* items, Py_ssize_t count) {
        for (Py_ssize_t at = 0; tuple && at < count; at++)
            PyTuple_SET_ITEM(tuple, at, Py_NewRef(items[at]));
        return tuple;
    }

    static inline PyObject* named_tuple(PyTypeObject* type, PyObject* const* items, Py_ssize_t count) {
    #if PY_VERSION_HEX < 0x030E0000
        return filled_tuple(type->tp_alloc(type, count), items, count);
    #else
        /* Since Python 3.14 a tuple caches its hash, and only ``tuple.__new__`` can initialize that field. */
        PyObject* arguments = Py_BuildValue("(N)", filled_tuple(PyTuple_New(count), items, count));
        PyObject* record = arguments ? PyTuple_Type.tp_new(type, arguments, NULL) : NULL;
        Py_XDECREF(arguments);
        return record;
    #endif
    }

    #define NAMED_TUPLE(type, ...) named_tuple( \\
        (PyTypeObject*) (type), (PyObject*[]) {__VA_ARGS__}, sizeof((PyObject*[]) {__VA_ARGS__}) / sizeof(PyObject*) \\
    )
    """
    object named_tuple_2 "NAMED_TUPLE" (object type, object, object)
    object named_tuple_4 "NAMED_TUPLE" (object type, object, object, object, object)
    object named_tuple_11 "NAMED_TUPLE" (
        object type, object, object, object, object, object, object, object, object, object, object, object
    )

    ctypedef struct PyMemberDef:
        const char* name
        int type
        Py_ssize_t offset

    ctypedef struct TypeObject "PyTypeObject":
        const PyMemberDef* tp_members
        object (*tp_alloc)(TypeObject*, Py_ssize_t)

    enum:
        T_OBJECT_EX


cdef inline dict slots_of(kind):
    """Where the instances of a class keep the slots that the class itself declares, by name."""
    cdef const PyMemberDef* member = (<TypeObject*> kind).tp_members
    offsets = {}
    while member and member.name:
        if member.type == T_OBJECT_EX:
            offsets[member.name.decode()] = member.offset
        member += 1
    return offsets


cdef inline object new_record(kind):
    """An instance with empty slots, each of which the caller has to fill."""
    return (<TypeObject*> kind).tp_alloc(<TypeObject*> kind, 0)


cdef inline void fill_slot(record, Py_ssize_t offset, value) noexcept:
    Py_INCREF(value)
    slot_at(record, offset)[0] = <PyObject*> value


cdef inline object read_slot(record, Py_ssize_t offset):
    """None if the slot is empty."""
    cdef PyObject* value = slot_at(record, offset)[0]
    return <object> value if value else None


cdef inline PyObject** slot_at(record, Py_ssize_t offset) noexcept:
    return <PyObject**> (<char*> <PyObject*> record + offset)
