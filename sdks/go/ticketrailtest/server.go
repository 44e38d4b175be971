package ticketrailtest

import (
	"cmp"
	"encoding/json"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	ticketrail "github.com/ticketrail/ticketrail/sdks/go"
	"github.com/ticketrail/ticketrail/sdks/go/internal/bridge"
)

// A Server is a `rail` process with one node, an empty directory and a free port.
type Server struct {
	// Address is where it listens, as 127.0.0.1:PORT.
	Address string

	t       testing.TB
	program string
}

// StartServer starts a server, which stops when the test ends. The program is the file in TICKETRAIL_TEST_RAIL_BIN, or else
// `rail` on the PATH. If the server is not ready within 30 s, the test fails with its log.
func StartServer(t testing.TB) *Server {
	t.Helper()
	return start(t, nil)
}

// StartServerWithDatabase is like [StartServer], and the server also relays the outbox of the PostgreSQL database at url to
// the namespace "default". It creates the outbox if that is missing. Tests that run at the same time need a database each.
func StartServerWithDatabase(t testing.TB, url string) *Server {
	t.Helper()
	return start(t, []string{"--database-url", url})
}

func start(t testing.TB, relay []string) *Server {
	t.Helper()
	s := &Server{t: t, program: cmp.Or(os.Getenv("TICKETRAIL_TEST_RAIL_BIN"), "rail")}
	mode := append([]string{"dev", "--for-tests"}, relay...)
	dir := t.TempDir()
	ready := filepath.Join(dir, "ready")
	serve := s.command(append(mode, "--stop-with-stdin", "--listen", "127.0.0.1:0", "--http-listen", "none",
		"--disk-low-bytes", "64MiB", "--disk-critical-bytes", "0", "--ballast-bytes", "0",
		"--data-dir", filepath.Join(dir, "data"), "--ready-file", ready)...)
	var log strings.Builder
	serve.Stdout, serve.Stderr = &log, &log
	// If the test's process is killed, this pipe closes, and the server stops by itself.
	_, err := serve.StdinPipe()
	if err == nil {
		err = serve.Start()
	}
	if err != nil {
		t.Fatalf("expected to run %q, but %v; put `rail` on the PATH, or its path into TICKETRAIL_TEST_RAIL_BIN", s.program, err)
	}
	exited := make(chan struct{})
	go func() {
		defer close(exited)
		_ = serve.Wait() // ProcessState has the result
	}()
	stop := func() {
		_ = serve.Process.Kill() // it may have ended already
		<-exited
	}
	t.Cleanup(stop)
	for timeout := time.After(30 * time.Second); ; {
		if address, _ := os.ReadFile(ready); strings.Contains(string(address), ":") {
			s.Address = strings.TrimSpace(string(address))
			return s
		}
		select {
		case <-time.After(5 * time.Millisecond):
		case <-exited:
			t.Fatalf("expected a server, but it ended with %v; it logged:\n%s", serve.ProcessState, &log)
		case <-timeout:
			stop()
			t.Fatalf("expected a server, but it was not ready in time; it logged:\n%s", &log)
		}
	}
}

// Client returns a client of the server, which ignores the environment and is closed when the test ends. Its workers do not
// rest after [ticketrail.Unavailable], so that [Server.Advance] need not wait for them.
func (s *Server) Client(options ...ticketrail.ClientOption) *ticketrail.Client {
	s.t.Helper()
	own := []ticketrail.ClientOption{
		ticketrail.WithoutEnvironment(), ticketrail.WithAddresses(s.Address), bridge.ForTests.(ticketrail.ClientOption),
	}
	client, err := ticketrail.NewClient(append(own, options...)...)
	if err != nil {
		s.t.Fatal(err)
	}
	s.t.Cleanup(func() { _ = client.Close() })
	return client
}

// Apply runs `rail apply` on a text in YAML, JSON or TOML: queues, topics, sagas and schedules, or the definition of one saga.
func (s *Server) Apply(definitions string) {
	s.t.Helper()
	s.run(definitions, "apply", "--yes", "--file", "-")
}

// ApplyFile is like [Server.Apply], for a file.
func (s *Server) ApplyFile(path string) {
	s.t.Helper()
	s.run("", "apply", "--yes", "--file", path)
}

// Advance skips time, and returns the server's time. What falls due happens in order, and the server waits for the outbox and
// for workers in between: for up to 3 s if a handler makes no progress. Start the workers first. With 0, it only waits.
func (s *Server) Advance(by time.Duration) time.Time {
	s.t.Helper()
	if by < 0 {
		s.t.Fatalf("expected a time of 0 or more to advance the clock by, but got %v", by)
	}
	printed := s.Rail("clock", "advance", fmt.Sprintf("%dms", by.Milliseconds()), "-o", "json")
	var clock struct{ Now time.Time }
	if err := json.Unmarshal([]byte(printed), &clock); err != nil || clock.Now.IsZero() {
		s.t.Fatalf("expected the time from `rail clock advance`, but got %s", printed)
	}
	return clock.Now
}

// Rail runs a `rail` command against the server, and returns its standard output. If the command fails, so does the test.
func (s *Server) Rail(args ...string) string {
	s.t.Helper()
	return s.run("", args...)
}

func (s *Server) run(stdin string, args ...string) string {
	s.t.Helper()
	command := s.command(args...)
	command.Env = append(command.Env, "TICKETRAIL_ADDR="+s.Address)
	var stderr strings.Builder
	command.Stdin, command.Stderr = strings.NewReader(stdin), &stderr
	stdout, err := command.Output()
	if err != nil {
		s.t.Fatalf("expected `rail %s` to succeed, but %v:\n%s%s", strings.Join(args, " "), err, stdout, &stderr)
	}
	return string(stdout)
}

func (s *Server) command(args ...string) *exec.Cmd {
	command := exec.Command(s.program, args...)
	command.Env = slices.DeleteFunc(os.Environ(), func(entry string) bool { return strings.HasPrefix(entry, "TICKETRAIL_") })
	return command
}
