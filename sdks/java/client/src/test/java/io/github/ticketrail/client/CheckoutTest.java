package io.github.ticketrail.client;

import static org.junit.jupiter.api.Assertions.assertEquals;
import static org.junit.jupiter.api.Assertions.assertFalse;
import static org.junit.jupiter.api.Assertions.assertTrue;

import java.io.ByteArrayOutputStream;
import java.io.IOException;
import java.nio.file.Files;
import java.nio.file.Path;
import java.util.ArrayList;
import java.util.HashMap;
import java.util.Iterator;
import java.util.List;
import java.util.Map;
import java.util.regex.Pattern;
import javax.tools.ToolProvider;
import org.junit.jupiter.api.Test;
import org.junit.jupiter.api.io.TempDir;

/** The SDK agrees with the rest of the repository. */
class CheckoutTest {
    private static final Path CHECKOUT = Path.of("../../..");

    private static String read(String file) throws IOException {
        return Files.readString(CHECKOUT.resolve(file));
    }

    private static List<String> found(String pattern, String file) throws IOException {
        List<String> all = Pattern.compile(pattern).matcher(read(file)).results().map(match -> match.group(1)).toList();
        assertFalse(all.isEmpty(), "expected " + pattern + " in " + file);
        return all;
    }

    @Test
    void theTablesAreThoseOfTheOtherSdks() throws IOException {
        assertEquals(read("crates/client/src/saga/inbox/postgres.sql"), Schemas.read("install-inbox.sql"));
        assertEquals(read("crates/client/src/outbox/schema.sql"), Schemas.read("install-outbox.sql"));
        assertEquals(read("crates/client/src/saga/inbox/after-handler.sql"), Schemas.read("after-handler.sql"));
    }

    @Test
    void theVersionIsThatOfTheWorkspace() throws IOException {
        String version = found("(?m)^version = \"(.*)\"", "Cargo.toml").get(0);
        for (String file : List.of("sdks/java/pom.xml", "sdks/java/README.md", "docs/tutorial/first-saga-java.md")) {
            assertEquals(List.of(version), found("ticketrail-\\w+</artifactId>\\s*<version>(.*)</version>", file), file);
        }
    }

    @Test
    void theSpringPageInstallsTheStarter() throws IOException {
        List<String> modules = found("(?m)^mvn .* -pl (\\S+) -am install", "docs/how-to/use-with-spring-boot.md");
        assertEquals(List.of("spring-boot-starter"), modules);
    }

    @Test
    void theSpringPageShowsTheShopsTestConfiguration() throws IOException {
        String shown = found("(?s)```java\n(@SpringBootTest.*?class ShopTest \\{)", "docs/how-to/use-with-spring-boot.md").get(0);
        String test = read("sdks/java/examples/shop/src/test/java/shop/ShopTest.java");
        assertTrue(test.replaceAll("\\s", "").contains(shown.replaceAll("\\s", "")), shown);
    }

    @Test
    void theExamplesCompile(@TempDir Path directory) throws IOException {
        String blocks = "(?s)```java\n(.*?)```";
        Map<String, String> sources = new HashMap<>();
        for (String page : List.of("sdks/java/README.md", "docs/tutorial/first-saga-java.md")) {
            Iterator<String> names = found("Save this as `src/main/java/(\\w+\\.java)`", page).iterator();
            found(blocks, page).forEach(source -> sources.put(names.next(), source));
        }
        sources.put("Manual.java", """
                import static org.junit.jupiter.api.Assertions.assertEquals;
                import com.fasterxml.jackson.databind.ObjectMapper;
                import io.github.ticketrail.client.*;
                import io.github.ticketrail.client.testing.*;
                import java.nio.file.Path;
                import java.sql.Connection;
                import java.time.Duration;
                import java.time.ZoneId;
                import java.util.List;
                import java.util.Map;
                import java.util.Optional;
                import java.util.function.Supplier;

                public class Manual {
                    record Order(String item, int cents) {}

                    interface Gateway {
                        String charge(String key, int cents, Duration timeout) throws java.io.IOException;
                        String refund(String key, Duration timeout) throws java.io.IOException;
                        boolean knows(String key) throws java.io.IOException;
                    }

                    void examples(TicketrailClient client, Order order, javax.sql.DataSource database, Gateway gateway)
                            throws java.sql.SQLException {
                        {%s}
                    }
                }""".formatted(String.join("}{", found(blocks, "docs/how-to/use-from-java.md"))));
        List<String> arguments = new ArrayList<>(List.of("-Xlint:all", "-Werror", "-proc:none", "-d", directory.toString()));
        for (var source : sources.entrySet()) {
            arguments.add(Files.writeString(directory.resolve(source.getKey()), source.getValue()).toString());
        }
        ByteArrayOutputStream printed = new ByteArrayOutputStream();
        assertEquals(0, ToolProvider.getSystemJavaCompiler().run(null, printed, printed, arguments.toArray(String[]::new)),
                printed::toString);
    }
}
