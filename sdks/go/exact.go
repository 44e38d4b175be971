package ticketrail

// encoding/json changes some values without an error. This file finds them.

import (
	"bytes"
	"encoding"
	"encoding/json"
	"errors"
	"fmt"
	"reflect"
	"strconv"
	"strings"
	"unicode/utf8"
)

var errLossy = errors.New("JSON would change it")

// checkEncoded refuses a value that has not survived its encoding: a string that is not UTF-8, or a struct that has only
// unexported fields.
func checkEncoded(value any, encoded []byte) error {
	if !bytes.Contains(encoded, []byte("{}")) && !bytes.Contains(encoded, []byte(`\ufffd`)) {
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
		return findLossInFields(v, true)
	}
	return err
}

func findLossInFields(v reflect.Value, needsExported bool) (err error) {
	for i := 0; i < v.NumField() && err == nil; i++ {
		field := v.Type().Field(i)
		needsExported = needsExported && !field.IsExported() && !field.Anonymous
		if inner := reflect.Indirect(v.Field(i)); field.Tag.Get("json") == "-" {
			continue
		} else if field.Anonymous && inner.Kind() == reflect.Struct {
			// An embedded mutex, for one, is not meant to be sent.
			err = findLossInFields(inner, false)
		} else if field.IsExported() {
			err = findLoss(v.Field(i))
		}
	}
	if needsExported && !v.IsZero() {
		return fmt.Errorf("%v has no exported field, and would become {}", v.Type())
	}
	return err
}

func encodesItself(t reflect.Type) bool {
	return t.Implements(reflect.TypeFor[json.Marshaler]()) || t.Implements(reflect.TypeFor[encoding.TextMarshaler]())
}

// unmarshalExactly is like [json.Unmarshal], but an `any` gets a [json.Number] for an integer that a float64 would change, and for
// a number beyond its range.
func unmarshalExactly(body []byte, target any) error {
	if !mayHaveLongInteger(body) || !json.Valid(body) {
		err := json.Unmarshal(body, target)
		if wrong := (*json.UnmarshalTypeError)(nil); !errors.As(err, &wrong) || wrong.Type != reflect.TypeFor[float64]() {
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
