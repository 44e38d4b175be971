package io.github.ticketrail.spring;

import io.github.ticketrail.client.Transactions;
import io.github.ticketrail.client.internal.Advances;
import io.github.ticketrail.client.testing.TestServer;
import java.io.IOException;
import java.net.URLEncoder;
import java.nio.charset.StandardCharsets;
import java.sql.Connection;
import java.sql.DatabaseMetaData;
import java.sql.ResultSet;
import java.sql.SQLException;
import java.sql.Statement;
import java.util.List;
import java.util.stream.Stream;
import javax.sql.DataSource;
import org.apache.commons.logging.LogFactory;
import org.jspecify.annotations.Nullable;
import org.springframework.beans.factory.BeanFactory;
import org.springframework.beans.factory.ObjectProvider;
import org.springframework.beans.factory.support.BeanDefinitionRegistry;
import org.springframework.boot.context.properties.bind.Binder;
import org.springframework.boot.jdbc.DataSourceBuilder;
import org.springframework.boot.jdbc.UnsupportedDataSourcePropertyException;
import org.springframework.boot.sql.init.dependency.DependsOnDatabaseInitialization;
import org.springframework.context.ConfigurableApplicationContext;
import org.springframework.context.annotation.AnnotatedBeanDefinitionReader;
import org.springframework.context.annotation.Bean;
import org.springframework.core.env.Environment;
import org.springframework.core.io.FileSystemResourceLoader;
import org.springframework.jdbc.datasource.DriverManagerDataSource;
import org.springframework.test.context.ContextConfigurationAttributes;
import org.springframework.test.context.ContextCustomizer;
import org.springframework.test.context.ContextCustomizerFactory;
import org.springframework.test.context.DynamicPropertyRegistrar;
import org.springframework.test.context.MergedContextConfiguration;
import org.springframework.test.context.TestContextAnnotationUtils;
import org.springframework.util.ClassUtils;

/** Adds the beans of {@link AutoConfigureTestServer} to a test's context. Only Spring's test framework loads this class. */
final class TestServerCustomizers implements ContextCustomizerFactory {
    @Override
    public @Nullable ContextCustomizer createContextCustomizer(Class<?> test, List<ContextConfigurationAttributes> attributes) {
        AutoConfigureTestServer annotation = TestContextAnnotationUtils.findMergedAnnotation(test, AutoConfigureTestServer.class);
        return annotation == null ? null : new Customizer(List.of(annotation.value()));
    }

    /** Tests share a context if their customizers are equal. */
    record Customizer(List<String> files) implements ContextCustomizer {
        @Override
        public void customizeContext(ConfigurableApplicationContext context, MergedContextConfiguration merged) {
            context.getBeanFactory().registerSingleton(Customizer.class.getName(), this);
            boolean hasJdbc = Stream.of("org.springframework.boot.jdbc.DataSourceBuilder", "org.springframework.jdbc.core.JdbcTemplate")
                    .allMatch(name -> ClassUtils.isPresent(name, context.getClassLoader()));
            new AnnotatedBeanDefinitionReader((BeanDefinitionRegistry) context.getBeanFactory())
                    .register(hasJdbc ? WithDatabase.class : WithoutDatabase.class, Properties.class);
        }

        TestServer applyTo(TestServer server) {
            try {
                for (String file : files) {
                    server.apply(new FileSystemResourceLoader().getResource(file).getContentAsString(StandardCharsets.UTF_8));
                }
                return server;
            } catch (IOException | RuntimeException error) {
                server.close();
                throw new IllegalStateException("expected to apply " + files + ", but " + error, error);
            }
        }
    }

    static final class Properties {
        /**
         * The node has no TLS and no tokens, and its relay serves one namespace. It starts only when its address is needed: it takes
         * the DataSource, whose properties may come from a registrar that has not run yet.
         */
        @Bean
        static DynamicPropertyRegistrar ticketrailTestProperties(ObjectProvider<TestServer> server) {
            return properties -> {
                properties.add("ticketrail.addr", () -> server.getObject().address());
                properties.add("ticketrail.namespace", () -> "default");
                List.of("token", "token-file", "tls.ca", "tls.cert", "tls.key")
                        .forEach(name -> properties.add("ticketrail." + name, () -> "none"));
            };
        }
    }

