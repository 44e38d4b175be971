package io.github.ticketrail.client;

import static org.junit.jupiter.api.Assertions.assertEquals;

import java.io.IOException;
import java.nio.file.Files;
import java.nio.file.Path;
import java.util.List;
import java.util.stream.Stream;
import javax.tools.ToolProvider;
import org.junit.jupiter.api.Test;
import org.junit.jupiter.api.io.TempDir;

/** The record of the API has what a program can depend on, and only that. */
class ApiBaselineTest {
    private static final String SOURCE = """
            public class Api implements AutoCloseable {
                public static final int LIMIT = 8;
                public interface Codec { byte[] encode(Object value); }
                public @interface Step { String lease() default ""; }
                public java.util.List<String> names() { return null; }
                void send(String body) {}
                public void close() {}
                static class Hidden { public static class Inner {} }
            }""";

    @TempDir
    Path directory;

    private String run(Object... arguments) throws IOException, InterruptedException {
        Path printed = directory.resolve("printed.txt");
        List<String> command = Stream.concat(Stream.of("../api-baseline"), Stream.of(arguments).map(String::valueOf)).toList();
        int ended = new ProcessBuilder(command).redirectErrorStream(true).redirectOutput(printed.toFile()).start().waitFor();
        assertEquals(0, ended, Files.readString(printed));
        return Files.readString(printed);
    }

    @Test
    void publicTypesAndMembersAreListedInOrder() throws IOException, InterruptedException {
        String file = Files.writeString(directory.resolve("Api.java"), SOURCE).toString();
        assertEquals(0, ToolProvider.getSystemJavaCompiler().run(null, null, null, "-proc:none", file));
        assertEquals("""
                Api$Codec: public abstract byte[] encode(Object)
                Api$Codec: public interface
                Api$Step: is a java.lang.annotation.Annotation
                Api$Step: public abstract String lease() default ""
                Api$Step: public interface
                Api: is a AutoCloseable
                Api: public Api()
                Api: public class
                Api: public java.util.List<String> names()
                Api: public static final int LIMIT = 8
                Api: public void close()
                """, run("signatures", directory));
    }

    @Test
    void aPropertyIsListedWithItsTypeAndDefault() throws IOException, InterruptedException {
        String metadata = """
                {
                  "properties": [
                    {
                      "name": "ticketrail.timeout",
                      "type": "java.time.Duration",
                      "defaultValue": "30s"
                    }
                  ]
                }""";
        assertEquals("""
                ticketrail.timeout: default "30s"
                ticketrail.timeout: type "java.time.Duration"
                """, run("properties", Files.writeString(directory.resolve("metadata.json"), metadata)));
    }
}
