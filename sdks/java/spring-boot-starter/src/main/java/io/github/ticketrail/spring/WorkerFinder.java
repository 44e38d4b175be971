package io.github.ticketrail.spring;

import static io.github.ticketrail.spring.HandlerMethod.Argument.BODY;
import static io.github.ticketrail.spring.HandlerMethod.Argument.CALL;
import static io.github.ticketrail.spring.HandlerMethod.Argument.CONNECTION;
import static io.github.ticketrail.spring.HandlerMethod.Argument.TASK;

import io.github.ticketrail.client.Inbox;
import io.github.ticketrail.client.Participant;
import io.github.ticketrail.client.PostgresInbox;
import io.github.ticketrail.client.Queue;
import io.github.ticketrail.client.StepHandler;
import io.github.ticketrail.client.TicketrailClient;
import io.github.ticketrail.client.Worker;
import io.github.ticketrail.client.WorkerBuilder;
import java.lang.annotation.Annotation;
import java.lang.reflect.Method;
import java.time.Duration;
import java.util.ArrayList;
import java.util.Arrays;
import java.util.HashMap;
import java.util.HashSet;
import java.util.LinkedHashMap;
import java.util.List;
import java.util.Map;
import java.util.Optional;
import java.util.Set;
import java.util.function.BiConsumer;
import java.util.function.UnaryOperator;
import java.util.stream.Stream;
import org.jspecify.annotations.Nullable;
import org.springframework.aop.framework.autoproxy.AutoProxyUtils;
import org.springframework.aop.scope.ScopedProxyUtils;
import org.springframework.boot.convert.DurationStyle;
import org.springframework.context.ConfigurableApplicationContext;
import org.springframework.core.MethodIntrospector;
import org.springframework.core.annotation.AnnotatedElementUtils;
import org.springframework.util.ClassUtils;
import org.springframework.util.ReflectionUtils;

/** Turns annotated methods into workers: one for each listener, and one for each queue of a step or an undo. */
final class WorkerFinder {
    static final String NO_DATABASE = "add spring-boot-starter-jdbc and set spring.datasource.url to a PostgreSQL database";
    static final String NO_INBOX = NO_DATABASE + ", or, in a test, declare a bean Inbox.memory()";

    private final ConfigurableApplicationContext context;
    private final TicketrailClient client;
    private final TicketrailProperties properties;
    private final Map<String, WorkerBuilder<?>> workers = new LinkedHashMap<>();
    private final Map<String, SagaQueue> sagaQueues = new HashMap<>();
    private final Set<String> undoQueues = new HashSet<>();
    private final Set<String> askQueues = new HashSet<>();
    private final @Nullable PoolLimits pools;
    private @Nullable TransactionAttributes attributes;

    /** A bean's method. The bean is made only if the method is a handler, which also wakes a lazy one. */
    private record Site(String bean, Class<?> type, Method method) {
        String name() {
            return bean + "." + method.getName();
        }
    }

    private record Options(Optional<Integer> concurrency, Optional<Duration> lease) {}

    /** A step and an undo may share a queue, and then one worker must serve both. */
    private record SagaQueue(Participant participant, Options options) {}

    WorkerFinder(ConfigurableApplicationContext context, TicketrailClient client, TicketrailProperties properties) {
        this.context = context;
        this.client = client;
        this.properties = properties;
        boolean hasJdbc = Stream.of("org.springframework.boot.jdbc.DataSourceBuilder", "org.springframework.jdbc.core.JdbcTemplate")
                .allMatch(name -> ClassUtils.isPresent(name, WorkerFinder.class.getClassLoader()));
        pools = hasJdbc ? new PoolLimits(context.getBeanFactory()) : null;
    }

    /** Returns all workers by name, also those that are beans. Call it once, when the beans are ready. */
    Map<String, WorkerBuilder<?>> find() {
        List<Site> sites = sites();
        each(sites, TicketrailListener.class, this::addListener);
        each(sites, SagaStep.class, (site, it) ->
                addStep(site, resolve(it.value()), false, it.inTransaction(), options(it.concurrency(), it.lease())));
        each(sites, SagaUndo.class, (site, it) ->
                addStep(site, resolve(it.value()), true, it.inTransaction(), options(it.concurrency(), it.lease())));
        each(sites, SagaAsk.class, this::addAsk);
        context.getBeansOfType(WorkerBuilder.class).forEach(this::add);
        if (pools != null) {
            pools.applyTo(workers.values());
        }
        return workers;
    }

