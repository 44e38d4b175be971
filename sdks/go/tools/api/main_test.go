package main

import (
	"os"
	"path/filepath"
	"strings"
	"testing"
)

const released = `package shop

const Version = "1"
const Limit = 5

type settings struct{ size int }
type Option func(*settings)
type Inbox interface{ change(*settings) }
type Box[T any] struct{ Item T }
type Order struct {
	ID   string
	note string
}

func (Order) change(*settings)         {}
func (*Order) Cancel(why string) error { return nil }
func (b Box[T]) Open() T               { return b.Item }
func Work[T any](body T, _ ...Option)  {}
`

func recordOf(t *testing.T, source string) string {
	t.Helper()
	dir := t.TempDir()
	for name, text := range map[string]string{"go.mod": "module example.com/shop\ngo 1.27\n", "shop.go": source} {
		if err := os.WriteFile(filepath.Join(dir, name), []byte(text), 0o600); err != nil {
			t.Fatal(err)
		}
	}
	recorded, err := record(dir)
	if err != nil {
		t.Fatal(err)
	}
	return recorded
}

func TestWhichChangesBreakTheAPI(t *testing.T) {
	baseline := recordOf(t, released)
	for _, c := range []struct{ old, new, want string }{
		{"func Work", "func work", "Work: removed"},
		{"why string", "why string, now bool", "Cancel: changed"},
		{"Work[T any]", "Work[T comparable]", "Work: changed"},
		{") Cancel", ") cancel", "Cancel: removed"},
		{"ID   string", "", "Order.ID: removed"},
		{"ID   string", "ID int", "Order.ID: changed"},
		{"note string", "note []string", "comparable"},
		{"(Order) change", "(Order) alter", "no longer implements"},
		{"Limit = 5", "Limit = 6", "Limit: value changed"},
		{"ID   string", "ID, Item string", ""},
		{"const Limit", "func Added() {}\nconst Limit", ""},
		{"size int", "sizes []int", ""},
		{`"1"`, `"2"`, ""},
	} {
		changes, err := incompatibleChanges(baseline, recordOf(t, strings.Replace(released, c.old, c.new, 1)))
		if got := strings.Join(changes, "\n"); err != nil || !strings.Contains(got, c.want) || (got == "") != (c.want == "") {
			t.Errorf("%q to %q: expected %q, but got %q and the error %v", c.old, c.new, c.want, got, err)
		}
	}
	if _, err := incompatibleChanges("", baseline); err == nil {
		t.Error("expected an error for an empty baseline, but got none")
	}
}
