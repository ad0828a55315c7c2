# Makes and reads records without their constructors, which take longer than the matching itself.

from cpython.object cimport PyObject
from cpython.ref cimport Py_INCREF

cdef extern from "Python.h":
    """
    /* A named tuple has the layout of a tuple, so a new tuple can take its class.  ``tp_alloc`` would leave the
       tuple's cached hash wrong, and ``tuple.__new__`` needs two more tuples. */
    static inline PyObject* named_tuple(PyTypeObject* type, PyObject* const* items, Py_ssize_t count) {
        PyObject* record = PyTuple_New(count);
        if (!record)
            return NULL;
        for (Py_ssize_t at = 0; at < count; at++)
            PyTuple_SET_ITEM(record, at, Py_NewRef(items[at]));
        Py_INCREF(type);
        Py_SET_TYPE(record, type);
        return record;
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
        Py_T_OBJECT_EX


cdef inline dict slots_of(kind):
    """Where the instances of a class keep the slots that the class itself declares, by name."""
    cdef const PyMemberDef* member = (<TypeObject*> kind).tp_members
    offsets = {}
    while member and member.name:
        if member.type == Py_T_OBJECT_EX:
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
