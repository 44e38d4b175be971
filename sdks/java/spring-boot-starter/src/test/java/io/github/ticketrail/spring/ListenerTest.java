package io.github.ticketrail.spring;

import static io.github.ticketrail.spring.Servers.RAIL;
import static io.github.ticketrail.spring.Servers.application;
import static io.github.ticketrail.spring.Servers.eventually;
import static org.assertj.core.api.Assertions.assertThat;

import io.github.ticketrail.client.Commit;
import io.github.ticketrail.client.Task;
import io.github.ticketrail.client.TaskException;
import io.github.ticketrail.client.Worker;
import java.io.IOException;
import java.time.Duration;
import java.util.List;
import java.util.concurrent.CopyOnWriteArrayList;
import java.util.concurrent.CountDownLatch;
import java.util.concurrent.TimeUnit;
import org.junit.jupiter.api.Test;
import org.springframework.context.annotation.Lazy;

class ListenerTest {
    record Order(String item) {}

    abstract static class Station<T> {
        final List<Object> seen = new CopyOnWriteArrayList<>();

        @TicketrailListener({"${queue}", "${queue}.late"})
        Commit take(Task task, List<T> batch) {
            seen.add(batch.get(0));
            return Commit.create().enqueue("served", task.queue());
        }

        @TicketrailListener("served")
        @SuppressWarnings("UnusedMethod") // The starter calls it.
        private void serve(String from) {
            seen.add(from);
        }
    }

    @Lazy
    static class Bar extends Station<Order> {}

    @Test
    void aLazyBeanGetsTypedBodiesFromSeveralQueues() {
        application().withPropertyValues("queue=bar").withUserConfiguration(Bar.class).run(context -> {
            RAIL.client().queue("bar").send(List.of(new Order("tea")));
            RAIL.client().queue("bar.late").send(List.of(new Order("wine")));
            assertThat(context.getBean(WorkerLifecycle.class).workers()).hasSize(2);
            eventually().untilAsserted(() -> assertThat(context.getBean(Bar.class).seen)
                    .containsExactlyInAnyOrder(new Order("tea"), new Order("wine"), "bar", "bar.late"));
        });
    }

    static class Failing {
        @TicketrailListener(value = "failing", timeout = "${limit:500ms}")
        void fail(String how) throws IOException, InterruptedException {
            switch (how) {
                case "checked" -> throw new IOException("no paper");
                case "permanent" -> throw TaskException.permanent("BAD_ADDRESS", "no such street");
                default -> new CountDownLatch(1).await();
            }
        }
    }

    @Test
    void whatAListenerThrowsIsTheVerdict() {
        RAIL.rail("queue", "create", "failing", "--max-attempts", "1");
        application().withBean(Failing.class).run(context -> {
            RAIL.client().queue("failing").sendMany(List.of("checked", "permanent", "hang"));
            eventually().ignoreExceptions().untilAsserted(() -> assertThat(RAIL.rail("msg", "peek", "failing.dlq", "-o", "json"))
                    .contains("\"IOException\"", "\"BAD_ADDRESS\"", "\"TIMEOUT\""));
        });
    }

    static class Crowd {
        final CountDownLatch all = new CountDownLatch(12);

        @TicketrailListener(value = "${queue}", concurrency = "${cooks:}")
        void meet() throws InterruptedException {
            all.countDown();
            all.await();
        }
    }

    @Test
    void concurrencyComesFromTheAnnotationOrTheProperty() {
        for (String property : List.of("cooks", "ticketrail.workers.concurrency")) {
            application().withPropertyValues("queue=" + property, property + "=12").withBean(Crowd.class).run(context -> {
                RAIL.client().queue(property).sendMany("twelve cooks".chars().boxed().toList());
                assertThat(context.getBean(Crowd.class).all.await(Servers.PATIENCE.toSeconds(), TimeUnit.SECONDS)).isTrue();
            });
        }
    }

    @Test
    void aWorkerBeanStartsAndStopsWithTheApplication() {
        List<String> seen = new CopyOnWriteArrayList<>();
        application().withPropertyValues("ticketrail.workers.auto-startup=false")
                .withBean("lambda", Worker.Builder.class, () ->
                        RAIL.client().queue("lambda").worker(String.class, (body, task) -> seen.add(body)))
                .run(context -> {
                    WorkerLifecycle lifecycle = context.getBean(WorkerLifecycle.class);
                    assertThat(lifecycle.workers()).isEmpty();
                    // Spring's test contexts are stopped and started again, too.
                    for (String round : List.of("first", "second")) {
                        context.start();
                        RAIL.client().queue("lambda").send(round);
                        eventually().until(() -> seen.contains(round));
                        context.stop();
                        assertThat(lifecycle.workers().get("lambda").ended()).isCompleted();
                    }
                });
    }

    static class Stubborn {
        final CountDownLatch begun = new CountDownLatch(1);

        @TicketrailListener("stubborn")
        void hang() throws InterruptedException {
            begun.countDown();
            new CountDownLatch(1).await();
        }
    }

    @Test
    void afterTheDrainAMessageIsReleasedWithoutAFailure() {
        application().withPropertyValues("ticketrail.workers.drain=50ms").withBean(Stubborn.class).run(context -> {
            RAIL.client().queue("stubborn").send("job");
            eventually().until(() -> context.getBean(Stubborn.class).begun.getCount() == 0);
            long before = System.nanoTime();
            context.close();
            assertThat(Duration.ofNanos(System.nanoTime() - before)).as("the default is 20 s").isLessThan(Duration.ofSeconds(15));
        });
        List<Integer> failures = new CopyOnWriteArrayList<>();
        Worker next = RAIL.client().queue("stubborn").worker(String.class, (body, task) -> failures.add(task.failures())).start();
        try (next) {
            eventually().untilAsserted(() -> assertThat(failures).containsExactly(0));
        }
    }
}
