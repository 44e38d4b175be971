package ticketrail

import (
	"fmt"
	"reflect"
)

// The types that stand for changes. As part of an output they would be encoded as data, and the changes would not be made.
var commitTypes = map[reflect.Type]bool{
	reflect.TypeFor[Result](): true, reflect.TypeFor[Commit](): true, reflect.TypeFor[Enqueue](): true,
	reflect.TypeFor[Publish](): true, reflect.TypeFor[Start](): true, reflect.TypeFor[Signal](): true,
	reflect.TypeFor[Cancel](): true,
}

// checkOutput refuses an output that is a commit or a part of one, or has one at any depth.
func checkOutput(output any) error {
	if found := (visited{}).findCommit(reflect.ValueOf(output)); found != nil {
		return fmt.Errorf("expected data as the output, but it has a %v, whose changes would not be made; "+
			"return one Commit, by itself or as the Commit of a Result", found)
	}
	return nil
}

// visited has the pointers, maps and slices that a search has followed, because a value can contain itself.
type visited map[reference]bool

type reference struct {
	kind    reflect.Type
	address uintptr
	length  int
}

func (seen visited) isNew(v reflect.Value) bool {
	key := reference{kind: v.Type(), address: v.Pointer()}
	if v.Kind() == reflect.Slice {
		key.length = v.Len()
	}
	before := seen[key]
	seen[key] = true
	return !before
}

// findCommit leaves unexported fields alone: they are not sent, and another goroutine may be changing them.
func (seen visited) findCommit(v reflect.Value) (found reflect.Type) {
	switch v.Kind() {
	case reflect.Pointer, reflect.Map, reflect.Slice:
		if !canHoldStruct(v.Type().Elem()) || !seen.isNew(v) {
			return nil
		}
	}
	switch v.Kind() {
	case reflect.Pointer, reflect.Interface:
		return seen.findCommit(v.Elem())
	case reflect.Slice, reflect.Array:
		for i := 0; i < v.Len() && found == nil; i++ {
			found = seen.findCommit(v.Index(i))
		}
	case reflect.Map:
		for entries := v.MapRange(); found == nil && entries.Next(); {
			found = seen.findCommit(entries.Value())
		}
	case reflect.Struct:
		if commitTypes[v.Type()] {
			return v.Type()
		}
		for i := 0; i < v.NumField() && found == nil; i++ {
			if field := v.Type().Field(i); field.IsExported() || field.Anonymous {
				found = seen.findCommit(v.Field(i))
			}
		}
	}
	return found
}

func canHoldStruct(t reflect.Type) bool {
	switch t.Kind() {
	case reflect.Struct, reflect.Interface, reflect.Pointer, reflect.Map, reflect.Slice, reflect.Array:
		return true
	}
	return false
}
