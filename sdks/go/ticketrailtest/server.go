package ticketrailtest

import (
	"cmp"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	ticketrail "github.com/ticketrail/ticketrail/sdks/go"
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
	s := &Server{t: t, program: cmp.Or(os.Getenv("TICKETRAIL_TEST_RAIL_BIN"), "rail")}
	dir := t.TempDir()
	ready := filepath.Join(dir, "ready")
	serve := s.command("serve", "--stop-with-stdin", "--listen", "127.0.0.1:0", "--http-listen", "none",
		"--disk-low-bytes", "64MiB", "--disk-critical-bytes", "0", "--ballast-bytes", "0",
		"--data-dir", filepath.Join(dir, "data"), "--ready-file", ready)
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

// Client returns a client of the server, which ignores the environment and is closed when the test ends.
func (s *Server) Client(options ...ticketrail.ClientOption) *ticketrail.Client {
	s.t.Helper()
	own := []ticketrail.ClientOption{ticketrail.WithoutEnvironment(), ticketrail.WithAddresses(s.Address)}
	client, err := ticketrail.NewClient(append(own, options...)...)
	if err != nil {
		s.t.Fatal(err)
	}
	s.t.Cleanup(func() { _ = client.Close() })
	return client
}

// Apply creates the queues, topics and saga definitions of a file for `rail apply`, given as its text in YAML or TOML.
func (s *Server) Apply(definitions string) {
	s.t.Helper()
	s.run(definitions, "apply", "--yes", "--file", "-")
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
