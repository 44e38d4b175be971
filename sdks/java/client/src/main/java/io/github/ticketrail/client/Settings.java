package io.github.ticketrail.client;

import com.google.protobuf.ByteString;
import io.grpc.netty.GrpcSslContexts;
import io.netty.handler.ssl.SslContext;
import io.netty.handler.ssl.SslContextBuilder;
import java.io.IOException;
import java.nio.file.Files;
import java.nio.file.Path;
import java.time.Duration;
import java.util.HashMap;
import java.util.List;
import java.util.Locale;
import java.util.Map;
import java.util.Objects;
import java.util.function.Function;
import java.util.function.Supplier;
import java.util.stream.Stream;
import javax.net.ssl.SSLException;
import org.jspecify.annotations.Nullable;

/** The settings of a connection, from the code or else from the environment, and the checks of all settings. */
final class Settings {
    Map<String, String> environment = System.getenv();
    @Nullable String addresses;
    @Nullable String namespace;
    @Nullable String token;
    @Nullable Path tokenFile;
    @Nullable Function<TokenRequest, String> tokenProvider;
    @Nullable Path caFile;
    @Nullable Path certificate;
    @Nullable Path key;
    @Nullable Boolean followHints;

    String namespace() {
        return Objects.requireNonNullElse(text("a namespace", namespace, "TICKETRAIL_NAMESPACE"), "default");
    }

    Routes routes() {
        String all = Objects.requireNonNullElse(text("an address", addresses, "TICKETRAIL_ADDR"), "127.0.0.1:" + Address.PORT);
        List<String> given = Stream.of(all.split(",")).map(String::strip).filter(address -> !address.isEmpty()).toList();
        if (given.isEmpty()) {
            throw new IllegalArgumentException("expected at least one address of a server, but there is none");
        }
        List<Address> parsed = given.stream().map(Address::parse).distinct().toList();
        Renewable<SslContext> tls = new Renewable<>(tls(given.stream().anyMatch(address -> address.startsWith("https://"))));
        for (String address : given) {
            if (tls.get() != null && address.startsWith("http://")) {
                throw new IllegalArgumentException("expected an address with https:// since TLS is on, but it is " + address);
            }
        }
        return new Routes(parsed, tls, bearer(), followsHints());
    }

    boolean followsHints() {
        if (followHints != null) {
            return followHints;
        }
        String value = Objects.requireNonNullElse(text("true or false", null, "TICKETRAIL_FOLLOW_HINTS"), "true");
        return switch (value.toLowerCase(Locale.ROOT)) {
            case "true", "1" -> true;
            case "false", "0" -> false;
            default -> throw new IllegalArgumentException(
                    "expected true, false, 1 or 0 in TICKETRAIL_FOLLOW_HINTS, but it is \"" + value + "\"");
        };
    }

    Renewable<String> bearer() {
        Function<TokenRequest, String> provider = tokenProvider;
        if (provider != null) {
            return new Renewable<String>(Renewable.Kind.PROVIDER,
                    refused -> checked(Objects.toString(provider.apply(TokenRequest.of(refused)), "").strip()));
        }
        String value = tokenFile == null ? optional("a token", token, "TICKETRAIL_TOKEN") : null;
        Path file = token == null ? file("a token file", tokenFile, "TICKETRAIL_TOKEN_FILE") : null;
        if (value != null || file == null) {
            return new Renewable<>(() -> value == null ? null : checked(value), Renewable.Kind.FIXED);
        }
        Supplier<ByteString> content = reader("a token file", file);
        return new Renewable<>(() -> checked(content.get().toStringUtf8().replaceFirst("^\uFEFF", "").strip()),
                Files.isRegularFile(file) ? Renewable.Kind.FILE : Renewable.Kind.FIXED);
    }

    private static String checked(String token) {
        if (!token.matches("[!-~]+")) {
            String found = token.isEmpty() ? "it is empty" : "it has a space, a line end or another character";
            throw new IllegalArgumentException("expected a token of visible ASCII characters, but " + found);
        }
        return token;
    }

