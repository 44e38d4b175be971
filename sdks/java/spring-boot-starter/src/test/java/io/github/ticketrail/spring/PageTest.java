package io.github.ticketrail.spring;

import static io.github.ticketrail.spring.Servers.eventually;
import static org.assertj.core.api.Assertions.assertThat;

import io.github.ticketrail.client.Saga;
import io.github.ticketrail.client.SagaInfo;
import io.github.ticketrail.client.testing.TestServer;
import java.io.File;
import java.nio.file.Files;
import java.nio.file.Path;
import java.sql.Connection;
import java.sql.DriverManager;
import java.sql.Statement;
import java.util.ArrayList;
import java.util.Arrays;
import java.util.List;
import java.util.Map;
import java.util.concurrent.TimeUnit;
import java.util.regex.Matcher;
import java.util.regex.Pattern;
import java.util.stream.Collectors;
import javax.tools.ToolProvider;
import org.junit.jupiter.api.AfterEach;
import org.junit.jupiter.api.BeforeEach;
import org.junit.jupiter.api.Test;
import org.junit.jupiter.api.io.TempDir;
import org.springframework.jdbc.core.JdbcTemplate;

/** Runs the application of docs/how-to/use-with-spring-boot.md in a JVM of its own, without a web server. */
class PageTest {
    /** A block whose first line is a comment with the name of its file. */
    private static final Pattern FILE = Pattern.compile("```\\w+\\n(?://|#|--) (\\S+)\\n(.*?)```", Pattern.DOTALL);
    /** What the page's application does not depend on. */
    private static final Pattern UNUSED =
            Pattern.compile("hibernate|jpa|spring-data|opentelemetry|micrometer-core|spring-boot-health|test-classes");

    @TempDir
    private Path folder;

    private String url;
    private TestServer rail;

    @BeforeEach
    void start() throws Exception {
        url = Servers.database("page");
        rail = TestServer.start(url);
    }

    @AfterEach
    void stop() {
        rail.close();
    }

    @Test
    void theApplicationRunsUntilSigtermAndThenDrains() throws Exception {
        JdbcTemplate sql = Servers.sql(url);
        Process shop = launch();
        try {
            eventually().until(() -> !shop.isAlive() || log().contains("Started Shop"));
            assertThat(shop.isAlive()).as(log()).isTrue();
            rail.client().queue("orders").send(Map.of("id", "o-1", "item", "tea", "cents", 300));
            assertThat(end("o-1")).isEqualTo(SagaInfo.Phase.COMPLETED);
            rail.client().queue("orders").send(Map.of("id", "o-2", "item", "tea", "cents", 30_000));
            assertThat(end("o-2")).isEqualTo(SagaInfo.Phase.COMPENSATED);
            assertThat(sql.queryForObject("SELECT free FROM stock", Integer.class)).isEqualTo(9);
            assertThat(sql.queryForList("SELECT id FROM orders", String.class)).containsExactlyInAnyOrder("o-1", "o-2");
            assertThat(log()).doesNotContain("inside a transaction");

            try (Connection db = DriverManager.getConnection(url); Statement lock = db.createStatement()) {
                db.setAutoCommit(false);
                lock.execute("LOCK stock");
                rail.client().saga("order").start("o-3", Map.of("id", "o-3", "item", "tea", "cents", 300));
                eventually().until(() -> !sql.queryForList("SELECT pid FROM pg_locks WHERE NOT granted").isEmpty());
                shop.destroy();
                assertThat(shop.waitFor(1, TimeUnit.SECONDS)).as("it waits for its step, beyond Spring's own limit").isFalse();
            }
            assertThat(shop.waitFor(Servers.PATIENCE.toSeconds(), TimeUnit.SECONDS)).as(log()).isTrue();
            assertThat(sql.queryForObject("SELECT free FROM stock", Integer.class)).as(log()).isEqualTo(8);
            assertThat(rail.client().saga("order").get("o-3").output("reserve", Integer.class)).contains(8);
        } finally {
            shop.destroyForcibly().waitFor();
        }
    }

    private Process launch() throws Exception {
        String classPath = Arrays.stream(System.getProperty("java.class.path").split(File.pathSeparator))
                .filter(entry -> !UNUSED.matcher(Path.of(entry).getFileName().toString()).find())
                .collect(Collectors.joining(File.pathSeparator, folder + File.pathSeparator, ""));
        List<String> javac = new ArrayList<>(List.of("-proc:none", "-cp", classPath, "-d", folder.toString()));
        Matcher block = FILE.matcher(Files.readString(Path.of("../../../docs/how-to/use-with-spring-boot.md")));
        while (block.find()) {
            Path file = Files.writeString(folder.resolve(Path.of(block.group(1)).getFileName()), block.group(2));
            if (file.toString().endsWith(".java")) {
                javac.add(file.toString());
            }
        }
        assertThat(ToolProvider.getSystemJavaCompiler().run(null, null, null, javac.toArray(String[]::new))).isZero();
        rail.apply(folder.resolve("order.yaml"));
        Servers.sql(url).execute(Files.readString(folder.resolve("shop.sql")));

        String java = Path.of(System.getProperty("java.home"), "bin", "java").toString();
        ProcessBuilder command = new ProcessBuilder(java, "-XX:TieredStopAtLevel=1", "-XX:+UseSerialGC", "-cp", classPath,
                "shop.Shop", "--spring.datasource.url=" + url, "--spring.lifecycle.timeout-per-shutdown-phase=100ms");
        command.environment().put("TICKETRAIL_ADDR", rail.address());
        return command.redirectErrorStream(true).redirectOutput(folder.resolve("log").toFile()).start();
    }

    private SagaInfo.Phase end(String id) {
        Saga orders = rail.client().saga("order");
        return eventually().ignoreExceptions().until(() -> orders.get(id), SagaInfo::isFinished).phase();
    }

    private String log() throws Exception {
        return Files.readString(folder.resolve("log"));
    }
}
