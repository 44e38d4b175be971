package ticketrail

// encoding/json changes some values without an error. This file finds them.

import (
	"bytes"
	"encoding"
	"encoding/json"
	"errors"
	"fmt"
	"reflect"
	"slices"
	"strconv"
	"strings"
	"unicode/utf8"

	"google.golang.org/protobuf/runtime/protoimpl"
)

var errLossy = errors.New("JSON would change it")

// checkEncoded refuses a value that has not survived its encoding: a string that is not UTF-8, or a struct that has only
// unexported fields.
func checkEncoded(value any, encoded []byte) error {
	// A byte that is not UTF-8 becomes U+FFFD, which is escaped only in a program that is built with GOEXPERIMENT=nojsonv2.
	replaced := bytes.Contains(encoded, []byte("\ufffd")) || bytes.Contains(encoded, []byte(`\ufffd`))
	if !replaced && !bytes.Contains(encoded, []byte("{}")) {
		return nil
	}
	if err := findLoss(reflect.ValueOf(value)); err != nil {
		return fmt.Errorf("%w: %w", errLossy, err)
	}
	return nil
}

func findLoss(v reflect.Value) (err error) {
	if !v.IsValid() || encodesItself(v.Type()) || v.CanAddr() && encodesItself(v.Addr().Type()) {
		return nil
	}
	switch v.Kind() {
	case reflect.String:
		if !utf8.ValidString(v.String()) {
			return errors.New("a string is not UTF-8; send it as a []byte")
		}
	case reflect.Pointer, reflect.Interface:
		return findLoss(v.Elem())
	case reflect.Slice, reflect.Array:
		for i := 0; i < v.Len() && err == nil; i++ {
			err = findLoss(v.Index(i))
		}
	case reflect.Map:
		for entries := v.MapRange(); err == nil && entries.Next(); {
			if err = findLoss(entries.Key()); err == nil {
				err = findLoss(entries.Value())
			}
		}
	case reflect.Struct:
		var exports, hides bool
		if exports, hides, err = findLossInFields(v); hides && !exports {
			return fmt.Errorf("%v has no exported field, and would become {}", v.Type())
		}
	}
	return err
}

// findLossInFields also reports whether the struct, with those that it embeds, has an exported field, and unexported data.
// As in encoding/json, a type that is embedded within itself counts once.
func findLossInFields(v reflect.Value, outer ...reflect.Type) (exports, hides bool, err error) {
	if slices.Contains(outer, v.Type()) {
		return false, false, nil
	}
	for i := 0; i < v.NumField() && err == nil; i++ {
		field, inner := v.Type().Field(i), reflect.Indirect(v.Field(i))
		if field.Anonymous && !inner.IsValid() {
			inner = reflect.Zero(field.Type.Elem())
		}
		name, _, _ := strings.Cut(field.Tag.Get("json"), ",")
		switch isEmbedded := field.Anonymous && inner.Kind() == reflect.Struct; {
		case isEmbedded && inner.Type().PkgPath() == "sync":
			// A mutex is no data.
		case field.Type == reflect.TypeFor[protoimpl.MessageState]():
			// Nor is this part of each protobuf message.
		case name == "-" && (field.IsExported() || field.Anonymous):
			exports = true
		case isEmbedded && name == "":
			var innerExports, innerHides bool
			innerExports, innerHides, err = findLossInFields(inner, append(outer, v.Type())...)
			exports, hides = exports || innerExports, hides || innerHides
		case field.IsExported() || isEmbedded:
			exports, err = true, findLoss(v.Field(i))
		default:
			hides = hides || !v.Field(i).IsZero()
		}
	}
	return exports, hides, err
}

func encodesItself(t reflect.Type) bool {
	// Importing this method's interface from encoding/json/v2 would break builds with GOEXPERIMENT=nojsonv2.
	_, streams := t.MethodByName("MarshalJSONTo")
	return streams || t.Implements(reflect.TypeFor[json.Marshaler]()) ||
		t.Implements(reflect.TypeFor[encoding.TextMarshaler]()) || t.Implements(reflect.TypeFor[encoding.TextAppender]())
}

// unmarshalExactly is like [json.Unmarshal], but an `any` gets a [json.Number] for an integer that a float64 would change, and for
// a number beyond its range.
func unmarshalExactly(body []byte, target any) error {
	if !mayHaveLongInteger(body) || !json.Valid(body) {
		err := json.Unmarshal(body, target)
		if wrong, ok := errors.AsType[*json.UnmarshalTypeError](err); !ok || wrong.Type != reflect.TypeFor[float64]() {
			return err
		}
	}
	decoder := json.NewDecoder(bytes.NewReader(body))
	decoder.UseNumber()
	if err := decoder.Decode(target); err != nil {
		return err
	}
	restoreFloats(reflect.ValueOf(target))
	return nil
}

// mayHaveLongInteger looks for 16 digits that begin neither a string nor the decimals of a fraction.
func mayHaveLongInteger(body []byte) bool {
	run := 0
	for i, b := range body {
		if run++; b < '0' || b > '9' {
			run = 0
		} else if run == 16 && (i < run || body[i-run] != '.' && body[i-run] != '"') {
			return true
		}
	}
	return false
}

// restoreFloats replaces each [json.Number] in an `any` by a float64, if that holds it.
func restoreFloats(v reflect.Value) {
	if v.CanAddr() && v.Addr().Type().Implements(reflect.TypeFor[json.Unmarshaler]()) {
		// It has chosen its own numbers.
		return
	}
	switch v.Kind() {
	case reflect.Interface:
		if !v.CanSet() {
			return
		} else if number, ok := v.Interface().(json.Number); !ok {
			restoreFloats(v.Elem())
		} else if float, err := number.Float64(); err == nil && holds(float, string(number)) {
			v.Set(reflect.ValueOf(float))
		}
	case reflect.Pointer:
		restoreFloats(v.Elem())
	case reflect.Slice, reflect.Array:
		for i := range v.Len() {
			restoreFloats(v.Index(i))
		}
	case reflect.Map:
		for entries := v.MapRange(); v.CanInterface() && entries.Next(); {
			value := reflect.New(v.Type().Elem()).Elem()
			value.Set(entries.Value())
			restoreFloats(value)
			v.SetMapIndex(entries.Key(), value)
		}
	case reflect.Struct:
		for i := range v.NumField() {
			if field := v.Type().Field(i); field.IsExported() || field.Anonymous {
				restoreFloats(v.Field(i))
			}
		}
	}
}

// holds reports whether a float64 stands for a number. It does for any fraction. An integer must be exact, and must be written
// back as the same number: 1<<60 is exact, but a handler that passed it on would send 1152921504606847000, which is 24 more.
func holds(float float64, number string) bool {
	return strings.ContainsAny(number, ".eE") ||
		strconv.FormatFloat(float, 'f', 0, 64) == number && strconv.FormatFloat(float, 'f', -1, 64) == number
}
