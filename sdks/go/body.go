package ticketrail

import (
	"bytes"
	"encoding/json"
	"fmt"
	"reflect"
	"strings"
)

// A Payload is an encoded body or output. Like a []byte, it is sent as it is.
type Payload []byte

// Decode stores the payload in the value that target points to, as a handler's body is decoded. An empty payload, such as
// the output of a step that has none, leaves the value unchanged.
//
// A handler can return the error as it is. It asks for a retry, because the handler may have had an effect by then.
func (p Payload) Decode(target any) error {
	if len(p) == 0 {
		return nil
	}
	if err := decode(p, "", target); err != nil {
		return Retry("DECODE", err)
	}
	return nil
}

// encode returns the bytes of a value, and their content type if it is known.
func encode(value any) ([]byte, string, error) {
	switch value := value.(type) {
	case []byte:
		return value, "", nil
	case Payload:
		return value, "", nil
	}
	var buffer bytes.Buffer
	encoder := json.NewEncoder(&buffer)
	// A repeated saga start must have the same bytes, in whichever language it is made.
	encoder.SetEscapeHTML(false)
	if err := encoder.Encode(value); err != nil {
		return nil, "", invalid("expected a value that can be written as JSON, but %w", err)
	}
	return bytes.TrimSuffix(buffer.Bytes(), []byte("\n")), "application/json", nil
}

// encodeOutput is like encode, but nil is no output.
func encodeOutput(value any) ([]byte, error) {
	if v := reflect.ValueOf(value); !v.IsValid() || v.Kind() == reflect.Pointer && v.IsNil() {
		return nil, nil
	}
	encoded, _, err := encode(value)
	return encoded, err
}

func decode(body []byte, contentType string, target any) error {
	switch target := target.(type) {
	case *[]byte:
		*target = body
	case *Payload:
		*target = body
	case *string:
		isText := strings.HasPrefix(strings.ToLower(contentType), "text/")
		if isText || !bytes.HasPrefix(bytes.TrimSpace(body), []byte(`"`)) || json.Unmarshal(body, target) != nil {
			*target = string(body)
		}
	default:
		if err := json.Unmarshal(body, target); err != nil {
			return fmt.Errorf("expected JSON for %s, but %w", strings.TrimPrefix(fmt.Sprintf("%T", target), "*"), err)
		}
	}
	return nil
}
