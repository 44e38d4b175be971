package main

// These tests need the checkout around the SDK, which its module's zip lacks.

import (
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"strings"
	"testing"

	ticketrail "github.com/ticketrail/ticketrail/sdks/go"
)

func check(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

func read(t *testing.T, path string) string {
	t.Helper()
	content, err := os.ReadFile(filepath.Join("../../..", path))
	check(t, err)
	return string(content)
}

func run(t *testing.T, command *exec.Cmd) string {
	t.Helper()
	printed, err := command.CombinedOutput()
	if err != nil {
		t.Fatalf("expected %v to succeed, but %v:\n%s", command.Args, err, printed)
	}
	return string(printed)
}

func TestTheTableIsThatOfTheRustSDK(t *testing.T) {
	if ticketrail.PostgresSchema() != read(t, "crates/client/src/saga/inbox/postgres.sql") {
		t.Error("expected sdks/go/postgres.sql to be a copy of the Rust SDK's, but they differ")
	}
}

func TestTheOutboxIsThatOfTheRustSDK(t *testing.T) {
	if ticketrail.OutboxSchema() != read(t, "crates/client/src/outbox/schema.sql") {
		t.Error("expected sdks/go/outbox.sql to be a copy of the Rust SDK's, but they differ")
	}
}

func TestTheStatementAfterAHandlerIsThatOfTheRustSDK(t *testing.T) {
	if read(t, "sdks/go/after-handler.sql") != read(t, "crates/client/src/saga/inbox/after-handler.sql") {
		t.Error("expected sdks/go/after-handler.sql to be a copy of the Rust SDK's, but they differ")
	}
}

func TestTheVersionIsThatOfTheWorkspace(t *testing.T) {
	if !strings.Contains(read(t, "Cargo.toml"), "\nversion = \""+ticketrail.Version+"\"\n") {
		t.Errorf("expected the version of Cargo.toml, but the SDK has %s", ticketrail.Version)
	}
}

func examples(t *testing.T, page string) (blocks []string) {
	for _, match := range regexp.MustCompile("(?s)```go\n(.*?)```").FindAllStringSubmatch(read(t, page), -1) {
		blocks = append(blocks, match[1])
	}
	if len(blocks) == 0 {
		t.Fatalf("expected examples in %s, but it has none", page)
	}
	return blocks
}

// goOn runs a go command on one file, with the dependencies of this module.
func goOn(t *testing.T, name, source string, args ...string) string {
	t.Helper()
	path := filepath.Join(t.TempDir(), name)
	check(t, os.WriteFile(path, []byte(source), 0o600))
	return run(t, exec.Command("go", append(args, path)...))
}

func TestTheExamplesOfTheManual(t *testing.T) {
	t.Parallel()
	source := "package manual\n" + strings.Join(examples(t, "docs/how-to/use-from-go.md"), "\n")
	printed := goOn(t, "manual_test.go", source, "test", "-vet=all", "-count=1", "-v")
	if tests := strings.Count(source, "\nfunc Test"); tests == 0 || strings.Count(printed, "--- PASS") != tests {
		t.Errorf("expected the manual's tests to pass, but got:\n%s", printed)
	}
}

func TestTheProgramsOfTheReadmeAndTheTutorialCompile(t *testing.T) {
	t.Parallel()
	for _, program := range append(examples(t, "sdks/go/README.md"), examples(t, "docs/tutorial/first-saga-go.md")...) {
		goOn(t, "main.go", program, "vet")
	}
}
