package main

import (
	"encoding/binary"
	"errors"
	"fmt"
	"io"
)

// The frames of docs/specifications/protocol.md: u32 length of what follows, u8 type, fields; little-endian.
const (
	protocolVersion  = 1
	maxResponseBytes = 1024 * 1024

	frameOpen    = 1
	frameResume  = 2
	frameOrders  = 3
	frameClose   = 5
	frameSession = 129
	frameReports = 130
	frameError   = 255
)

var little = binary.LittleEndian

func writeFrame(to io.Writer, kind byte, fields []byte) error {
	frame := little.AppendUint32(make([]byte, 0, 5+len(fields)), uint32(len(fields)+1))
	_, err := to.Write(append(append(frame, kind), fields...))
	return err
}

func readFrame(from io.Reader) (byte, []byte, error) {
	var head [4]byte
	if _, err := io.ReadFull(from, head[:]); err != nil {
		return 0, nil, err
	}
	length := little.Uint32(head[:])
	if length < 1 || length > maxResponseBytes {
		return 0, nil, fmt.Errorf("length: %d is not from 1 to %d", length, maxResponseBytes)
	}
	frame := make([]byte, length)
	_, err := io.ReadFull(from, frame)
	return frame[0], frame[1:], err
}

func openFields(name string) []byte {
	return append(little.AppendUint16(nil, protocolVersion), name...)
}

func resumeFields(session uint64) []byte {
	return little.AppendUint64(little.AppendUint16(nil, protocolVersion), session)
}

func ordersFields(sequence, acknowledged, position uint64, batch []byte) []byte {
	fields := make([]byte, 0, 24+len(batch))
	for _, number := range []uint64{sequence, acknowledged, position} {
		fields = little.AppendUint64(fields, number)
	}
	return append(fields, batch...)
}

// sessionReply answers OPEN, RESUME and CLOSE.
type sessionReply struct {
	session uint64
	status  byte
	detail  string
}

// reports are an answer to ORDERS, or a part of it.
type reports struct {
	sequence uint64
	status   byte
	position uint64
	more     bool
	packed   []byte
}

// refusal is an ERROR frame: the node ends the connection.
type refusal struct {
	code   byte
	leader string
	text   string
}

func (r *refusal) Error() string { return fmt.Sprintf("error %d: %s", r.code, r.text) }

var errShort = errors.New("a frame is shorter than its fields")

// readResponse returns a *sessionReply or a *reports; an ERROR frame is the error.
func readResponse(from io.Reader) (any, error) {
	kind, body, err := readFrame(from)
	if err != nil {
		return nil, err
	}
	switch kind {
	case frameSession:
		if len(body) < 9 {
			return nil, errShort
		}
		return &sessionReply{little.Uint64(body), body[8], string(body[9:])}, nil
	case frameReports:
		if len(body) < 28 {
			return nil, errShort
		}
		return &reports{little.Uint64(body), body[8], little.Uint64(body[19:]), body[27] != 0, body[28:]}, nil
	case frameError:
		if len(body) < 2 || len(body) < 2+int(body[1]) {
			return nil, errShort
		}
		end := 2 + int(body[1])
		return nil, &refusal{body[0], string(body[2:end]), string(body[end:])}
	}
	return nil, fmt.Errorf("type: %d is not known", kind)
}
