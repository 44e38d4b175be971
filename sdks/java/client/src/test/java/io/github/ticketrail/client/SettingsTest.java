package io.github.ticketrail.client;

import static org.junit.jupiter.api.Assertions.assertEquals;
import static org.junit.jupiter.api.Assertions.assertFalse;
import static org.junit.jupiter.api.Assertions.assertNull;
import static org.junit.jupiter.api.Assertions.assertThrows;
import static org.junit.jupiter.api.Assertions.assertTrue;

import java.io.IOException;
import java.nio.file.Files;
import java.nio.file.Path;
import java.time.Duration;
import java.util.List;
import java.util.Map;
import org.junit.jupiter.api.Test;
import org.junit.jupiter.api.function.Executable;
import org.junit.jupiter.api.io.TempDir;

class SettingsTest {
    @TempDir
    Path directory;

    private static TicketrailClient.Builder builder() {
        return TicketrailClient.builder().environment(Map.of());
    }

    private static String wrong(Executable setting) {
        String text = assertThrows(IllegalArgumentException.class, setting).getMessage();
        assertTrue(text.matches("(?s)expected .*, but.*"), text);
        return text;
    }

    @Test
    void addressesHaveAHostAndAPort() {
        assertEquals(new Address("rail-0", 50_000), Address.parse("rail-0"));
        assertEquals(new Address("[::1]", 7), Address.parse("http://[::1]:7/"));
        assertEquals(new Address("rail.example", 443), Address.parse("https://rail.example"));
        for (String address : List.of("", "a b", "ftp://a:1", "a:70000", "a:b", "a:1/path", "http://a:1,https://b:1")) {
            wrong(() -> builder().addresses(address).build());
        }
        assertFalse(wrong(() -> builder().addresses("me:secret@a:1").build()).contains("secret"));
    }

    @Test
    void anIdThatWouldArriveAsTheSameTextAsOthersIsRefused() {
        String half = "z" + Character.MIN_HIGH_SURROGATE;
        wrong(() -> Message.of(1).dedupId(half));
        wrong(() -> Message.of(1).group(half));
        wrong(() -> Event.of("placed", 1).id(half));
        wrong(() -> Event.of("placed", 1).aggregateId(half));
        String whole = half + Character.MIN_LOW_SURROGATE;
        assertEquals(whole, Wire.distinct("an id", whole));
    }

    @Test
    void anEmptyIdIsRefused() {
        wrong(() -> Message.of(1).dedupId(""));
        wrong(() -> Message.of(1).group(""));
        wrong(() -> Event.of("placed", 1).id(""));
        wrong(() -> Event.of("placed", 1).aggregateId(""));
    }

    @Test
    void anEmptySettingIsRefusedAndNoneTurnsOneOff() {
        for (String name : List.of("ADDR", "NAMESPACE", "TOKEN", "TOKEN_FILE", "TLS_CA", "TLS_CERT", "TLS_KEY", "FOLLOW_HINTS")) {
            TicketrailClient.Builder empty = builder().environment(Map.of("TICKETRAIL_" + name, ""));
            assertTrue(wrong(empty::build).contains("TICKETRAIL_" + name + " is empty"), name);
        }
        for (var empty : List.of(builder().namespace(""), builder().token(""), builder().tokenFile(Path.of("")), builder().caFile(Path.of("")))) {
            assertTrue(wrong(empty::build).contains("it is empty"));
        }
        assertThrows(NullPointerException.class, () -> builder().token(null));
        Settings settings = new Settings();
        settings.environment = Map.of("TICKETRAIL_TOKEN", "none", "TICKETRAIL_TOKEN_FILE", "none");
        assertNull(settings.bearer().get());
        builder().addresses("http://a:1").environment(Map.of("TICKETRAIL_TLS_CA", "none")).build().close();
    }

    @Test
    void theCodeComesBeforeTheEnvironment() throws IOException {
        Settings settings = new Settings();
        settings.environment = Map.of("TICKETRAIL_NAMESPACE", "shop", "TICKETRAIL_TOKEN", "inherited");
        assertEquals(List.of("shop", "inherited"), List.of(settings.namespace(), settings.bearer().get()));
        settings.namespace = "own";
        settings.tokenFile = Files.writeString(directory.resolve("token"), "\uFEFFsecret\r\n");
        assertEquals(List.of("own", "secret"), List.of(settings.namespace(), settings.bearer().get()));
    }

    @Test
    void hintsAreFollowedUnlessTurnedOff() {
        Settings settings = new Settings();
        Map.of("TRUE", true, "1", true, "False", false, "0", false).forEach((value, follows) -> {
            settings.environment = Map.of("TICKETRAIL_FOLLOW_HINTS", value);
            assertEquals(follows, settings.followsHints(), value);
        });
        TicketrailClient.Builder misspelt = builder().environment(Map.of("TICKETRAIL_FOLLOW_HINTS", "no"));
        assertTrue(wrong(misspelt::build).contains("TICKETRAIL_FOLLOW_HINTS"));
        settings.environment = Map.of("TICKETRAIL_FOLLOW_HINTS", "true");
        settings.followHints = false;
        assertFalse(settings.followsHints());
    }

    @Test
    void aWrongTokenIsNotPrinted() {
        assertFalse(wrong(() -> builder().token("secret\n").build()).contains("secret"));
    }

    @Test
    void filesAreReadAtOnce() throws IOException {
        Path text = Files.writeString(directory.resolve("text"), "no PEM");
        assertTrue(wrong(() -> builder().caFile(directory.resolve("none")).build()).endsWith("there is no such file"));
        wrong(() -> builder().caFile(text).build());
        wrong(() -> builder().clientCertificate(text, text).build());
        wrong(() -> builder().environment(Map.of("TICKETRAIL_TLS_CERT", text.toString())).build());
    }

    @Test
    void theOptionsOfWorkersAreChecked() {
        TicketrailClient client = builder().build();
        Worker.Builder worker = client.queue("q").worker(String.class, (body, task) -> null);
        assertEquals("expected a concurrency of 1 to 5000, but it is 0", wrong(() -> worker.concurrency(0)));
        wrong(() -> worker.lease(Duration.ofMillis(10)));
        wrong(() -> builder().timeout(Duration.ofMinutes(6)));
        wrong(() -> client.participant(Inbox.memory()).work());
        wrong(() ->
                client.participant(Inbox.memory()).step("q", String.class, (input, call) -> null).ask("q", call -> true).work());
        wrong(() -> client.participant(Inbox.memory()).stepInTransaction("q", String.class, (input, call, db) -> null));
    }
}
