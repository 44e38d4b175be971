package ticketrail

import (
	"encoding/json"
	"encoding/json/jsontext"
	jsonv2 "encoding/json/v2"
	"errors"
	"fmt"
	"math/big"
	"strings"
	"sync"
	"syscall"
	"testing"
	"time"

	"google.golang.org/protobuf/types/known/emptypb"
)

func TestAValueThatJSONWouldChangeIsRefused(t *testing.T) {
	type hidden struct{ cents int }
	type locked struct {
		sync.Mutex
		At    time.Time
		Empty struct{}
		Raw   json.RawMessage
	}
	type tagged struct {
		hidden `json:"price"`
	}
	type node struct {
		*node
		*locked
		Empty struct{}
	}
	reply := &emptypb.Empty{}
	reply.Reset()
	same(t, "an empty protobuf message", checkEncoded(reply, []byte("{}")), nil)
	cycle := &node{}
	cycle.node, cycle.locked = cycle, nil
	same(t, "a struct that embeds itself", checkEncoded(cycle, []byte("{}")), nil)
	type guarded struct {
		*sync.Mutex
		cents int
	}
	for _, value := range []any{
		hidden{7}, []any{&hidden{7}}, map[string]string{"name": "a\xffb"}, *big.NewInt(7), &guarded{cents: 7}, struct{ hidden }{hidden{7}},
		tagged{hidden{7}},
	} {
		_, _, err := bodies{}.encode(value)
		same(t, fmt.Sprintf("%T is refused", value), err != nil, true)
	}
	_, _, err := bodies{}.encode(&locked{At: time.Now(), Raw: []byte(`"\ufffd"`)})
	same(t, "an ordinary value", err, nil)
}

func TestOnlyAStringThatIsNotUTF8IsRefusedForAReplacementCharacter(t *testing.T) {
	type quoted struct {
		Name string `json:",string"`
	}
	for text, refused := range map[string]bool{"a\xffb": true, "a\ufffdb": false} {
		for _, value := range []any{text, map[string]int{text: 1}, quoted{text}} {
			_, _, err := bodies{}.encode(value)
			same(t, fmt.Sprintf("%#v is refused", value), errors.Is(err, errLossy), refused)
		}
	}
}

type streamedPrice struct{ cents int64 }

func (p streamedPrice) MarshalJSONTo(encoder *jsontext.Encoder) error {
	return encoder.WriteToken(jsontext.Int(p.cents))
}

type appendedPrice struct{ cents int64 }

func (p *appendedPrice) AppendText(text []byte) ([]byte, error) {
	return fmt.Append(text, p.cents), nil
}

func TestATypeThatEncodesItselfNeedsNoExportedField(t *testing.T) {
	encoded, _, err := bodies{}.encode([]any{streamedPrice{7}, &appendedPrice{8}, struct{}{}})
	same(t, "the error", err, nil)
	same(t, "the body", string(encoded), `[7,"8",{}]`)
	_, _, err = bodies{}.encode(appendedPrice{8})
	same(t, "a value whose method needs a pointer is refused", errors.Is(err, errLossy), true)
}

func TestOnlyAnIntegerThatAFloatWouldChangeIsNoFloat(t *testing.T) {
	var order struct{ Lines map[string]any }
	body := `{"Lines": {"id": 9007199254740993, "amounts": [1.000000000000000001, 0.10000000000000001, 2]}}`
	same(t, "the error", bodies{}.decode([]byte(body), "", &order), nil)
	same(t, "the numbers", order.Lines, map[string]any{
		"id": json.Number("9007199254740993"), "amounts": []any{1.0, 0.1, 2.0},
	})
}

func TestAnUntypedIntegerIsAFloatWhereverThatReadsAndWritesItExactly(t *testing.T) {
	for digits, want := range map[string]any{
		"9007199254740992":       float64(1 << 53),
		"-9007199254740994":      float64(-1<<53 - 2),
		"1700000000000000000":    1.7e18,
		"1000000000000000000000": 1e21,
		// A float64 would read the first two as other numbers, and write the last two as others.
		"9007199254740993":     json.Number("9007199254740993"),
		"1152921504606847000":  json.Number("1152921504606847000"),
		"1152921504606846976":  json.Number("1152921504606846976"),
		"-9223372036854775808": json.Number("-9223372036854775808"),
	} {
		var read any
		same(t, "the error", bodies{}.decode([]byte(digits), "", &read), nil)
		same(t, digits, read, want)
		written, _, err := bodies{}.encode(read)
		same(t, "the error", err, nil)
		number, _ := new(big.Rat).SetString(string(written))
		same(t, "what is written back", number.RatString(), digits)
	}
}

// ownNumbers keeps every number as it is written.
type ownNumbers struct{ Value any }

func (o *ownNumbers) UnmarshalJSON(number []byte) error {
	o.Value = json.Number(number)
	return nil
}

func TestATypeThatDecodesItselfKeepsItsNumbers(t *testing.T) {
	var order struct{ Price ownNumbers }
	same(t, "the error", bodies{}.decode([]byte(`{"Price": 19.90, "id": 9007199254740993}`), "", &order), nil)
	same(t, "the price", order.Price.Value, json.Number("19.90"))
}

// streamedList leaves its numbers to the decoder that it is given.
type streamedList struct{ Values []any }

func (l *streamedList) UnmarshalJSONFrom(decoder *jsontext.Decoder) error {
	return jsonv2.UnmarshalDecode(decoder, &l.Values)
}

func TestATypeThatUsesTheSDKsDecoderGetsItsNumbers(t *testing.T) {
	var list streamedList
	same(t, "the error", bodies{}.decode([]byte(`[2, 9007199254740993]`), "", &list), nil)
	same(t, "the numbers", list.Values, []any{2.0, json.Number("9007199254740993")})
}

type shouting struct{}

func (shouting) ContentType() string { return "text/x-loud" }

func (shouting) Marshal(value any) ([]byte, error) {
	return []byte(strings.ToUpper(value.(string))), nil
}

func (shouting) Unmarshal(body []byte, target any) error {
	*target.(*string) = strings.ToLower(string(body))
	return nil
}

func TestACodecReplacesJSON(t *testing.T) {
	own := bodies{shouting{}}
	encoded, contentType, _ := own.encode("tea")
	var decoded string
	same(t, "the error", own.decode(encoded, contentType, &decoded), nil)
	same(t, "both ways", []string{string(encoded), contentType, decoded}, []string{"TEA", "text/x-loud", "tea"})
}

func TestALongErrorKeepsItsRootCause(t *testing.T) {
	f := describe(fmt.Errorf("%s: %w", strings.Repeat("x", 600), syscall.ECONNREFUSED))
	same(t, "code and end", []any{f.code, strings.HasSuffix(f.text, ": connection refused")}, []any{"ECONNREFUSED", true})
	final := Permanent("NO", errors.New("no"))
	same(t, "a group of permanent errors", describe(errors.Join(final, NoEffect("NEVER", nil))).kind, kindPermanent)
}
