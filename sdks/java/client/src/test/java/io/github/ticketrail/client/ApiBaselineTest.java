package io.github.ticketrail.client;

import static org.junit.jupiter.api.Assertions.assertEquals;
import static org.junit.jupiter.api.Assertions.assertTrue;

import java.io.IOException;
import java.nio.file.Files;
import java.nio.file.Path;
import java.util.List;
import java.util.stream.Stream;
import javax.tools.ToolProvider;
import org.junit.jupiter.api.Test;
import org.junit.jupiter.api.io.TempDir;

/** The check against the API of releases fails for what breaks a program, and only for that. */
class ApiBaselineTest {
    private static final String RELEASED = """
            public class Api {
                public static final int LIMIT = 8;
                public static class Removed {}
                public interface Codec { byte[] encode(Object value); }
                public @interface Step { String lease() default ""; }
                public java.util.List<String> names() { return null; }
                public void send(String body) {}
                public void close() {}
                static class Hidden { public static class Inner {} }
            }""";

    @TempDir
    Path directory;

    private Path run(int status, Object... arguments) throws IOException, InterruptedException {
        Path printed = Files.createTempFile(directory, "printed", ".txt");
        List<String> command = Stream.concat(Stream.of("../api-baseline"), Stream.of(arguments).map(String::valueOf)).toList();
        int ended = new ProcessBuilder(command).redirectErrorStream(true).redirectOutput(printed.toFile()).start().waitFor();
        assertEquals(status, ended, Files.readString(printed));
        return printed;
    }

    private Path signatures(String source) throws IOException, InterruptedException {
        Path classes = Files.createTempDirectory(directory, "classes");
        String file = Files.writeString(classes.resolve("Api.java"), source).toString();
        assertEquals(0, ToolProvider.getSystemJavaCompiler().run(null, null, null, "-proc:none", file));
        return run(0, "signatures", classes);
    }

    @Test
    void additionsPass() throws IOException, InterruptedException {
        String grown = RELEASED.replace("class Api {", "class Api implements AutoCloseable { public void send(int body) {}")
                .replace("Codec {", "Codec { default void flush() {}")
                .replace("Step {", "Step { int tries() default 1;")
                .replace("static class Hidden { public static class Inner {} }", "public interface Added { void run(); }");
        assertEquals("", Files.readString(run(0, "compare", signatures(RELEASED), signatures(grown))));
    }

    @Test
    void removalsAndChangesAreNamed() throws IOException, InterruptedException {
        String broken = RELEASED.replace("public static final int LIMIT = 8;", "")
                .replace("public static class Removed", "static class Removed")
                .replace("public void close() {}", "")
                .replace("send(String", "send(byte[]")
                .replace("List<String>", "List<Integer>")
                .replace("Codec {", "Codec { void flush();")
                .replace("default \"\"", "default \"1s\"");
        String printed = Files.readString(run(1, "compare", signatures(RELEASED), signatures(broken)));
        for (String name : List.of("LIMIT = 8", "Api$Removed", "close()", "send(String)", "names()", "flush()", "lease()")) {
            assertTrue(printed.contains(name), name + " in " + printed);
        }
    }

    @Test
    void aPropertyKeepsItsDefault() throws IOException, InterruptedException {
        String metadata = """
                {
                  "properties": [
                    {
                      "name": "ticketrail.timeout",
                      "type": "java.time.Duration",
                      "defaultValue": "%s"
                    }
                  ]
                }""";
        Path old = run(0, "properties", Files.writeString(directory.resolve("old.json"), metadata.formatted("30s")));
        Path now = run(0, "properties", Files.writeString(directory.resolve("new.json"), metadata.formatted("20s")));
        assertEquals("expected `ticketrail.timeout: default \"30s\"`, but it is gone or has changed\n",
                Files.readString(run(1, "compare", old, now)));
    }
}
