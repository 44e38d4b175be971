package ticketrail

// Tokens and certificates can change while a program runs.

import (
	"bytes"
	"cmp"
	"context"
	"crypto/tls"
	"crypto/x509"
	"net"
	"os"
	"sync"
	"time"

	"google.golang.org/grpc/credentials"
)

const (
	byteOrderMark = "\ufeff"
	// How long a credential is used before its source is asked again.
	credentialMaxAge = time.Second
)

// A renewable is a credential and its source. It keeps its last value when the source fails: a file may be missing or half
// written while it is replaced.
type renewable[T comparable] struct {
	source func() (T, error)

	mu                sync.Mutex
	value             T
	readAt, changedAt time.Time
}

func newRenewable[T comparable](source func() (T, error)) (*renewable[T], error) {
	value, err := source()
	return &renewable[T]{source: source, value: value, readAt: time.Now()}, err
}

func (r *renewable[T]) read(maxAge time.Duration) (value T, changedAt time.Time) {
	r.mu.Lock()
	defer r.mu.Unlock()
	if time.Since(r.readAt) >= maxAge {
		r.readAt = time.Now()
		value, err := r.source()
		if err == nil && value != r.value {
			r.value, r.changedAt = value, r.readAt
		}
	}
	return r.value, r.changedAt
}

func (r *renewable[T]) get() T {
	value, _ := r.read(credentialMaxAge)
	return value
}

// changedSince asks the source now.
func (r *renewable[T]) changedSince(since time.Time) bool {
	if r == nil {
		return false
	}
	_, changedAt := r.read(0)
	return !changedAt.Before(since)
}

// fileSource returns a function that reads a file. A pipe is read only once: it would block, or be empty, the second time.
func fileSource(what, path string) func() (string, error) {
	var last string
	return func() (string, error) {
		if info, err := os.Stat(path); last != "" && (err != nil || !info.Mode().IsRegular()) {
			return last, nil
		}
		content, err := os.ReadFile(path)
		if err != nil {
			return "", invalid("expected %s in the file %q, but %w", what, path, err)
		}
		content = bytes.TrimPrefix(content, []byte(byteOrderMark))
		if len(bytes.TrimSpace(content)) == 0 {
			return "", invalid("expected %s in the file %q, but it is empty", what, path)
		}
		last = string(content)
		return last, nil
	}
}

// readTLS returns nil if no setting asks for TLS. Its value is the same pointer for as long as the files are the same.
func (s *clientSettings) readTLS() (*renewable[*tls.Config], error) {
	if s.tls != nil {
		return fixedTLS(s.tls), nil
	}
	caFile, caErr := s.optional(s.caFile, "WithCAFile", "TICKETRAIL_TLS_CA")
	certFile, certErr := s.optional(s.certFile, "WithCertificate", "TICKETRAIL_TLS_CERT")
	keyFile, keyErr := s.optional(s.keyFile, "WithCertificate", "TICKETRAIL_TLS_KEY")
	if err := cmp.Or(caErr, certErr, keyErr); err != nil || caFile+certFile+keyFile == "" {
		return nil, err
	}
	readCA, readCert := fileSource("a CA certificate", caFile), fileSource("a client certificate", certFile)
	readKey := fileSource("the key of the client certificate", keyFile)
	var last pemFiles
	var config *tls.Config
	return newRenewable(func() (*tls.Config, error) {
		var now pemFiles
		var caErr, certErr, keyErr error
		if caFile != "" {
			now.ca, caErr = readCA()
		}
		if certFile+keyFile != "" {
			now.cert, certErr = readCert()
			now.key, keyErr = readKey()
		}
		if err := cmp.Or(caErr, certErr, keyErr); err != nil || now == last {
			return config, err
		}
		parsed, err := now.parse(caFile)
		if err == nil {
			last, config = now, parsed
		}
		return config, err
	})
}

func fixedTLS(config *tls.Config) *renewable[*tls.Config] {
	return &renewable[*tls.Config]{source: func() (*tls.Config, error) { return config, nil }, value: config}
}

type pemFiles struct{ ca, cert, key string }

func (f pemFiles) parse(caFile string) (*tls.Config, error) {
	config := &tls.Config{}
	if f.ca != "" {
		if config.RootCAs = x509.NewCertPool(); !config.RootCAs.AppendCertsFromPEM([]byte(f.ca)) {
			return nil, invalid("expected a CA certificate in PEM, but %q has none", caFile)
		}
	}
	if f.cert != "" {
		pair, err := tls.X509KeyPair([]byte(f.cert), []byte(f.key))
		if err != nil {
			return nil, invalid("expected a client certificate and its key in PEM, but %w", err)
		}
		config.Certificates = []tls.Certificate{pair}
	}
	return config, nil
}

// renewedTLS makes each handshake with the current certificates.
type renewedTLS struct {
	credentials.TransportCredentials
	config *renewable[*tls.Config]
}

func (t renewedTLS) ClientHandshake(ctx context.Context, host string, conn net.Conn) (net.Conn, credentials.AuthInfo, error) {
	config, _ := t.config.read(0)
	return credentials.NewTLS(config).ClientHandshake(ctx, host, conn)
}

func (t renewedTLS) Clone() credentials.TransportCredentials { return t }
