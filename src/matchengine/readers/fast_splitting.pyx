# cython: boundscheck=False, wraparound=False
"""Gives the rows of a ``csv.reader`` several times as fast.

Rules of this file.  It splits only simple lines: no cell begins with a space, and a quoted cell has neither a quote nor
a line end in it.  Every other row goes to the ``csv.reader``, which alone has errors.  A cell that equals the one above
it is the same object, which spares most of the work, here and in the parsers.
"""

cimport cython
from cpython.unicode cimport PyUnicode_1BYTE_KIND, PyUnicode_DATA, PyUnicode_KIND, PyUnicode_Substring
from libc.string cimport memcmp


@cython.final
cdef class _Lines:
    """A place in blocks of whole lines, of which ``count`` lines have been taken."""

    cdef object blocks
    cdef str block
    cdef Py_ssize_t place, count

    cdef bint has_more(self) except -1:
        while self.place == len(self.block):
            block = next(self.blocks, None)
            if block is None:
                return False
            self.block = block
            self.place = 0
        return True

    cdef void pass_line(self, Py_ssize_t end) noexcept:
        """Go to the next line.  The present one has its line end at ``end``, or ends the block there."""
        if end < len(self.block) and self.block[end] == "\r":
            end += 1
        if end < len(self.block) and self.block[end] == "\n":
            end += 1
        self.place = end
        self.count += 1

    def __iter__(self):
        return self

    def __next__(self):
        if not self.has_more():
            raise StopIteration
        cdef Py_ssize_t start = self.place
        cdef Py_ssize_t end = start
        while end < len(self.block) and self.block[end] not in "\r\n":
            end += 1
        self.pass_line(end)
        return self.block[start : self.place]


@cython.final
cdef class Splitter:
    """The rows that ``reader`` makes of the lines in ``blocks``."""

    cdef _Lines _lines
    cdef object _reader
    cdef unsigned char _separator
    cdef bint[256] _ends_cell
    cdef Py_ssize_t _max_cell_characters
    cdef list _above

    def __init__(self, blocks, str separator, reader, Py_ssize_t max_cell_characters):
        self._lines = _Lines()
        self._lines.blocks = blocks
        self._lines.block = ""
        self._reader = reader(self._lines)
        self._separator = ord(separator)
        # The 0 behind the characters of a text spares the search for a cell's end a second condition.
        for character in f"{separator}\r\n\0":
            self._ends_cell[ord(character)] = True
        self._max_cell_characters = max_cell_characters
        self._above = []

    @property
    def line_num(self):
        """The number of lines that have been read."""
        return self._lines.count

    def __iter__(self):
        return self

    def __next__(self):
        if not self._lines.has_more():
            raise StopIteration
        cells = self._split_simple_line()
        return next(self._reader) if cells is None else cells

    cdef list _split_simple_line(self):
        """The cells of the next line, which is then passed; or None if it is not simple."""
        cdef str block = self._lines.block
        if PyUnicode_KIND(block) != PyUnicode_1BYTE_KIND:
            return None
        cdef const unsigned char* text = <const unsigned char*>PyUnicode_DATA(block)
        cdef Py_ssize_t place = self._lines.place
        cdef Py_ssize_t start, end
        cdef Py_ssize_t count = 0
        if _ends_line(text[place]):
            return None
        cdef list cells = self._above[:]
        while True:
            if text[place] == c" ":
                return None
            if text[place] == c'"':
                start = place + 1
                end = start
                while text[end] != c'"':
                    if _ends_line(text[end]) or not text[end]:
                        return None
                    end += 1
                place = end + 1
            else:
                start = place
                while not self._ends_cell[text[place]]:
                    place += 1
                end = place
            if end - start >= self._max_cell_characters:
                return None
            if count == len(cells):
                cells.append(PyUnicode_Substring(block, start, end))
            elif not _equals(<str>cells[count], text + start, end - start):
                cells[count] = PyUnicode_Substring(block, start, end)
            count += 1
            if text[place] != self._separator:
                break
            place += 1
        if not _ends_line(text[place]) and place != len(block):
            return None
        if count < len(cells):
            del cells[count:]
        self._lines.pass_line(place)
        self._above = cells
        return cells


cdef inline bint _ends_line(unsigned char character) noexcept:
    return character == c"\n" or character == c"\r"


cdef inline bint _equals(str cell, const unsigned char* text, Py_ssize_t length) noexcept:
    """Whether a cell of a simple line, which has a byte for each character, is this text."""
    return len(cell) == length and not memcmp(PyUnicode_DATA(cell), text, length)
