package ticketrailtest

import (
	"os"
	"path/filepath"
	"strings"
	"testing"
)

func TestApplyFileStoresItsDefinitions(t *testing.T) {
	t.Parallel()
	definitions := filepath.Join(t.TempDir(), "queues.json")
	if err := os.WriteFile(definitions, []byte(`{"queues": {"orders": {}}}`), 0o600); err != nil {
		t.Fatal(err)
	}
	server := StartServer(t)
	server.ApplyFile(definitions)
	if listed := server.Rail("queue", "ls"); !strings.Contains(listed, "orders") {
		t.Errorf("expected the queue of the file, but got %s", listed)
	}
}
