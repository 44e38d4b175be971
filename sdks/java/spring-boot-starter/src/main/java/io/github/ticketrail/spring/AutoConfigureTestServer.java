package io.github.ticketrail.spring;

import java.lang.annotation.Documented;
import java.lang.annotation.ElementType;
import java.lang.annotation.Inherited;
import java.lang.annotation.Retention;
import java.lang.annotation.RetentionPolicy;
import java.lang.annotation.Target;

/**
 * Connects the application of a Spring test to a {@link io.github.ticketrail.client.testing.TestServer}, and makes that a bean. If the
 * application's database is PostgreSQL, the server runs the relay for it, provided that the migrations or
 * {@code ticketrail.create-tables} create the outbox. If it is created later and has rows, {@code advance} throws.
 *
 * <p>All test contexts with the same database share one node. Only the workers of the running test's context receive messages.
 */
@Target(ElementType.TYPE)
@Retention(RetentionPolicy.RUNTIME)
@Documented
@Inherited
public @interface AutoConfigureTestServer {
    /** Files for {@code rail apply}: paths from the working directory, or locations such as {@code classpath:shop.yaml}. */
    String[] value() default {};
}