    private List<Site> sites() {
        List<Class<? extends Annotation>> annotations =
                List.of(TicketrailListener.class, SagaStep.class, SagaUndo.class, SagaAsk.class);
        ReflectionUtils.MethodFilter isHandler =
                method -> annotations.stream().anyMatch(annotation -> AnnotatedElementUtils.hasAnnotation(method, annotation));
        List<Site> sites = new ArrayList<>();
        for (String bean : context.getBeanNamesForType(Object.class)) {
            Class<?> type = AutoProxyUtils.determineTargetClass(context.getBeanFactory(), bean);
            // Spring's own classes are many, and some name classes that are absent.
            if (type != null && !ScopedProxyUtils.isScopedTarget(bean) && !type.getName().startsWith("org.springframework.")) {
                Class<?> own = ClassUtils.getUserClass(type);
                methods(own, isHandler).forEach(method -> sites.add(new Site(bean, own, method)));
            }
        }
        return sites;
    }

    private static Set<Method> methods(Class<?> type, ReflectionUtils.MethodFilter filter) {
        try {
            return MethodIntrospector.selectMethods(type, filter);
        } catch (IllegalStateException error) {
            // A library's bean may have a method whose types are in an optional dependency.
            if (error.getCause() instanceof NoClassDefFoundError) {
                return Set.of();
            }
            throw error;
        }
    }

    private static <A extends Annotation> void each(List<Site> sites, Class<A> type, BiConsumer<Site, A> add) {
        for (Site site : sites) {
            A annotation = AnnotatedElementUtils.findMergedAnnotation(site.method, type);
            try {
                if (annotation != null) {
                    add.accept(site, annotation);
                }
            } catch (IllegalArgumentException | IllegalStateException error) {
                String where = "@" + type.getSimpleName() + " on " + site.type.getName() + "." + site.method.getName();
                throw new IllegalStateException(where + ": " + error.getMessage(), error);
            }
        }
    }

    private void addListener(Site site, TicketrailListener listener) {
        List<String> queues = Arrays.stream(listener.value()).map(this::resolve).toList();
        if (queues.isEmpty() || queues.contains("")) {
            throw new IllegalArgumentException("expected the names of queues, but they are " + queues);
        }
        HandlerMethod handler = handler(site, listener.inTransaction() ? Set.of(BODY, TASK, CONNECTION) : Set.of(BODY, TASK));
        InTransaction marked = listener.inTransaction() ? inTransaction(site, handler) : null;
        Queue first = client.queue(queues.get(0));
        Worker.Builder worker = marked != null
                ? first.workerInTransaction(markers(handler), handler.body(), marked)
                : first.worker(handler.body(), (body, task) -> handler.call(body, task, null, null));
        queues.stream().skip(1).forEach(worker::also);
        duration(listener.timeout()).ifPresent(worker::timeout);
        add(site.name(), configure(worker, options(listener.concurrency(), listener.lease())));
        noteMethod(worker, site);
    }

    private void noteMethod(WorkerBuilder<?> worker, Site site) {
        if (pools != null) {
            pools.addMethod(worker, site.type, site.method);
        }
    }

    private PostgresInbox markers(HandlerMethod handler) {
        if (!(context.getBeanProvider(Inbox.class).getIfAvailable() instanceof PostgresInbox inbox)) {
            throw new IllegalStateException("expected a PostgresInbox for processed markers, but there is none; " + NO_DATABASE);
        }
        requireSpringsTransaction(handler);
        return inbox;
    }

    private InTransaction inTransaction(Site site, HandlerMethod handler) {
        if (!ClassUtils.isPresent("org.springframework.transaction.TransactionDefinition", WorkerFinder.class.getClassLoader())) {
            return new InTransaction(handler, UnaryOperator.identity(), UnaryOperator.identity());
        }
        if (attributes == null) {
            attributes = new TransactionAttributes(context.getBeanFactory());
        }
        return new InTransaction(handler, attributes.of(site.type, site.method), attributes.failuresOf(site.type, site.method));
    }

