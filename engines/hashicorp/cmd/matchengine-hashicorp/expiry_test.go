package main

import (
	"crypto/tls"
	"crypto/x509"
	"errors"
	"io"
	"net"
	"testing"
	"time"

	"google.golang.org/grpc/credentials"
)

func TestAConnectionEndsWithEitherCertificate(t *testing.T) {
	ended, good := time.Now(), time.Now().Add(time.Hour)
	for _, ends := range [][2]time.Time{{ended, good}, {good, ended}} {
		here, there := net.Pipe()
		state := tls.ConnectionState{PeerCertificates: []*x509.Certificate{{NotAfter: ends[0]}}}
		closeAtExpiry(here, credentials.TLSInfo{State: state}, ends[1], 0)
		_ = there.SetReadDeadline(time.Now().Add(time.Minute))
		if _, err := there.Read(make([]byte, 1)); !errors.Is(err, io.EOF) {
			t.Errorf("certificates that end at %v: %v", ends, err)
		}
	}
}
