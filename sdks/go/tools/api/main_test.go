package main

import (
	"os"
	"path/filepath"
	"testing"
)

const source = `package shop

import "context"

const Version = "1"
const Limit = 5

var Default Order

type settings struct{ Size int }
type Option func(*settings)
type Inbox interface {
	Close()
	change(*settings)
}
type Box[T any] struct{ Items []T }
type Order struct {
	ID   string
	note string
	settings
}

func (Order) change(*settings)                  {}
func (*Order) Cancel(ctx context.Context) error { return nil }
func (b Box[T]) Open() T                        { return b.Items[0] }
func Work[T any](body T, _ ...Option)           {}
`

const want = `package example.com/shop
type Box[T any] struct, not comparable
field Box.Items []T
method (Box) Open() T
var Default Order
type Inbox interface, sealed
method (Inbox) Close()
const Limit untyped int = 5
type Option func(*settings)
type Order struct
field Order.ID string
field Order.Size int
method (*Order) Cancel(ctx context.Context) error
const Version untyped string
func Work[T any](body T, _ ...Option)
`

func TestTheRecordHasOnlyWhatOtherModulesCanUse(t *testing.T) {
	dir := t.TempDir()
	for name, text := range map[string]string{
		"go.mod":             "module example.com/shop\ngo 1.27\n",
		"shop.go":            source,
		"internal/hidden.go": "package internal\nfunc Hidden() {}\n",
		"command/main.go":    "package main\nfunc Hidden() {}\nfunc main() {}\n",
	} {
		path := filepath.Join(dir, name)
		if err := os.MkdirAll(filepath.Dir(path), 0o700); err != nil {
			t.Fatal(err)
		}
		if err := os.WriteFile(path, []byte(text), 0o600); err != nil {
			t.Fatal(err)
		}
	}
	if got, err := record(dir); err != nil || got != want {
		t.Errorf("expected:\n%s\nbut got the error %v and:\n%s", want, err, got)
	}
}
