// Package certificates reads the directories that `matchengine cert` makes (docs/guides/security.md), and those that it
// is given later in the same place.
package certificates

import (
	"crypto/tls"
	"crypto/x509"
	"errors"
	"fmt"
	"log"
	"os"
	"path/filepath"
	"strings"
	"sync"
	"time"
)

const (
	authorities = "ca.crt"
	certificate = "tls.crt"
	key         = "tls.key"

	// anyNode is the host name in the certificate of every node, wherever it runs.
	anyNode = "nodes.matchengine"
	prefix  = "spiffe://matchengine/"
	look    = time.Second
)

// Directory has one certificate, its key, and the authorities that are trusted.  New connections use the newest files.
type Directory struct {
	path     string
	mutex    sync.Mutex
	current  files
	stamp    string
	refused  string // the stamp of files that cannot be used yet, of which the log has heard
	lookedAt time.Time
}

type files struct {
	own      tls.Certificate
	trusted  *x509.CertPool
	identity string
	end      time.Time
}

// Open reads the files in the directory.
func Open(path string) (*Directory, error) {
	f := &Directory{path: path, stamp: stamp(path), lookedAt: time.Now()}
	var err error
	f.current, err = read(path)
	return f, err
}

// Server is for a port at which clients have to show a certificate.
func (f *Directory) Server() *tls.Config {
	return &tls.Config{
		MinVersion: tls.VersionTLS12,
		GetConfigForClient: func(*tls.ClientHelloInfo) (*tls.Config, error) {
			now := f.newest()
			return &tls.Config{
				MinVersion:   tls.VersionTLS12,
				NextProtos:   []string{"h2"},
				Certificates: []tls.Certificate{now.own},
				ClientCAs:    now.trusted,
				ClientAuth:   tls.RequireAndVerifyClientCert,
				// A client that resumes a session does not show its certificate again, whose authority may be retired.
				SessionTicketsDisabled: true,
			}, nil
		},
	}
}

// Client is for connections to the node with this id, or to any node if it is "".
func (f *Directory) Client(id string) *tls.Config {
	host := anyNode
	if id != "" {
		host = NodeName(id) + "." + anyNode
	}
	return &tls.Config{
		MinVersion: tls.VersionTLS12,
		ServerName: anyNode,
		// The check below takes its place, because the authorities of this configuration could not change.
		InsecureSkipVerify: true,
		VerifyConnection: func(state tls.ConnectionState) error {
			chain := x509.NewCertPool()
			for _, other := range state.PeerCertificates[1:] {
				chain.AddCert(other)
			}
			_, err := state.PeerCertificates[0].Verify(
				x509.VerifyOptions{DNSName: host, Roots: f.newest().trusted, Intermediates: chain})
			return err
		},
		GetClientCertificate: func(*tls.CertificateRequestInfo) (*tls.Certificate, error) {
			own := f.newest().own
			return &own, nil
		},
	}
}

// End is when the certificate ends that new connections show.
func (f *Directory) End() time.Time {
	return f.newest().end
}

// Identity is the URI of a verified certificate, or "" if it has none of ours.
func Identity(state tls.ConnectionState) string {
	if len(state.PeerCertificates) == 0 || len(state.PeerCertificates[0].URIs) != 1 {
		return ""
	}
	uri := state.PeerCertificates[0].URIs[0].String()
	if !strings.HasPrefix(uri, prefix) {
		return ""
	}
	return uri
}

// NodeID is the id of the node with this identity, or "" for a client.
func NodeID(identity string) string {
	id, isNode := strings.CutPrefix(identity, prefix+"node/")
	if !isNode {
		return ""
	}
	return id
}

// NodeName is the name in the certificate of a node: its id without the suffix, as in nodeA+5f3a9c01, of its directory.
func NodeName(id string) string {
	name, _, _ := strings.Cut(id, "+")
	return name
}

func (f *Directory) newest() files {
	f.mutex.Lock()
	defer f.mutex.Unlock()
	if time.Since(f.lookedAt) < look {
		return f.current
	}
	f.lookedAt = time.Now()
	if found := stamp(f.path); found != f.stamp {
		changed, err := read(f.path)
		if err == nil && changed.identity != f.current.identity {
			err = fmt.Errorf("%s is for %s now, not for %s", f.path, changed.identity, f.current.identity)
		}
		if err == nil {
			f.current, f.stamp = changed, found
		} else if found != f.refused {
			log.Printf("--tls: %v; the files from before stay in force", err)
			f.refused = found
		}
	}
	return f.current
}

func read(path string) (files, error) {
	own, err := tls.LoadX509KeyPair(filepath.Join(path, certificate), filepath.Join(path, key))
	if err != nil {
		return files{}, fmt.Errorf("%s: %w", path, err)
	}
	leaf, err := x509.ParseCertificate(own.Certificate[0])
	if err != nil {
		return files{}, fmt.Errorf("%s: %w", path, err)
	}
	if now := time.Now(); now.Before(leaf.NotBefore) || now.After(leaf.NotAfter) {
		return files{}, fmt.Errorf("%s: the certificate is in force from %v to %v", path, leaf.NotBefore, leaf.NotAfter)
	}
	roots, err := os.ReadFile(filepath.Join(path, authorities))
	if err != nil {
		return files{}, err
	}
	trusted := x509.NewCertPool()
	if !trusted.AppendCertsFromPEM(roots) {
		return files{}, errors.New(filepath.Join(path, authorities) + " has no certificate")
	}
	identity := Identity(tls.ConnectionState{PeerCertificates: []*x509.Certificate{leaf}})
	return files{own, trusted, identity, leaf.NotAfter}, nil
}

// stamp changes with any of the files.
func stamp(path string) string {
	var found strings.Builder
	for _, name := range []string{authorities, certificate, key} {
		if status, err := os.Stat(filepath.Join(path, name)); err == nil {
			fmt.Fprintln(&found, status.ModTime().UnixNano(), status.Size())
		}
	}
	return found.String()
}
