package main

import (
	"fmt"
	"go/types"
	"maps"
	"regexp"
	"slices"
	"strings"
)

// A stub collects the declarations of a package that other packages can depend on.
type stub struct {
	pkg          *types.Package
	imports      map[string]bool
	declarations map[string]string
	// The private methods of interfaces. They decide which types implement them.
	sealing map[string]bool
}

var markedName = regexp.MustCompile(`\x00\.([\pL\pN_]+)`)

func stubOf(pkg *types.Package) string {
	s := &stub{pkg: pkg, imports: map[string]bool{}, declarations: map[string]string{}, sealing: map[string]bool{}}
	for _, name := range pkg.Scope().Names() {
		if kind, ok := pkg.Scope().Lookup(name).Type().Underlying().(*types.Interface); ok {
			for method := range kind.Methods() {
				s.sealing[method.Name()] = !method.Exported()
			}
		}
	}
	for _, name := range pkg.Scope().Names() {
		if pkg.Scope().Lookup(name).Exported() {
			s.add(name)
		}
	}
	text := "package " + pkg.Name() + "\n\n"
	for _, line := range slices.Sorted(maps.Keys(s.imports)) {
		text += line
	}
	for _, name := range slices.Sorted(maps.Keys(s.declarations)) {
		text += "\n" + s.declarations[name]
	}
	return text
}

// add declares a name, and all types of the package that its declaration mentions.
func (s *stub) add(name string) {
	object := s.pkg.Scope().Lookup(name)
	if _, done := s.declarations[name]; done || object == nil {
		return
	}
	marked := s.declare(object)
	s.declarations[name] = markedName.ReplaceAllString(marked, "$1") + "\n"
	for _, mention := range markedName.FindAllStringSubmatch(marked, -1) {
		s.add(mention[1])
	}
}

// print writes a type as source. It marks the names of this package for add.
func (s *stub) print(kind types.Type) string {
	return types.TypeString(kind, func(other *types.Package) string {
		if other == s.pkg {
			return "\x00"
		}
		s.imports[fmt.Sprintf("import %s %q\n", other.Name(), other.Path())] = true
		return other.Name()
	})
}

func (s *stub) signature(function types.Object) string {
	return function.Name() + strings.TrimPrefix(s.print(function.Type()), "func")
}

func (s *stub) declare(object types.Object) string {
	name := object.Name()
	switch object := object.(type) {
	case *types.Const:
		value := object.Val().ExactString()
		if name == "Version" {
			// Every release changes it.
			value = `""`
		}
		if basic, ok := object.Type().(*types.Basic); ok && basic.Info()&types.IsUntyped != 0 {
			return "const " + name + " = " + value
		}
		return "const " + name + " " + s.print(object.Type()) + " = " + value
	case *types.Var:
		return "var " + name + " " + s.print(object.Type())
	case *types.Func:
		return "func " + s.signature(object) + " {}"
	}
	if alias, ok := object.Type().(*types.Alias); ok {
		return "type " + s.print(alias) + " = " + s.print(alias.Rhs())
	}
	named := object.Type().(*types.Named)
	var methods []string
	for method := range named.Methods() {
		receiver := "\nfunc (" + s.print(method.Signature().Recv().Type()) + ") "
		if method.Exported() {
			methods = append(methods, receiver+s.signature(method)+" {}")
		} else if s.sealing[method.Name()] {
			methods = append(methods, receiver+method.Name()+"() {}")
		}
	}
	slices.Sort(methods)
	return "type " + s.print(named) + " " + s.underlying(named) + strings.Join(methods, "")
}

// underlying leaves out private fields, and the signatures of private methods.
func (s *stub) underlying(named *types.Named) string {
	var lines string
	switch kind := named.Underlying().(type) {
	case *types.Struct:
		for field := range kind.Fields() {
			if field.Embedded() {
				lines += "\t" + s.print(field.Type()) + "\n"
			} else if field.Exported() {
				lines += "\t" + field.Name() + " " + s.print(field.Type()) + "\n"
			}
		}
		if named.Obj().Exported() && !types.Comparable(named) {
			lines += "\t_ func() // not comparable\n"
		}
		return "struct {\n" + lines + "}"
	case *types.Interface:
		if !kind.IsMethodSet() {
			break
		}
		for method := range kind.Methods() {
			if method.Exported() {
				lines += "\t" + s.signature(method) + "\n"
			} else {
				lines += "\t" + method.Name() + "()\n"
			}
		}
		return "interface {\n" + lines + "}"
	}
	return s.print(named.Underlying())
}
