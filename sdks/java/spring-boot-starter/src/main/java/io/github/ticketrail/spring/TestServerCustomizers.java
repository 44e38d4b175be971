package io.github.ticketrail.spring;

import io.github.ticketrail.client.Transactions;
import io.github.ticketrail.client.testing.TestServer;
import java.io.IOException;
import java.nio.charset.StandardCharsets;
import java.sql.Connection;
import java.sql.DatabaseMetaData;
import java.sql.SQLException;
import java.util.List;
import java.util.stream.Stream;
import javax.sql.DataSource;
import org.jspecify.annotations.Nullable;
import org.springframework.beans.factory.BeanFactory;
import org.springframework.beans.factory.support.BeanDefinitionRegistry;
import org.springframework.boot.jdbc.DataSourceBuilder;
import org.springframework.boot.jdbc.UnsupportedDataSourcePropertyException;
import org.springframework.boot.sql.init.dependency.DependsOnDatabaseInitialization;
import org.springframework.context.ConfigurableApplicationContext;
import org.springframework.context.annotation.AnnotatedBeanDefinitionReader;
import org.springframework.context.annotation.Bean;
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
        /** The node has no TLS and no tokens, and its relay serves one namespace. */
        @Bean
        static DynamicPropertyRegistrar ticketrailTestProperties(TestServer server) {
            return properties -> {
                properties.add("ticketrail.addr", server::address);
                properties.add("ticketrail.namespace", () -> "default");
                List.of("token", "token-file", "tls.ca", "tls.cert", "tls.key")
                        .forEach(name -> properties.add("ticketrail." + name, () -> ""));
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
        static TestServer ticketrailTestServer(Customizer customizer, BeanFactory beans) throws SQLException {
            DataSource database = beans.getBeanProvider(Transactions.class).getIfAvailable() instanceof SpringTransactions chosen
                    ? chosen.database() : beans.getBeanProvider(DataSource.class).getIfUnique();
            return customizer.applyTo(database == null ? TestServer.startShared() : startFor(database));
        }

        private static TestServer startFor(DataSource database) throws SQLException {
            try (Connection db = database.getConnection()) {
                DatabaseMetaData about = db.getMetaData();
                return about.getDatabaseProductName().equals("PostgreSQL")
                        ? TestServer.start(about.getURL(), about.getUserName(), password(database)) : TestServer.startShared();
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
