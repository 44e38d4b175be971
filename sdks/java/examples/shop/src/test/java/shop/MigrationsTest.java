package shop;

import static org.assertj.core.api.Assertions.assertThat;
import static org.assertj.core.api.Assertions.assertThatThrownBy;

import io.github.ticketrail.client.Outbox;
import io.github.ticketrail.client.PostgresInbox;
import java.io.OutputStream;
import java.nio.file.Files;
import java.nio.file.Path;
import java.sql.Connection;
import java.util.UUID;
import java.util.regex.Pattern;
import java.util.stream.Stream;
import javax.sql.DataSource;
import liquibase.Liquibase;
import liquibase.command.CommandScope;
import liquibase.database.jvm.JdbcConnection;
import liquibase.resource.ClassLoaderResourceAccessor;
import liquibase.resource.CompositeResourceAccessor;
import liquibase.resource.DirectoryResourceAccessor;
import org.flywaydb.core.Flyway;
import org.junit.jupiter.api.AfterEach;
import org.junit.jupiter.api.BeforeAll;
import org.junit.jupiter.api.BeforeEach;
import org.junit.jupiter.api.Test;
import org.junit.jupiter.api.io.TempDir;
import org.springframework.core.io.ClassPathResource;
import org.springframework.core.io.FileSystemResource;
import org.springframework.jdbc.core.JdbcTemplate;
import org.springframework.jdbc.datasource.DriverManagerDataSource;
import org.springframework.jdbc.datasource.init.ResourceDatabasePopulator;
import org.springframework.jdbc.datasource.init.ScriptStatementFailedException;
import org.springframework.jdbc.datasource.init.ScriptUtils;

/** The usual migration tools upgrade the tables of 0.3.0, and keep their rows. Each test has a schema of its own. */
class MigrationsTest {
    private static final String RESOURCES = "io/github/ticketrail/client/";

    private final String schema = "migrations_" + UUID.randomUUID().toString().replace("-", "");
    private final DataSource database = new DriverManagerDataSource(urlOf(schema));
    private final JdbcTemplate sql = new JdbcTemplate(database);

    @TempDir
    private Path folder;

    /** Liquibase would report its use over the network. */
    @BeforeAll
    static void stayOffline() {
        System.setProperty("liquibase.analytics.enabled", "false");
    }

    @BeforeEach
    void createTheReleasedTables() {
        sql.execute("CREATE SCHEMA " + schema);
        released("inbox-0.3.0.sql").execute(database);
        ResourceDatabasePopulator outbox = released("outbox-0.3.0.sql");
        outbox.setSeparator(ScriptUtils.EOF_STATEMENT_SEPARATOR);
        outbox.execute(database);
        sql.execute("INSERT INTO ticketrail_inbox (key, state) VALUES ('k', 'done'); "
                + "INSERT INTO ticketrail_outbox (queue, aggregate, body) VALUES ('q', 'a', '')");
    }

    @AfterEach
    void dropSchema() {
        sql.execute("DROP SCHEMA IF EXISTS " + schema + ", " + schema + "_empty CASCADE");
    }

    private static String urlOf(String schema) {
        String url = System.getenv("SPRING_DATASOURCE_URL");
        return url + (url.contains("?") ? "&" : "?") + "currentSchema=" + schema;
    }

    private static ResourceDatabasePopulator released(String name) {
        return new ResourceDatabasePopulator(new FileSystemResource("../../../../cluster-tests/fixtures/schemas/" + name));
    }

    private static ResourceDatabasePopulator scripts(String... names) {
        return new ResourceDatabasePopulator(
                Stream.of(names).map(name -> new ClassPathResource(RESOURCES + name)).toArray(ClassPathResource[]::new));
    }

    private void assertUpgraded() {
        sql.execute("INSERT INTO ticketrail_outbox (queue, aggregate, body) VALUES ('q', 'a', '')");
        assertThat(sql.queryForList("""
                SELECT count(*) FROM ticketrail_inbox UNION ALL SELECT count(*) FROM ticketrail_outbox
                UNION ALL SELECT count(to_regclass('ticketrail_inbox_age'))
                UNION ALL SELECT count(*) FROM pg_trigger WHERE tgrelid = 'ticketrail_outbox'::regclass""", Integer.class))
                .containsExactly(1, 2, 1, 3);
    }

    @Test
    void flywayRunsTheShopsJavaMigration() {
        Flyway.configure().dataSource(database).baselineOnMigrate(true).load().migrate();
        assertUpgraded();
    }

    @Test
    void flywayRunsTheSql() throws Exception {
        Files.writeString(folder.resolve("V2__Ticketrail.sql"), PostgresInbox.schema() + Outbox.schema());
        Flyway.configure().dataSource(database).baselineOnMigrate(true).locations("filesystem:" + folder).load().migrate();
        assertUpgraded();
    }

    @Test
    void liquibaseRunsTheChangeSetOfThePage() throws Exception {
        String page = Files.readString(Path.of("../../../../docs/how-to/use-from-java.md"));
        Files.writeString(folder.resolve("changes.yaml"),
                Pattern.compile("(?s)```yaml\n(databaseChangeLog:.*?)```").matcher(page).results().findFirst().orElseThrow().group(1));
        var files = new CompositeResourceAccessor(new DirectoryResourceAccessor(folder), new ClassLoaderResourceAccessor());
        try (Connection db = database.getConnection()) {
            new Liquibase("changes.yaml", files, new JdbcConnection(db)).update("");
        }
        assertUpgraded();
    }

    /** Compares the schema with one that has no tables. */
    private String liquibaseDiff(String excluded) throws Exception {
        Path changes = folder.resolve(UUID.randomUUID() + ".xml");
        new CommandScope("diffChangelog").setOutput(OutputStream.nullOutputStream())
                .addArgumentValue("changelogFile", changes.toString())
                .addArgumentValue("url", urlOf(schema))
                .addArgumentValue("referenceUrl", urlOf(schema + "_empty"))
                .addArgumentValue("excludeObjects", excluded)
                .execute();
        return Files.exists(changes) ? Files.readString(changes) : "";
    }

    @Test
    void liquibaseLeavesExcludedTablesOutOfADiff() throws Exception {
        Outbox.install(database);
        sql.execute("CREATE SCHEMA " + schema + "_empty");
        assertThat(liquibaseDiff("other")).contains("<dropTable", "ticketrail_inbox");
        assertThat(liquibaseDiff("ticketrail_.*")).doesNotContain("ticketrail_");
    }

    @Test
    void springsScriptsNeedTheSeparatorAndFailWithoutIt() {
        ResourceDatabasePopulator scripts = scripts("install-inbox.sql", "install-outbox.sql");
        assertThatThrownBy(() -> scripts.execute(database)).isInstanceOf(ScriptStatementFailedException.class);
        scripts.setSeparator(ScriptUtils.EOF_STATEMENT_SEPARATOR);
        scripts.execute(database);
        assertUpgraded();
    }
}
