"""Files in the encodings and compressions in which people save them."""

import bz2
import gzip
import io
import lzma
import time
import tracemalloc
import zipfile
import zlib
from compression import zstd

import lz4.frame
import psutil
import pytest

from matchengine.export.kafka_properties import read_properties
from matchengine.up.venue_file.reading import read_venue
from matchengine.util import user_files
from matchengine.util.user_files import read_bytes, read_text, read_toml

TEXT = 'id = "Zürich"\n' * 20


def zipped(data, names=("a.toml", "__MACOSX/._a.toml")):
    packed = io.BytesIO()
    with zipfile.ZipFile(packed, "w", zipfile.ZIP_DEFLATED) as archive:
        for name in names:
            archive.writestr(name, data)
    return packed.getvalue()


STREAMS = [gzip.compress, bz2.compress, lzma.compress, lz4.frame.compress, zstd.compress]


@pytest.fixture
def saved(tmp_path):
    def save(data):
        (tmp_path / "file").write_bytes(data)
        return tmp_path / "file"

    return save


@pytest.mark.parametrize("mark", ["", "\ufeff"])
@pytest.mark.parametrize("encoding", ["utf-8", "utf-16-le", "utf-16-be", "utf-32-le", "utf-32-be"])
def test_unicode_with_and_without_a_byte_order_mark(saved, encoding, mark):
    assert read_text(saved((mark + TEXT).encode(encoding))) == TEXT


def test_another_encoding_is_refused_with_its_line(saved):
    with pytest.raises(ValueError, match="file: line 3: the byte 0xfc is not UTF-8 text; save the file as UTF-8"):
        read_text(saved(f"\n\n{TEXT}".encode("cp1252")))


@pytest.mark.parametrize(
    ("data", "cause"),
    [
        (b"\xef\xbb\xbfa\n\xfc", "line 2: the byte 0xfc is not UTF-8 text"),
        ("\ufeffa\n".encode("utf-16-le") + b"b", "line 2: the byte 0x62 is not UTF-16-LE text"),
        ("\ufeffa\n".encode("utf-16-be") + b"\xdc\0", "line 2: the byte 0xdc is not UTF-16-BE text"),
    ],
)
def test_damage_after_a_byte_order_mark_is_refused_with_its_line(saved, data, cause):
    with pytest.raises(ValueError, match=cause):
        read_text(saved(data))


def test_zstandard_may_begin_with_the_frame_in_which_pzstd_notes_a_size(saved):
    frame = zstd.compress(TEXT.encode())
    assert read_text(saved(b"\x50\x2a\x4d\x18\4\0\0\0" + len(frame).to_bytes(4, "little") + frame)) == TEXT


@pytest.mark.parametrize("compress", [*STREAMS, zipped])
def test_compression_is_known_by_the_content_and_bounded(saved, monkeypatch, compress):
    packed = compress(TEXT.encode())
    assert read_text(saved(packed)) == TEXT
    with pytest.raises(ValueError, match="file: cannot be read"):
        read_text(saved(packed[:-5]))
    monkeypatch.setattr(user_files, "MAX_BYTES", 1000)
    with pytest.raises(ValueError, match="file: has more than 1000 bytes"):
        read_bytes(saved(compress(bytes(1001))))


@pytest.mark.parametrize("compress", STREAMS)
def test_all_streams_of_a_file_are_read(saved, compress):
    assert read_bytes(saved(compress(b"one") + compress(b"two"))) == b"onetwo"


@pytest.mark.parametrize("compress", STREAMS)
@pytest.mark.parametrize("place", [0, 1])
def test_a_damaged_later_stream_is_refused_and_not_dropped(saved, compress, place):
    damaged = bytearray(compress(TEXT.encode()))
    damaged[place : place + 4] = b"junk"
    with pytest.raises(ValueError, match="file: cannot be read"):
        read_bytes(saved(compress(b"one") + damaged + compress(b"three")))


def test_what_cannot_be_unpacked_is_named(saved):
    with pytest.raises(ValueError, match="file: is a zip archive of 2 files"):
        read_bytes(saved(zipped(b"", ["a", "b"])))


def test_toml_in_the_home_directory(saved, tmp_path, monkeypatch):
    monkeypatch.setenv("HOME", str(tmp_path))
    saved(b"\xef\xbb\xbfid = 1\r\nlog = 2\r")
    assert read_toml("~/file") == {"id": 1, "log": 2}
    with pytest.raises(ValueError, match=r"file: not TOML: .*line 2"):
        read_toml(saved(b"\nid = ?"))
    with pytest.raises(ValueError, match="~/other: cannot be read: No such file"):
        read_toml("~/other")


@pytest.mark.parametrize(
    ("read", "compress"),
    [(read_text, zipped), (read_toml, gzip.compress), (read_properties, bytes), (read_venue, bytes)],
)
@pytest.mark.ci
def test_a_large_file_of_settings_is_refused_before_it_is_in_memory(saved, read, compress):
    path = saved(compress(b"#" * 3 * user_files.MAX_TEXT_BYTES))
    tracemalloc.start()
    try:
        with pytest.raises(ValueError, match="file: has more than 8388608 bytes"):
            read(path)
        _, peak = tracemalloc.get_traced_memory()
    finally:
        tracemalloc.stop()
    assert peak < 2.5 * user_files.MAX_TEXT_BYTES


def with_huge_dictionary(data):
    """An xz stream whose block asks for a dictionary of 4 GiB."""
    packed = bytearray(lzma.compress(data, preset=0))
    assert packed[12:16] == b"\x02\x00\x21\x01", "a header of 12 bytes, with LZMA2 as the only filter"
    packed[16] = 40
    packed[20:24] = zlib.crc32(packed[12:20]).to_bytes(4, "little")
    return bytes(packed)


@pytest.mark.parametrize("compress", [*STREAMS, with_huge_dictionary, zipped])
def test_a_huge_compressed_file_is_refused_quickly(saved, compress):
    limit = 1024 * 1024
    packed = compress(bytes(32 * limit))
    # Up to 32 GiB, in a file that is within the limit itself.
    path = saved(packed if compress is zipped else packed * min(1024, limit // len(packed)))
    process = psutil.Process()
    resident_bytes = process.memory_info().rss
    began_s = time.process_time()
    with pytest.raises(ValueError, match=r"file: (has more than 1048576 bytes|.* not enough memory)") as refusal:
        read_bytes(path, limit)
    assert time.process_time() - began_s < 2
    assert process.memory_info().rss - resident_bytes < 16 * limit, refusal  # its traceback keeps what was read


def test_a_lack_of_memory_is_named(saved, monkeypatch):
    def refuse(*_, **__):
        raise MemoryError

    monkeypatch.setattr(lzma.LZMAFile, "read", refuse)
    with pytest.raises(ValueError, match="file: cannot be read: there is not enough memory to unpack it"):
        read_bytes(saved(with_huge_dictionary(b"small")))
