// Api records the public API of the module in the current folder, and compares it with earlier records.
//
// The comparison is that of apidiff. Its own records are the compiler's export data, which holds all private types and which
// only the next few releases of Go can read. So a record here is Go source: the public declarations, with empty bodies.
package main

import (
	"bytes"
	"errors"
	"fmt"
	"go/ast"
	"go/importer"
	"go/parser"
	"go/token"
	"go/types"
	"io"
	"io/fs"
	"log"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"

	"golang.org/x/exp/apidiff"
)

const (
	recordFile = "go.txt"
	// Each package of a record begins with this and its path.
	packageMark = "// Package: "
)

func main() {
	log.SetFlags(0)
	if len(os.Args) < 3 || os.Args[1] != "check" && (os.Args[1] != "record" || len(os.Args) != 3) {
		log.Fatal("usage: api record DIR | api check DIR...")
	}
	current, err := record(".")
	if err != nil {
		log.Fatal(err)
	}
	if os.Args[1] == "record" {
		if err := os.WriteFile(filepath.Join(os.Args[2], recordFile), []byte(current), 0o644); err != nil {
			log.Fatal(err)
		}
		return
	}
	broken := false
	for _, dir := range os.Args[2:] {
		path := filepath.Join(dir, recordFile)
		released, err := os.ReadFile(path)
		if errors.Is(err, fs.ErrNotExist) {
			continue
		} else if err != nil {
			log.Fatal(err)
		}
		changes, err := incompatibleChanges(string(released), current)
		if err != nil {
			log.Fatalf("expected a baseline in %s, but %v", path, err)
		}
		for _, change := range changes {
			fmt.Printf("%s: %s\n", path, change)
			broken = true
		}
	}
	if broken {
		os.Exit(1)
	}
}

// record returns the stubs of all packages in a module that other modules can import.
func record(dir string) (string, error) {
	listed, err := goList(dir, "-f", `{{if ne .Name "main"}}{{.ImportPath}}{{end}}`, "./...")
	if err != nil {
		return "", err
	}
	compiled := compiledPackages(token.NewFileSet(), dir)
	var stubs []string
	for _, path := range strings.Fields(listed) {
		if slices.Contains(strings.Split(path, "/"), "internal") {
			continue
		}
		pkg, err := compiled.Import(path)
		if err != nil {
			return "", err
		}
		stubs = append(stubs, packageMark+path+"\n"+stubOf(pkg))
	}
	return strings.Join(stubs, "\n"), nil
}

func incompatibleChanges(released, current string) (changes []string, err error) {
	files := token.NewFileSet()
	compiled := compiledPackages(files, ".")
	before, err := load(released, files, compiled)
	if err != nil {
		return nil, err
	}
	after, err := load(current, files, compiled)
	if err != nil {
		return nil, err
	}
	for _, change := range apidiff.ModuleChanges(before, after).Changes {
		if !change.Compatible {
			changes = append(changes, change.Message)
		}
	}
	slices.Sort(changes)
	return changes, nil
}

// A loader type-checks the stubs of one record. They import each other, and take all other packages from the compiler.
type loader struct {
	files    *token.FileSet
	compiled types.Importer
	stubs    map[string]string
	loaded   map[string]*types.Package
}

func load(record string, files *token.FileSet, compiled types.Importer) (*apidiff.Module, error) {
	l := &loader{files: files, compiled: compiled, stubs: map[string]string{}, loaded: map[string]*types.Package{}}
	var paths []string
	for _, section := range strings.Split(record, packageMark)[1:] {
		path, stub, _ := strings.Cut(section, "\n")
		paths, l.stubs[path] = append(paths, path), stub
	}
	if len(paths) == 0 {
		return nil, errors.New("it has no package")
	}
	module := &apidiff.Module{Path: paths[0]}
	for _, path := range paths {
		pkg, err := l.Import(path)
		if err != nil {
			return nil, err
		}
		module.Packages = append(module.Packages, pkg)
	}
	return module, nil
}

func (l *loader) Import(path string) (*types.Package, error) {
	stub, recorded := l.stubs[path]
	if !recorded {
		return l.compiled.Import(path)
	}
	if l.loaded[path] == nil {
		file, err := parser.ParseFile(l.files, path, stub, 0)
		if err != nil {
			return nil, err
		}
		config := types.Config{Importer: l, IgnoreFuncBodies: true}
		if l.loaded[path], err = config.Check(path, l.files, []*ast.File{file}, nil); err != nil {
			return nil, err
		}
	}
	return l.loaded[path], nil
}

func compiledPackages(files *token.FileSet, dir string) types.Importer {
	return importer.ForCompiler(files, "gc", func(path string) (io.ReadCloser, error) {
		export, err := goList(dir, "-export", "-f", "{{.Export}}", path)
		if err != nil {
			return nil, err
		}
		return os.Open(strings.TrimSpace(export))
	})
}

func goList(dir string, args ...string) (string, error) {
	var stderr bytes.Buffer
	command := exec.Command("go", append([]string{"list"}, args...)...)
	command.Dir, command.Stderr = dir, &stderr
	stdout, err := command.Output()
	if err != nil {
		return "", fmt.Errorf("go list: %w\n%s", err, &stderr)
	}
	return string(stdout), nil
}
