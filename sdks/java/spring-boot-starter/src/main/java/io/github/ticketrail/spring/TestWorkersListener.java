package io.github.ticketrail.spring;

import java.util.Collections;
import java.util.Set;
import java.util.WeakHashMap;
import org.jspecify.annotations.Nullable;
import org.springframework.test.context.TestContext;
import org.springframework.test.context.TestContextAnnotationUtils;
import org.springframework.test.context.TestExecutionListener;

/**
 * Stops the workers of a cached test context while another one is in use, or they would take its messages and bypass its mocks. Spring
 * 7 does that by itself unless it is told not to, and Spring 6 never does.
 */
final class TestWorkersListener implements TestExecutionListener {
    private static final Set<WorkerLifecycle> PAUSED = Collections.newSetFromMap(new WeakHashMap<>());
    private static @Nullable WorkerLifecycle active;

    @Override
    public void prepareTestInstance(TestContext test) {
        if (TestContextAnnotationUtils.hasAnnotation(test.getTestClass(), AutoConfigureTestServer.class)) {
            test.getApplicationContext().getBeanProvider(WorkerLifecycle.class).ifAvailable(TestWorkersListener::switchTo);
        }
    }

    /** A test instance can outlast a nested test with another context. */
    @Override
    public void beforeTestMethod(TestContext test) {
        prepareTestInstance(test);
    }

    private static synchronized void switchTo(WorkerLifecycle workers) {
        if (active != null && active != workers && active.isRunning()) {
            active.stop();
            PAUSED.add(active);
        }
        if (PAUSED.remove(workers)) {
            workers.start();
        }
        active = workers;
    }
}
