package ticketrail

import (
	"cmp"
	"crypto/tls"
	"log/slog"
	"net"
	"net/url"
	"os"
	"strconv"
	"strings"
	"sync"
	"time"

	"github.com/ticketrail/ticketrail/sdks/go/internal/wire"
)

const (
	defaultCallTimeout = 30 * time.Second
	// The server keeps the outcome of a request for this long. A later attempt would take effect again.
	maxCallTimeout = 5 * time.Minute
)

// A Client talks to one namespace of one cluster. It is safe for concurrent use; a program needs only one.
type Client struct {
	namespace    string
	timeout      time.Duration
	logger       *slog.Logger
	routes       *routes
	lanes        *lanes
	bodies       bodies
	hooks        *hooks
	maxBodyBytes int
	forTests     bool // its server can skip time
	sends        *sharing[*wire.EnqueueResult]
	publishes    *sharing[*wire.PublishResult]
	starts       *sharing[*wire.SagaPartResult]
	drained      *sync.Map // has each *worker from the end of its drain until it holds no lease
}

// A ClientOption is a setting for [NewClient]. An empty text is refused, as is an empty variable. For a token or a file, "none"
// means that there is none.
type ClientOption func(*clientSettings)

type clientSettings struct {
	addresses                                              []string
	namespace, token, tokenFile, caFile, certFile, keyFile *string
	tls                                                    *tls.Config
	timeout                                                time.Duration
	logger                                                 *slog.Logger
	tokenProvider                                          func(TokenRequest) (string, error)
	codec                                                  Codec
	followHints                                            *bool
	lookupEnv                                              func(string) (string, bool)
	hooks                                                  hooks
	maxBodyBytes                                           int
	forTests                                               bool
}

// WithAddresses names the nodes, each as HOST:PORT, http://HOST:PORT or https://HOST:PORT. The default is the list in
// TICKETRAIL_ADDR, or else 127.0.0.1:50000.
func WithAddresses(addresses ...string) ClientOption {
	return func(s *clientSettings) { s.addresses = append([]string{}, addresses...) }
}

// WithNamespace sets the namespace. The default is TICKETRAIL_NAMESPACE, or else "default".
func WithNamespace(name string) ClientOption { return func(s *clientSettings) { s.namespace = &name } }

// WithToken sets the access token. The default is the file in TICKETRAIL_TOKEN_FILE, or else TICKETRAIL_TOKEN.
func WithToken(token string) ClientOption { return func(s *clientSettings) { s.token = &token } }

// WithTokenFile reads the access token from a file, and again while the client runs, so that it can be rotated.
func WithTokenFile(path string) ClientOption { return func(s *clientSettings) { s.tokenFile = &path } }

// WithTokenProvider gets the access token from a function: at most once a second, and when the server has refused it, so it
// should cache. After the first time it runs in a goroutine of its own, and the last token serves while it hangs or fails.
// It is told when its token was refused. If it returns that token again, the refusal stands at once.
func WithTokenProvider(token func(TokenRequest) (string, error)) ClientOption {
	return func(s *clientSettings) { s.tokenProvider = token }
}

// WithCodec replaces JSON for all bodies, inputs and outputs but bytes.
func WithCodec(codec Codec) ClientOption { return func(s *clientSettings) { s.codec = codec } }

// WithCAFile turns TLS on, and trusts the CAs in this PEM file instead of the system's. The default is TICKETRAIL_TLS_CA.
func WithCAFile(path string) ClientOption { return func(s *clientSettings) { s.caFile = &path } }

// WithCertificate turns TLS on, and presents the client certificate in these PEM files. The defaults are TICKETRAIL_TLS_CERT
// and TICKETRAIL_TLS_KEY.
func WithCertificate(certFile, keyFile string) ClientOption {
	return func(s *clientSettings) { s.certFile, s.keyFile = &certFile, &keyFile }
}

// WithTLSConfig turns TLS on with this configuration, which replaces the CA file and the client certificate.
func WithTLSConfig(config *tls.Config) ClientOption {
	return func(s *clientSettings) { s.tls = config }
}

// WithCallTimeout sets how long a call is retried: 30 s by default, and 5 minutes at most. A call's context can end it sooner.
func WithCallTimeout(timeout time.Duration) ClientOption {
	return func(s *clientSettings) { s.timeout = timeout }
}

// WithLogger sets the logger of the client and its workers. The default is [slog.Default].
func WithLogger(logger *slog.Logger) ClientOption {
	return func(s *clientSettings) { s.logger = logger }
}

// WithFollowHints says whether the client goes to the leader that a node names, once that address has shown the same cluster
// id. With false, it connects only to its own addresses, whose nodes forward the calls. The default is
// TICKETRAIL_FOLLOW_HINTS, or else true.
func WithFollowHints(follow bool) ClientOption {
	return func(s *clientSettings) { s.followHints = &follow }
}

// WithoutEnvironment ignores the TICKETRAIL_ variables, as a client for a second cluster should.
func WithoutEnvironment() ClientOption {
	return func(s *clientSettings) { s.lookupEnv = func(string) (string, bool) { return "", false } }
}

