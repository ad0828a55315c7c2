package main

import (
	"bufio"
	"errors"
	"fmt"
	"log"
	"net"
	"time"
)

const (
	// window is the number of orders in flight.
	window = 16
	// silence is how long a node may owe an answer before the client looks for another leader.
	silence = 5 * time.Second
	// timeout is how long the client tries without any progress.
	timeout = time.Minute
	pause   = 20 * time.Millisecond

	statusOK          = 1
	statusSequenceGap = 3
	statusSessionFull = 5
	statusIDTaken     = 8

	codeInvalid = 1
	codeRefused = 6
)

// final is an error that another attempt would not change.
type final struct{ error }

// session sends batches of orders and has each executed once, in order, whichever node leads.
type session struct {
	// addresses are those of all nodes for order entry; leader is the next one to try.
	addresses []string
	leader    string
	tried     int
	name      string
	id        uint64
	// acknowledged is the number of batches whose whole answer is here; received is the part of the next one.
	acknowledged int
	received     []byte
	progress     time.Time
}

// run sends all batches and calls answered with each whole answer, in the order of the batches.
func (s *session) run(batches [][]byte, answered func(sequence int, answer []byte)) error {
	s.progress = time.Now()
	for {
		err := s.converse(batches, answered)
		if _, isFinal := errors.AsType[final](err); err == nil || isFinal {
			return err
		}
		if time.Since(s.progress) > timeout {
			return fmt.Errorf("no progress for %v: %w", timeout, err)
		}
		log.Printf("connects again: %v", err)
		time.Sleep(pause)
	}
}

// converse uses one connection until all batches are answered, or until it fails.
func (s *session) converse(batches [][]byte, answered func(int, []byte)) error {
	address := s.nextAddress()
	connection, err := net.DialTimeout("tcp", address, time.Second)
	if err != nil {
		return err
	}
	defer connection.Close()
	link := &link{connection, bufio.NewReader(connection), bufio.NewWriter(connection)}
	if err := s.begin(link); err != nil {
		return s.judge(err)
	}
	s.leader = address
	if err := s.trade(link, batches, answered); err != nil {
		return s.judge(err)
	}
	// Everything is answered.  A session that is not closed expires.
	_, _ = link.ask(frameClose, nil)
	return nil
}

// nextAddress is the leader that a node has named, or each node in turn.
func (s *session) nextAddress() string {
	if address := s.leader; address != "" {
		s.leader = ""
		return address
	}
	s.tried++
	return s.addresses[s.tried%len(s.addresses)]
}

// judge notes the leader that an error names, and marks errors that are final.
func (s *session) judge(err error) error {
	s.leader = ""
	if refused, ok := errors.AsType[*refusal](err); ok {
		s.leader = refused.leader
		if refused.code == codeInvalid || refused.code == codeRefused {
			return final{err}
		}
	}
	return err
}

// begin opens the session, or resumes it on another connection.
func (s *session) begin(link *link) error {
	kind, fields := byte(frameOpen), openFields(s.name)
	if s.id != 0 {
		kind, fields = frameResume, resumeFields(s.id)
	}
	reply, err := link.ask(kind, fields)
	if err != nil {
		return err
	}
	if reply.status == statusIDTaken {
		return errors.New("the session's random id is in use")
	}
	if reply.status != statusOK {
		return final{fmt.Errorf("no session: status %d %s", reply.status, reply.detail)}
	}
	s.id = reply.session
	return nil
}

// trade sends what has no whole answer, at most a window ahead of the answers.
func (s *session) trade(link *link, batches [][]byte, answered func(int, []byte)) error {
	sent := s.acknowledged
	for s.acknowledged < len(batches) {
		for ; sent < len(batches) && sent < s.acknowledged+window; sent++ {
			position := 0
			if sent == s.acknowledged {
				position = len(s.received)
			}
			fields := ordersFields(uint64(sent+1), uint64(s.acknowledged), uint64(position), batches[sent])
			if err := writeFrame(link.writer, frameOrders, fields); err != nil {
				return err
			}
		}
		response, err := link.read()
		if err != nil {
			return err
		}
		if err := s.take(response, answered); err != nil {
			return err
		}
	}
	return nil
}

func (s *session) take(response any, answered func(int, []byte)) error {
	part, ok := response.(*reports)
	if !ok {
		return fmt.Errorf("%T is not an answer to orders", response)
	}
	if part.status == statusSequenceGap || part.status == statusSessionFull {
		return fmt.Errorf("orders %d were not executed: status %d", part.sequence, part.status)
	}
	if part.status != statusOK {
		return final{fmt.Errorf("orders %d: status %d", part.sequence, part.status)}
	}
	if part.sequence != uint64(s.acknowledged+1) || part.position != uint64(len(s.received)) {
		return fmt.Errorf("expected sequence %d at %d, got %d at %d",
			s.acknowledged+1, len(s.received), part.sequence, part.position)
	}
	s.received = append(s.received, part.packed...)
	s.progress = time.Now()
	if !part.more {
		s.acknowledged++
		answer := s.received
		s.received = nil
		answered(s.acknowledged, answer)
	}
	return nil
}

// link is one connection.
type link struct {
	connection net.Conn
	reader     *bufio.Reader
	writer     *bufio.Writer
}

// read sends what was written and waits for the next response.
func (l *link) read() (any, error) {
	if err := l.connection.SetDeadline(time.Now().Add(silence)); err != nil {
		return nil, err
	}
	if err := l.writer.Flush(); err != nil {
		return nil, err
	}
	return readResponse(l.reader)
}

func (l *link) ask(kind byte, fields []byte) (*sessionReply, error) {
	if err := writeFrame(l.writer, kind, fields); err != nil {
		return nil, err
	}
	response, err := l.read()
	if err != nil {
		return nil, err
	}
	reply, ok := response.(*sessionReply)
	if !ok {
		return nil, fmt.Errorf("%T does not answer a request for a session", response)
	}
	return reply, nil
}
