/** Ticketrail in Spring Boot: a client bean, and workers for annotated methods. */
@NullMarked
package io.github.ticketrail.spring;

import org.jspecify.annotations.NullMarked;