    private void requireSpringsTransaction(HandlerMethod handler) {
        if (!context.containsBean(InboxConfiguration.INBOX) && !handler.takes(CONNECTION)) {
            throw new IllegalArgumentException("expected the inbox of the starter, which is in Spring's transactions, but "
                    + "the application has its own Inbox bean; remove it, or have the method work on a Connection parameter");
        }
    }

    private void addStep(Site site, String queue, boolean undo, boolean inTransaction, Options options) {
        if (queue.isEmpty()) {
            throw new IllegalArgumentException("expected the name of a queue, but it is empty");
        }
        HandlerMethod handler = handler(site, inTransaction ? Set.of(BODY, TASK, CALL, CONNECTION) : Set.of(BODY, TASK, CALL));
        Participant participant = participant(site, queue, options);
        noteMethod(participant, site);
        if (inTransaction) {
            InTransaction work = inTransaction(site, handler);
            requireSpringsTransaction(handler);
            if (undo) {
                participant.undoInTransaction(queue, handler.body(), work);
            } else {
                participant.stepInTransaction(queue, handler.body(), work);
            }
        } else {
            StepHandler<Object> work = (input, call) -> handler.call(input, call.task(), call, null);
            if (undo) {
                participant.undo(queue, handler.body(), work);
            } else {
                participant.step(queue, handler.body(), work);
            }
        }
        if (undo) {
            undoQueues.add(queue);
        }
    }

    private Participant participant(Site site, String queue, Options options) {
        SagaQueue served = sagaQueues.computeIfAbsent(queue, _ -> {
            Inbox inbox = context.getBeanProvider(Inbox.class).getIfAvailable(() -> {
                throw new IllegalStateException("expected an inbox for sagas, but there is no database; " + NO_INBOX);
            });
            Participant participant = client.participant(inbox).timeout(properties.sagas().timeout());
            add(site.name(), configure(participant, options));
            return new SagaQueue(participant, options);
        });
        if (!served.options.equals(options)) {
            throw new IllegalArgumentException("expected one concurrency and one lease for " + queue + ", but it has two");
        }
        return served.participant;
    }

    private void addAsk(Site site, SagaAsk ask) {
        String queue = resolve(ask.value());
        Class<?> result = site.method.getReturnType();
        HandlerMethod handler = handler(site, Set.of(TASK, CALL));
        if (result != boolean.class) {
            throw new IllegalArgumentException("expected the return type boolean, but it is " + result.getSimpleName());
        }
        if (!undoQueues.contains(queue)) {
            throw new IllegalArgumentException("expected the queue of a @SagaUndo, but " + queue + " has none");
        }
        if (!askQueues.add(queue)) {
            throw new IllegalArgumentException("expected one @SagaAsk for " + queue + ", but it has two");
        }
        sagaQueues.get(queue).participant.ask(queue, call -> Boolean.TRUE.equals(handler.call(null, call.task(), call, null)));
    }

    private HandlerMethod handler(Site site, Set<HandlerMethod.Argument> offered) {
        return new HandlerMethod(context.getBean(site.bean), site.type, site.method, offered);
    }

    private WorkerBuilder<?> configure(WorkerBuilder<?> worker, Options options) {
        worker.concurrency(options.concurrency.orElse(properties.workers().concurrency())).drain(properties.workers().drain());
        worker.maxOverdue(properties.workers().maxOverdue());
        options.lease.ifPresent(worker::lease);
        return worker;
    }

    /** Overloaded methods have the same name. */
    private void add(String name, WorkerBuilder<?> worker) {
        String free = name;
        for (int i = 2; workers.putIfAbsent(free, worker) != null; i++) {
            free = name + "#" + i;
        }
    }

    private Options options(String concurrency, String lease) {
        String number = resolve(concurrency);
        try {
            return new Options(number.isEmpty() ? Optional.empty() : Optional.of(Integer.valueOf(number)), duration(lease));
        } catch (NumberFormatException error) {
            throw new IllegalArgumentException("expected a number as the concurrency, but it is " + number, error);
        }
    }

    private Optional<Duration> duration(String attribute) {
        return Optional.of(resolve(attribute)).filter(text -> !text.isEmpty()).map(DurationStyle::detectAndParse);
    }

    private String resolve(String attribute) {
        return context.getEnvironment().resolveRequiredPlaceholders(attribute).strip();
    }
}
