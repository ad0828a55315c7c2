from matchengine.book.fast_arguments cimport Arguments
from matchengine.book.fast_core cimport CompiledCore

# The compiled version of a method or of a property's getter.  It returns NotImplemented to fall back.
ctypedef object (*Call)(CompiledCore core, const Arguments* given)

cdef int begin_compiling(type kind) except -1
cdef int compile_member(str name, Call call) except -1