// NewClient checks the settings and returns a client, which connects when it is first used.
func NewClient(options ...ClientOption) (*Client, error) {
	s := clientSettings{timeout: defaultCallTimeout, lookupEnv: os.LookupEnv, hooks: telemetryHooks(), maxBodyBytes: maxInputBytes}
	for _, option := range options {
		option(&s)
	}
	if s.timeout <= 0 || s.timeout > maxCallTimeout {
		return nil, invalid("expected a call timeout above 0 and of at most %v, but got %v", maxCallTimeout, s.timeout)
	}
	if s.maxBodyBytes <= 0 {
		return nil, invalid("expected a limit for bodies above 0, but got %d", s.maxBodyBytes)
	}
	token, err := s.readToken()
	if err != nil {
		return nil, err
	}
	config, err := s.readTLS()
	if err != nil {
		return nil, err
	}
	if s.addresses == nil {
		list, err := s.text(nil, "", "TICKETRAIL_ADDR")
		if err != nil {
			return nil, err
		}
		s.addresses = strings.Split(cmp.Or(list, "127.0.0.1:50000"), ",")
	}
	if len(s.addresses) == 0 {
		return nil, invalid("expected at least one address of a server, but got none")
	}
	var hosts []string
	var plain string
	for _, address := range s.addresses {
		scheme, host, err := parseAddress(address)
		if err != nil {
			return nil, err
		}
		if scheme == "http" {
			plain = address
		} else if scheme == "https" && config == nil {
			config = fixedTLS(&tls.Config{})
		}
		hosts = append(hosts, host)
	}
	if plain != "" && config != nil {
		return nil, invalid("expected an address with https://, since TLS is on, but got %q", plain)
	}
	followHints, err := s.readFollowHints()
	if err != nil {
		return nil, err
	}
	namespace, err := s.text(s.namespace, "WithNamespace", "TICKETRAIL_NAMESPACE")
	if err != nil {
		return nil, err
	}
	c := &Client{
		drained:   new(sync.Map),
		namespace: cmp.Or(namespace, "default"), timeout: s.timeout, logger: s.logger, bodies: bodies{s.codec}, hooks: &s.hooks,
		maxBodyBytes: s.maxBodyBytes, forTests: s.forTests,
	}
	open := func() (*routes, error) { return newRoutes(hosts, config, token, followHints, c.log) }
	if c.routes, err = open(); err != nil {
		return nil, err
	}
	c.lanes = &lanes{open: open, all: []*lane{{c.routes, pollsOnMain}}}
	c.initSharing()
	return c, nil
}

// Namespace returns the client's namespace.
func (c *Client) Namespace() string { return c.namespace }

// Close closes the connections, which ends all calls. Stop the client's workers first. Close gives back the leases of handlers
// that have outlived them, which takes at most 2 s, so call it before the process exits.
func (c *Client) Close() error {
	c.endOutliving()
	return c.lanes.close()
}

func (c *Client) log() *slog.Logger { return cmp.Or(c.logger, slog.Default()) }

// text returns the value of an option, or else that of its variable, or "" if neither is set. An empty value is refused: it is
// what a script or a template leaves of a variable that it lacks.
func (s *clientSettings) text(given *string, option, variable string) (string, error) {
	name := variable
	value, isSet := s.lookupEnv(variable)
	if given != nil {
		name, value, isSet = "the value of "+option, *given, true
	}
	if isSet && strings.TrimSpace(value) == "" {
		return "", invalid("%s is empty; give it a value, or leave it unset", name)
	}
	return value, nil
}

// optional is like text, for a setting that "none" turns off.
func (s *clientSettings) optional(given *string, option, variable string) (string, error) {
	value, err := s.text(given, option, variable)
	if value == "none" {
		return "", nil
	}
	return value, err
}

func (s *clientSettings) readFollowHints() (bool, error) {
	if s.followHints != nil {
		return *s.followHints, nil
	}
	value, err := s.text(nil, "", "TICKETRAIL_FOLLOW_HINTS")
	if err != nil {
		return false, err
	}
	switch strings.ToLower(value) {
	case "", "true", "1":
		return true, nil
	case "false", "0":
		return false, nil
	}
	return false, invalid("expected true, false, 1 or 0 in TICKETRAIL_FOLLOW_HINTS, but got %q", value)
}

// parseAddress returns the scheme of an address, which may be empty, and its HOST:PORT.
func parseAddress(address string) (scheme, host string, err error) {
	rest := strings.TrimSuffix(strings.TrimSpace(address), "/")
	if before, after, found := strings.Cut(rest, "://"); found {
		scheme, rest = before, after
	}
	defaultPort, known := map[string]string{"": "50000", "http": "80", "https": "443"}[scheme]
	if parsed, err := url.Parse("//" + rest); err == nil && known && parsed.Host == rest && parsed.Hostname() != "" {
		port, err := strconv.ParseUint(cmp.Or(parsed.Port(), defaultPort), 10, 16)
		// An IPv6 address needs brackets, or its last group would be taken for the port.
		if err == nil && port != 0 && (rest[0] == '[' || !strings.Contains(parsed.Hostname(), ":")) {
			return scheme, net.JoinHostPort(parsed.Hostname(), strconv.FormatUint(port, 10)), nil
		}
	}
	return "", "", invalid("expected an address such as 127.0.0.1:50000 or https://rail.example:50000, but got %q", address)
}
