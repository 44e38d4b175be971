// Api prints the public names of the module in the current folder, in a stable order.
package main

import (
	"bytes"
	"fmt"
	"go/importer"
	"go/token"
	"go/types"
	"io"
	"log"
	"os"
	"os/exec"
	"slices"
	"strings"
)

func main() {
	log.SetFlags(0)
	text, err := record(".")
	if err == nil {
		_, err = fmt.Print(text)
	}
	if err != nil {
		log.Fatal(err)
	}
}

// record lists all packages of a module that other modules can import.
func record(dir string) (string, error) {
	var stderr bytes.Buffer
	list := exec.Command("go", "list", "-export", "-f", `{{if ne .Name "main"}}{{.ImportPath}} {{.Export}}{{end}}`, "./...")
	list.Dir, list.Stderr = dir, &stderr
	listed, err := list.Output()
	if err != nil {
		return "", fmt.Errorf("go list: %w\n%s", err, &stderr)
	}
	var sections []string
	for line := range strings.Lines(string(listed)) {
		path, export, _ := strings.Cut(strings.TrimSpace(line), " ")
		if slices.Contains(strings.Split(path, "/"), "internal") {
			continue
		}
		open := func(string) (io.ReadCloser, error) { return os.Open(export) }
		pkg, err := importer.ForCompiler(token.NewFileSet(), "gc", open).Import(path)
		if err != nil {
			return "", err
		}
		lines := []string{"package " + path}
		for _, name := range pkg.Scope().Names() {
			if token.IsExported(name) {
				lines = append(lines, printer{pkg}.declare(pkg.Scope().Lookup(name))...)
			}
		}
		sections = append(sections, strings.Join(lines, "\n")+"\n")
	}
	return strings.Join(sections, "\n"), nil
}

// A printer writes types as the source of one package names them.
type printer struct{ pkg *types.Package }

func (p printer) qualify(other *types.Package) string {
	if other == p.pkg {
		return ""
	}
	return other.Name()
}

func (p printer) print(kind types.Type) string { return types.TypeString(kind, p.qualify) }

// declare returns a line for the object, and one for each of its public fields and methods.
func (p printer) declare(object types.Object) []string {
	// Every release changes the value of Version.
	if constant, ok := object.(*types.Const); ok && object.Name() != "Version" {
		return []string{types.ObjectString(object, p.qualify) + " = " + constant.Val().ExactString()}
	}
	named, isNamed := object.Type().(*types.Named)
	if !isNamed || named.Obj() != object {
		return []string{types.ObjectString(object, p.qualify)}
	}
	underlying, receiver := p.print(named.Underlying()), types.Type(types.NewPointer(named))
	var members []string
	switch kind := named.Underlying().(type) {
	case *types.Struct:
		underlying, members = "struct", p.fields(object.Name(), kind)
		if !types.Comparable(named) {
			underlying += ", not comparable"
		}
	case *types.Interface:
		if receiver = named; kind.IsMethodSet() {
			underlying = "interface"
		}
		if slices.ContainsFunc(slices.Collect(kind.Methods()), func(method *types.Func) bool { return !method.Exported() }) {
			underlying += ", sealed"
		}
	}
	for selection := range types.NewMethodSet(receiver).Methods() {
		if method := selection.Obj(); method.Exported() {
			owner := object.Name()
			if types.NewMethodSet(named).Lookup(p.pkg, method.Name()) == nil {
				owner = "*" + owner
			}
			members = append(members, "method ("+owner+") "+method.Name()+strings.TrimPrefix(p.print(method.Type()), "func"))
		}
	}
	return append([]string{"type " + p.print(named) + " " + underlying}, members...)
}

// fields includes those that an embedded private struct promotes.
func (p printer) fields(owner string, kind *types.Struct) (lines []string) {
	for field := range kind.Fields() {
		if field.Exported() {
			lines = append(lines, "field "+owner+"."+field.Name()+" "+p.print(field.Type()))
		} else if embedded, ok := field.Type().Underlying().(*types.Struct); ok && field.Embedded() {
			lines = append(lines, p.fields(owner, embedded)...)
		}
	}
	return lines
}
