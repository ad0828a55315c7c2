# Makes and reads records with few calls into Python.  With the limited API, Cython needs several for each field.

cdef extern from "Python.h":
    """
    /* tuple.__new__(type, fields).  The constructor of a named tuple is written in Python, and is far slower. */
    static PyObject* new_named_tuple(PyObject* type, PyObject* fields) {
        newfunc new_tuple = (newfunc) PyType_GetSlot(&PyTuple_Type, Py_tp_new);
        PyObject* arguments = PyTuple_Pack(1, fields);
        PyObject* record = arguments ? new_tuple((PyTypeObject*) type, arguments, NULL) : NULL;
        Py_XDECREF(arguments);
        return record;
    }
    /* field.__get__(record), without a search for the field's name. */
    static PyObject* read_field(PyObject* field, PyObject* record) {
        return ((descrgetfunc) PyType_GetSlot(Py_TYPE(field), Py_tp_descr_get))(field, record, NULL);
    }
    #define pack_2(...) PyTuple_Pack(2, __VA_ARGS__)
    #define pack_4(...) PyTuple_Pack(4, __VA_ARGS__)
    #define pack_11(...) PyTuple_Pack(11, __VA_ARGS__)
    #define call_with(...) PyObject_CallFunctionObjArgs(__VA_ARGS__, NULL)
    """
    object new_named_tuple(object type, object fields)
    object read_field(object field, object record)
    object pack_2(object, object)
    object pack_4(object, object, object, object)
    object pack_11(object, object, object, object, object, object, object, object, object, object, object)
    object call_11 "call_with" (
        object function, object, object, object, object, object, object, object, object, object, object, object
    )