    /** Returns the same context for as long as the files are the same. */
    private Supplier<@Nullable SslContext> tls(boolean https) {
        Path authorities = file("a CA file", caFile, "TICKETRAIL_TLS_CA");
        Path chain = file("a client certificate", certificate, "TICKETRAIL_TLS_CERT");
        Path secret = file("a client key", key, "TICKETRAIL_TLS_KEY");
        if ((chain == null) != (secret == null)) {
            throw new IllegalArgumentException("expected both TICKETRAIL_TLS_CERT and TICKETRAIL_TLS_KEY, but only one is set");
        }
        if (!https && authorities == null && chain == null) {
            return () -> null;
        }
        List<Supplier<ByteString>> files =
                List.of(reader("a CA file", authorities), reader("a client certificate", chain), reader("a client key", secret));
        Map<List<ByteString>, SslContext> last = new HashMap<>();
        return () -> {
            List<ByteString> pems = files.stream().map(Supplier::get).toList();
            if (!last.containsKey(pems)) {
                SslContextBuilder builder = GrpcSslContexts.forClient();
                if (authorities != null) {
                    parse("certificates in PEM in " + authorities, () -> builder.trustManager(pems.get(0).newInput()));
                }
                if (chain != null) {
                    parse("a certificate in PEM in " + chain + ", and its key in " + secret
                            + " as `openssl pkcs8 -topk8 -nocrypt` writes it",
                            () -> builder.keyManager(pems.get(1).newInput(), pems.get(2).newInput()));
                }
                SslContext context = build(builder);
                last.clear();
                last.put(pems, context);
            }
            return last.get(pems);
        };
    }

    private static SslContext build(SslContextBuilder context) {
        try {
            return context.build();
        } catch (SSLException error) {
            throw new IllegalArgumentException("expected usable TLS settings, but " + error.getMessage(), error);
        }
    }

    /** Reads a file each time. A pipe has its content only once. */
    private static Supplier<ByteString> reader(String what, @Nullable Path file) {
        if (file != null && Files.isRegularFile(file)) {
            return () -> ByteString.copyFrom(read(what, file));
        }
        ByteString content = file == null ? ByteString.EMPTY : ByteString.copyFrom(read(what, file));
        return () -> content;
    }

    private static void parse(String expected, Runnable parser) {
        try {
            parser.run();
        } catch (IllegalArgumentException error) {
            throw new IllegalArgumentException("expected " + expected + ", but: " + error.getMessage(), error);
        }
    }

    private static byte[] read(String what, Path file) {
        try {
            return Files.readAllBytes(file);
        } catch (IOException error) {
            String why = Files.exists(file) ? "it cannot be read: " + error : "there is no such file";
            throw new IllegalArgumentException("expected " + what + " at " + file + ", but " + why, error);
        }
    }

    /** An empty value is refused: it is what a script or a template leaves of a variable that it lacks. */
    private @Nullable String text(String what, @Nullable String own, String variable) {
        String value = own == null ? environment.get(variable) : own;
        if (value != null && value.isBlank()) {
            throw new IllegalArgumentException(
                    "expected " + what + ", but " + (own == null ? variable : "it") + " is empty; give it a value, or leave it unset");
        }
        return value;
    }

    /** For a setting that "none" turns off. */
    private @Nullable String optional(String what, @Nullable String own, String variable) {
        String value = text(what, own, variable);
        return "none".equals(value) ? null : value;
    }

    private @Nullable Path file(String what, @Nullable Path own, String variable) {
        String name = optional(what, own == null ? null : own.toString(), variable);
        return name == null ? null : Objects.requireNonNullElseGet(own, () -> Path.of(name));
    }

    static int within(String what, int value, int least, int most) {
        if (value < least || value > most) {
            throw new IllegalArgumentException("expected " + what + " of " + least + " to " + most + ", but it is " + value);
        }
        return value;
    }

    static Duration within(String what, Duration value, Duration least, Duration most) {
        if (value.compareTo(least) < 0 || value.compareTo(most) > 0) {
            throw new IllegalArgumentException(
                    "expected " + what + " of " + Time.text(least) + " to " + Time.text(most) + ", but it is "
                            + Time.text(value));
        }
        return value;
    }

    static Duration positive(String what, Duration value) {
        if (value.isNegative() || value.isZero()) {
            throw new IllegalArgumentException("expected " + what + " above 0, but it is " + Time.text(value));
        }
        return value;
    }
}
