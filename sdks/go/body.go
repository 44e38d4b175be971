package ticketrail

import (
	"bytes"
	"encoding/json"
	"fmt"
	"reflect"
	"strings"
)

// A Codec turns values into bodies and back. See [WithCodec].
type Codec interface {
	// ContentType is the content type of what Marshal returns.
	ContentType() string
	// Marshal encodes a value.
	Marshal(value any) ([]byte, error)
	// Unmarshal decodes a body into the value that target points to.
	Unmarshal(body []byte, target any) error
}

// bodies encodes and decodes with a codec, or as JSON if that is nil.
type bodies struct{ codec Codec }

// encode returns the bytes of a value, and their content type if it is known.
func (b bodies) encode(value any) ([]byte, string, error) {
	switch value := value.(type) {
	case []byte:
		return value, "", nil
	case Payload:
		return value, "", nil
	}
	if b.codec != nil {
		encoded, err := b.codec.Marshal(value)
		if err != nil {
			return nil, "", invalid("expected a value that the codec can write, but %w", err)
		}
		return encoded, b.codec.ContentType(), nil
	}
	var buffer bytes.Buffer
	encoder := json.NewEncoder(&buffer)
	// A repeated saga start must have the same bytes, in whichever language it is made.
	encoder.SetEscapeHTML(false)
	err := encoder.Encode(value)
	if err == nil {
		err = checkEncoded(value, buffer.Bytes())
	}
	if err != nil {
		return nil, "", invalid("expected a value that can be written as JSON, but %w", err)
	}
	return bytes.TrimSuffix(buffer.Bytes(), []byte("\n")), "application/json", nil
}

// encodeOutput is like encode, but nil is no output.
func (b bodies) encodeOutput(value any) ([]byte, error) {
	if v := reflect.ValueOf(value); !v.IsValid() || v.Kind() == reflect.Pointer && v.IsNil() {
		return nil, nil
	}
	encoded, _, err := b.encode(value)
	return encoded, err
}

func (b bodies) decode(body []byte, contentType string, target any) error {
	switch target := target.(type) {
	case *[]byte:
		*target = body
		return nil
	case *Payload:
		*target = b.payload(body)
		return nil
	}
	if b.codec != nil {
		return b.codec.Unmarshal(body, target)
	}
	switch target := target.(type) {
	case *string:
		isText := strings.HasPrefix(strings.ToLower(contentType), "text/")
		if isText || !bytes.HasPrefix(bytes.TrimSpace(body), []byte(`"`)) || json.Unmarshal(body, target) != nil {
			*target = string(body)
		}
	default:
		if err := unmarshalExactly(body, target); err != nil {
			return fmt.Errorf("expected JSON for %s, but %w", strings.TrimPrefix(fmt.Sprintf("%T", target), "*"), err)
		}
	}
	return nil
}
