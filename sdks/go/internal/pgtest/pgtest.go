//go:build unix

// Package pgtest starts PostgreSQL for the tests of the SDK and of its examples.
package pgtest

import (
	"fmt"
	"net/url"
	"os"
	"os/exec"
	"os/user"
	"path/filepath"
	"strconv"
	"syscall"
	"testing"
)

// Start starts a server for the length of a test, and returns the URL of an empty database with this encoding. The server
// listens only on a socket in its own folder. If PostgreSQL is not installed, the test is skipped.
func Start(t testing.TB, encoding string) string {
	t.Helper()
	check := func(err error) {
		t.Helper()
		if err != nil {
			t.Fatal(err)
		}
	}
	initdb, err := exec.LookPath("initdb")
	if installed, _ := filepath.Glob("/usr/lib/postgresql/*/bin/initdb"); len(installed) > 0 {
		initdb = installed[len(installed)-1]
	} else if err != nil {
		t.Skip("PostgreSQL is not installed")
	}
	dir, err := os.MkdirTemp("", "ticketrail-pg-")
	check(err)
	t.Cleanup(func() { check(os.RemoveAll(dir)) })
	attributes := &syscall.SysProcAttr{}
	// PostgreSQL refuses to run as root.
	if os.Geteuid() == 0 {
		nobody, err := user.Lookup("nobody")
		check(err)
		uid, _ := strconv.Atoi(nobody.Uid)
		gid, _ := strconv.Atoi(nobody.Gid)
		check(os.Chown(dir, uid, gid))
		attributes.Credential = &syscall.Credential{Uid: uint32(uid), Gid: uint32(gid)}
	}
	run := func(name string, args ...string) {
		t.Helper()
		command := exec.Command(filepath.Join(filepath.Dir(initdb), name), append(args, "-D", filepath.Join(dir, "data"))...)
		command.Dir, command.SysProcAttr = dir, attributes
		if printed, err := command.CombinedOutput(); err != nil {
			t.Fatalf("expected %v to succeed, but %v:\n%s", command.Args, err, printed)
		}
	}
	run("initdb", "--no-sync", "--auth=trust", "--username=test", "--encoding="+encoding, "--locale=C")
	options := fmt.Sprintf("-c listen_addresses='' -c fsync=off -c synchronous_commit=off -p 5432 -k '%s'", dir)
	run("pg_ctl", "start", "--wait", "--log", filepath.Join(dir, "log"), "-o", options)
	t.Cleanup(func() { run("pg_ctl", "stop", "--mode=immediate") })
	return "postgres:///postgres?user=test&port=5432&sslmode=disable&host=" + url.QueryEscape(dir)
}
