package ticketrail

import (
	"bytes"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"reflect"
	"strings"
	"testing"
	"time"

	"google.golang.org/protobuf/encoding/protowire"
	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/reflect/protoreflect"
	"google.golang.org/protobuf/reflect/protoregistry"

	"github.com/ticketrail/ticketrail/sdks/go/internal/wire"
)

func same(t *testing.T, what string, got, want any) {
	t.Helper()
	if !reflect.DeepEqual(got, want) {
		t.Errorf("%s: expected %+v, but got %+v", what, want, got)
	}
}

func tempFile(t *testing.T, content string) string {
	path := filepath.Join(t.TempDir(), "file")
	if err := os.WriteFile(path, []byte(content), 0o600); err != nil {
		t.Fatal(err)
	}
	return path
}

func TestNamesOfPublicStubsAreLeftFree(t *testing.T) {
	var own []string
	protoregistry.GlobalFiles.RangeFiles(func(file protoreflect.FileDescriptor) bool {
		if strings.Contains(file.Path()+string(file.Package()), "ticketrail") {
			own = append(own, file.Path(), string(file.Package()))
		}
		return true
	})
	same(t, "registered files and packages", own, []string{"ticketrail/gosdk/wire.proto", "ticketrail.gosdk.wire"})
}

func TestAddresses(t *testing.T) {
	for address, want := range map[string]string{
		"rail": "rail:50000", " rail:7 ": "rail:7", "https://rail/": "rail:443", "http://[::1]:7": "[::1]:7",
		"[::1]": "[::1]:50000", "": "", "::1": "", "rail:0": "", "rail:70000": "", "rail:x": "",
		"ftp://rail": "", "rail:7/path": "", "me@rail:7": "", "a b": "",
	} {
		_, host, err := parseAddress(address)
		same(t, address, []any{host, err != nil}, []any{want, want == ""})
	}
}

func TestWrongSettingsAreNamed(t *testing.T) {
	missing, text := filepath.Join(t.TempDir(), "missing"), tempFile(t, "text")
	for want, options := range map[string][]ClientOption{
		"at least one address":        {WithAddresses()},
		"an address with https://":    {WithAddresses("https://127.0.0.1:1", "http://127.0.0.1:2")},
		"a CA certificate in the":     {WithCAFile(missing)},
		"a CA certificate in PEM":     {WithCAFile(text)},
		"the key of the client":       {WithCertificate(text, "none")},
		"a client certificate and":    {WithCertificate(text, text)},
		"a token of printable ASCII":  {WithToken("secret\nsecret")},
		"a token in the file":         {WithTokenFile(tempFile(t, "\n"))},
		"a call timeout above 0 and ": {WithCallTimeout(time.Hour)},
	} {
		_, err := NewClient(append(options, WithoutEnvironment())...)
		if text := fmt.Sprint(err); !strings.Contains(text, "expected "+want) || strings.Contains(text, "secret") {
			t.Errorf("expected an error about %s, but got %v", want, err)
		}
	}
}

func TestAnEmptySettingIsRefused(t *testing.T) {
	for _, name := range []string{"ADDR", "NAMESPACE", "TOKEN", "TOKEN_FILE", "TLS_CA", "TLS_CERT", "TLS_KEY", "FOLLOW_HINTS"} {
		t.Run(name, func(t *testing.T) {
			t.Setenv("TICKETRAIL_"+name, "")
			_, err := NewClient()
			same(t, "the error", fmt.Sprint(err), "ticketrail: TICKETRAIL_"+name+" is empty; give it a value, or leave it unset")
		})
	}
	for want, option := range map[string]ClientOption{
		"WithNamespace is empty": WithNamespace(""), "WithToken is empty": WithToken(" "), "WithTokenFile is empty": WithTokenFile(""),
		"WithCAFile is empty": WithCAFile(""), "WithCertificate is empty": WithCertificate("", ""),
		"an empty token": WithTokenProvider(func(TokenRequest) (string, error) { return "", nil }),
	} {
		if _, err := NewClient(WithoutEnvironment(), option); !strings.Contains(fmt.Sprint(err), want) {
			t.Errorf("expected an error that says %q, but got %v", want, err)
		}
	}
}

func TestOptionsComeBeforeTheEnvironment(t *testing.T) {
	for name, value := range map[string]string{
		"ADDR": "127.0.0.1:1, 127.0.0.1:2", "NAMESPACE": "shop", "TOKEN": "plain", "TOKEN_FILE": tempFile(t, "\ufefffiled\r\n"),
		"TLS_CA": "none", "TLS_CERT": "none", "TLS_KEY": "none", "FOLLOW_HINTS": "true",
	} {
		t.Setenv("TICKETRAIL_"+name, value)
	}
	settings := func(options ...ClientOption) []any {
		client, err := NewClient(options...)
		if err != nil {
			t.Fatal(err)
		}
		defer client.Close()
		same(t, "a token in the printed client", strings.Contains(fmt.Sprintf("%+v", client), "filed"), false)
		return []any{client.routes.configured, client.Namespace(), client.routes.token.get()}
	}
	same(t, "the environment", settings(), []any{2, "shop", "filed"})
	same(t, "options", settings(WithAddresses("127.0.0.1:1"), WithNamespace("own"), WithToken("own")), []any{1, "own", "own"})
	same(t, "no token", settings(WithToken("none")), []any{2, "shop", ""})
	same(t, "neither", settings(WithoutEnvironment(), WithAddresses("127.0.0.1:1")), []any{1, "default", ""})
}

