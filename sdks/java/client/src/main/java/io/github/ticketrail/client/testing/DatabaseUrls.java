package io.github.ticketrail.client.testing;

import java.net.URLDecoder;
import java.net.URLEncoder;
import java.nio.charset.StandardCharsets;
import java.util.Set;
import java.util.StringJoiner;

/** Turns a JDBC URL into one that {@code rail} takes. */
final class DatabaseUrls {
    /** What both know. The other parameters only tune the JDBC driver. */
    private static final Set<String> SHARED = Set.of("user", "password", "options", "sslmode", "sslrootcert");

    private DatabaseUrls() {}

    static String forRail(String url) {
        if (!url.startsWith("jdbc:")) {
            return url;
        }
        if (!url.startsWith("jdbc:postgresql://")) {
            throw new IllegalArgumentException("expected a URL such as jdbc:postgresql://HOST:PORT/NAME, but it begins otherwise");
        }
        String[] parts = url.substring("jdbc:".length()).split("\\?", 2);
        StringJoiner query = new StringJoiner("&", "?", "").setEmptyValue("");
        StringJoiner options = new StringJoiner(" ");
        String searchPath = null;
        for (String parameter : parts.length == 2 ? parts[1].split("&") : new String[0]) {
            String[] pair = parameter.split("=", 2);
            String value = pair.length == 2 ? URLDecoder.decode(pair[1], StandardCharsets.UTF_8) : "";
            if (pair[0].equals("currentSchema")) {
                searchPath = value;
            } else if (pair[0].equals("options")) {
                options.add(value);
            } else if (SHARED.contains(pair[0])) {
                query.add(pair[0] + "=" + encode(value));
            }
        }
        // As with the driver, the last one counts, and overrides the options.
        if (searchPath != null) {
            options.add("-c search_path=" + searchPath.replace("\\", "\\\\").replace(" ", "\\ "));
        }
        return parts[0] + (options.length() == 0 ? query : query.add("options=" + encode(options.toString())));
    }

    /** What two such URLs have in common if they lead to the same outbox. */
    static String withoutLogin(String forRail) {
        return forRail.replaceFirst("^postgres(ql)?://([^/@]*@)?", "").replaceFirst("^localhost\\b", "127.0.0.1")
                .replaceAll("[?&](user|password|sslmode|sslrootcert)=[^&]*", "").replace('&', '?');
    }

    /** A plus is a space only for JDBC. */
    private static String encode(String value) {
        return URLEncoder.encode(value, StandardCharsets.UTF_8).replace("+", "%20");
    }
}
