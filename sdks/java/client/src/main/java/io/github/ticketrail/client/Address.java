package io.github.ticketrail.client;

import java.net.URI;
import java.net.URISyntaxException;

/** Where a node listens. An IPv6 host has its brackets. */
record Address(String host, int port) {
    static final int PORT = 50_000;

    static Address parse(String text) {
        boolean hasScheme = text.contains("://");
        try {
            URI uri = new URI(hasScheme ? text : "http://" + text);
            if (uri.getUserInfo() != null) {
                throw new IllegalArgumentException(
                        "expected an address such as 127.0.0.1:50000, but it has a user or a password");
            }
            boolean https = "https".equals(uri.getScheme());
            int port = uri.getPort() >= 0 ? uri.getPort() : https ? 443 : hasScheme ? 80 : PORT;
            if (uri.getHost() != null && (https || "http".equals(uri.getScheme())) && uri.getPath().matches("/?")
                    && uri.getQuery() == null && port >= 1 && port <= 65_535) {
                return new Address(uri.getHost(), port);
            }
        } catch (URISyntaxException malformed) {
            // The error below says it more clearly.
        }
        throw new IllegalArgumentException(
                "expected an address such as 127.0.0.1:50000 or https://rail.example:50000, but it is \"" + text + "\"");
    }

    @Override
    public String toString() {
        return host + ":" + port;
    }
}
