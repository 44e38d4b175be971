package ticketrail

import (
	"bytes"
	"reflect"
	"runtime"
	"sync"
	"weak"
)

// A Payload is an encoded body or output. Like a []byte, it is sent as it is.
type Payload []byte

// Decode stores the payload in the value that target points to, as a handler's body is decoded: with the [Codec] of the client that
// has received it, or else as JSON. An empty payload, such as the output of a step that has none, leaves the value unchanged.
//
// A handler can return the error as it is. It asks for a retry, because the handler may have had an effect by then.
func (p Payload) Decode(target any) error {
	if len(p) == 0 {
		return nil
	}
	if err := p.bodies().decode(p, "", target); err != nil {
		return Retry("DECODE", err)
	}
	return nil
}

// payloadCodecs maps the address of each live payload that has a codec to its *payloadCodec. A slice has no room for one.
var payloadCodecs sync.Map

type payloadCodec struct {
	start weak.Pointer[byte] // tells the payload from a later one at the same address
	codec Codec
}

// payload returns encoded as a payload that b decodes. With a codec it is a copy, so that its address is its own.
func (b bodies) payload(encoded []byte) Payload {
	if b.codec == nil || len(encoded) == 0 {
		return encoded
	}
	p := Payload(bytes.Clone(encoded))
	address, entry := reflect.ValueOf(p).Pointer(), &payloadCodec{weak.Make(&p[0]), b.codec}
	payloadCodecs.Store(address, entry)
	runtime.AddCleanup(&p[0], func(entry *payloadCodec) { payloadCodecs.CompareAndDelete(address, entry) }, entry)
	return p
}

func (p Payload) bodies() bodies {
	found, _ := payloadCodecs.Load(reflect.ValueOf(p).Pointer())
	if entry, ok := found.(*payloadCodec); ok && len(p) > 0 && entry.start.Value() == &p[0] {
		return bodies{entry.codec}
	}
	return bodies{}
}

func (p Payload) clone() Payload {
	if b := p.bodies(); b.codec != nil {
		return b.payload(p)
	}
	return bytes.Clone(p)
}