    static final class WithoutDatabase {
        @Bean
        static TestServer ticketrailTestServer(Customizer customizer) {
            return customizer.applyTo(TestServer.startShared());
        }
    }

    static final class WithDatabase {
        /** The migrations come first, because Flyway refuses a schema that has tables already. */
        @Bean
        @DependsOnDatabaseInitialization
        static TestServer ticketrailTestServer(Customizer customizer, BeanFactory beans, Environment environment) throws SQLException {
            DataSource database = beans.getBeanProvider(Transactions.class).getIfAvailable() instanceof SpringTransactions chosen
                    ? chosen.database() : beans.getBeanProvider(DataSource.class).getIfUnique();
            // The bean of the properties waits for this node's address.
            boolean createsTables = Binder.get(environment).bind("ticketrail.create-tables", Boolean.class).orElse(false);
            return customizer.applyTo(database == null ? TestServer.startShared() : startFor(database, createsTables));
        }

        private static TestServer startFor(DataSource database, boolean createsTables) throws SQLException {
            try (Connection db = database.getConnection()) {
                DatabaseMetaData about = db.getMetaData();
                if (!about.getDatabaseProductName().equals("PostgreSQL")) {
                    return TestServer.startShared();
                }
                // A relay would create the outbox, and so hide that a migration is missing.
                if (!createsTables && !hasOutbox(db)) {
                    LogFactory.getLog(AutoConfigureTestServer.class)
                            .info("The test server runs no relay: ticketrail_outbox is missing, and ticketrail.create-tables is off");
                    TestServer server = TestServer.startShared();
                    Advances.checkAfterEach(server, () -> requireNoRows(database));
                    return server;
                }
                return TestServer.start(withSearchPath(about.getURL(), db), about.getUserName(), password(database));
            }
        }

        private static boolean hasOutbox(Connection db) throws SQLException {
            return select(db, "SELECT to_regclass('ticketrail_outbox')") != null;
        }

        /** A node takes its relay when it starts. Rows that are published count too: another context's node has got those. */
        private static void requireNoRows(DataSource database) {
            try (Connection db = database.getConnection()) {
                if (hasOutbox(db) && select(db, "SELECT id FROM ticketrail_outbox LIMIT 1") != null) {
                    throw new IllegalStateException("expected a relay for the rows of ticketrail_outbox, but the test server started "
                            + "before that table was created, and runs none; set ticketrail.create-tables=true for the test, "
                            + "or create the table in a migration");
                }
            } catch (SQLException error) {
                throw new IllegalStateException("expected to look for rows in ticketrail_outbox, but " + error.getMessage(), error);
            }
        }

        /** The pool or the driver may set a search path that the URL does not show. That of the role or the database needs no help. */
        private static String withSearchPath(String url, Connection db) throws SQLException {
            String path = select(db, "SELECT setting FROM pg_settings WHERE name = 'search_path' AND source IN ('client', 'session')");
            return path == null ? url
                    : url + (url.contains("?") ? "&" : "?") + "currentSchema=" + URLEncoder.encode(path, StandardCharsets.UTF_8);
        }

        private static @Nullable String select(Connection db, String query) throws SQLException {
            try (Statement statement = db.createStatement(); ResultSet row = statement.executeQuery(query)) {
                return row.next() ? row.getString(1) : null;
            }
        }

        /** Without one, the node looks where psql does, and says so if it cannot log in. */
        private static @Nullable String password(DataSource database) {
            try {
                return DataSourceBuilder.derivedFrom(database).type(DriverManagerDataSource.class).build().getPassword();
            } catch (UnsupportedDataSourcePropertyException unknownPool) {
                return null;
            }
        }
    }
}
