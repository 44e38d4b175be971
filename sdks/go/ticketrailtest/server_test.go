//go:build unix

package ticketrailtest

import (
	"cmp"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"
)

func TestAnOldRailIsStartedWithServe(t *testing.T) {
	old := filepath.Join(t.TempDir(), "rail")
	script := fmt.Sprintf("#!/bin/sh\ncase $1 in --version) echo rail 0.2.0;; dev) exit 2;; *) exec '%s' \"$@\";; esac\n",
		cmp.Or(os.Getenv("TICKETRAIL_TEST_RAIL_BIN"), "rail"))
	definitions := filepath.Join(t.TempDir(), "queues.json")
	for path, text := range map[string]string{old: script, definitions: `{"queues": {"orders": {}}}`} {
		if err := os.WriteFile(path, []byte(text), 0o700); err != nil {
			t.Fatal(err)
		}
	}
	t.Setenv("TICKETRAIL_TEST_RAIL_BIN", old)
	server := StartServer(t)
	server.ApplyFile(definitions)
	if listed := server.Rail("queue", "ls"); !strings.Contains(listed, "orders") {
		t.Errorf("expected the queue of the file, but got %s", listed)
	}
}