func TestBodies(t *testing.T) {
	encoded, contentType, _ := bodies{}.encode("a<b")
	same(t, "a string", []any{string(encoded), contentType}, []any{`"a<b"`, "application/json"})
	encoded, contentType, _ = bodies{}.encode([]byte("raw"))
	same(t, "bytes", []any{string(encoded), contentType}, []any{"raw", ""})
	encoded, _ = bodies{}.encodeOutput((*int)(nil))
	same(t, "the output of a nil pointer", len(encoded), 0)
	for _, c := range [][3]string{
		{`"a"`, "", "a"}, {`"a"`, "text/plain", `"a"`}, {"espresso", "", "espresso"}, {"null", "", "null"},
	} {
		var text string
		err := bodies{}.decode([]byte(c[0]), c[1], &text)
		same(t, c[0], []any{text, err}, []any{c[2], nil})
	}
	number := 7
	same(t, "an empty payload", []any{Payload(nil).Decode(&number), number}, []any{nil, 7})
	wrong := describe(Payload("{").Decode(&number))
	same(t, "a wrong payload", []any{wrong.kind, wrong.code}, []any{kindRetry, "DECODE"})
}

func TestTextsAreCutToValidUTF8(t *testing.T) {
	same(t, "between characters", cut("a"+strings.Repeat("ä", 300), 512), "a"+strings.Repeat("ä", 255))
	same(t, "an invalid byte", cut("a\xffb", 512), "a\uFFFDb")
	wrapped := describe(fmt.Errorf("charging: %w", Permanent("DECLINED", errors.New("no funds"))))
	same(t, "a wrapped error", []any{wrapped.kind, wrapped.code, wrapped.text},
		[]any{kindPermanent, "DECLINED", "charging: no funds"})
}

func TestANilPointerInAnErrorIsARetry(t *testing.T) {
	for _, err := range []error{(*TaskError)(nil), (*os.PathError)(nil)} {
		f := describe(err)
		same(t, fmt.Sprintf("%T", err), []any{f.kind, f.code, f.text}, []any{kindRetry, "ERROR", "<nil>"})
	}
}

func TestItemIndex(t *testing.T) {
	for step, want := range map[string][]any{"reserve[12]": {12, true}, "reserve": {0, false}, "7": {0, false}} {
		index, ok := (&SagaStep{Step: step}).ItemIndex()
		same(t, step, []any{index, ok}, want)
	}
}

func TestKeysAreEscapedAsInRust(t *testing.T) {
	same(t, "the key", escapeKey("n|é€😀\x00\x7f\t'\"\\"), `\n|\u{e9}\u{20ac}\u{1f600}\u{0}\u{7f}\t\'\"\\`)
}

func TestOnlyASingleCallCanHaveCertainlyNoEffect(t *testing.T) {
	now := time.Now()
	r := record{state: stateNew}
	r.begin(3, now)
	r.fail(2, now)
	same(t, "after the failure of another call", []any{r.state, r.epoch}, []any{stateBegun, int64(3)})
	r.fail(3, now)
	same(t, "after its own", r.state, stateFailed)
	r.begin(1, now)
	r.begin(1, now)
	r.fail(5, now)
	same(t, "after that of a repeat", []any{r.state, r.repeated, r.epoch}, []any{stateBegun, true, int64(5)})
}

func TestDoubtLastsFromTheFirstUndoUntilTheCallEnds(t *testing.T) {
	began := time.Now()
	r := record{state: stateBegun, epoch: 1}
	r.beginUndo(1, began)
	r.begin(9, began)
	r.beginUndo(2, began.Add(time.Minute))
	same(t, "in doubt", r, record{state: stateUndoing, epoch: 3, since: began, changedAt: began.Add(time.Minute)})
	r.succeed([]byte("first"), began)
	r.succeed([]byte("second"), began)
	same(t, "after the calls", []any{r.state, string(r.result)}, []any{stateUndoing, "first"})
}

func TestAStoredResultKeepsFieldsOfNewerVersions(t *testing.T) {
	stored, _ := encodeResult(outcome{output: []byte("held"), commit: &wire.CommitRequest{Namespace: "shop"}})
	newer := protowire.AppendString(protowire.AppendTag(nil, 99, protowire.BytesType), "newer")
	done, err := decodeResult(append(stored, newer...))
	replayed, _ := proto.Marshal(done.commit)
	same(t, "the result", []any{err, string(done.output), len(done.commit.GetSettle())}, []any{nil, "held", 0})
	same(t, "the unknown field", bytes.HasSuffix(replayed, newer), true)

	stored, _ = encodeResult(outcome{})
	done, err = decodeResult(stored)
	same(t, "without a commit", []any{err, done.commit == nil}, []any{nil, true})
	_, err = decodeResult(nil)
	same(t, "without an ack", describe(err).code, "INBOX")
}
