package io.github.ticketrail.spring;

import io.github.ticketrail.client.Call;
import io.github.ticketrail.client.Task;
import io.github.ticketrail.client.TypeRef;
import java.lang.reflect.InvocationTargetException;
import java.lang.reflect.Method;
import java.lang.reflect.Modifier;
import java.lang.reflect.Type;
import java.sql.Connection;
import java.util.ArrayList;
import java.util.List;
import java.util.Set;
import java.util.concurrent.CompletionStage;
import java.util.concurrent.Future;
import org.jspecify.annotations.Nullable;
import org.springframework.aop.support.AopUtils;
import org.springframework.core.GenericTypeResolver;
import org.springframework.core.KotlinDetector;
import org.springframework.core.ReactiveAdapterRegistry;
import org.springframework.core.annotation.AnnotatedElementUtils;
import org.springframework.scheduling.annotation.Async;
import org.springframework.util.ReflectionUtils;

/** An annotated method whose signature was checked. It is called through its bean's proxy, so that advice applies. */
final class HandlerMethod {
    /** What a parameter gets. */
    enum Argument {
        BODY("a body"),
        TASK("a Task"),
        CALL("a Call"),
        CONNECTION("a Connection");

        private final String text;

        Argument(String text) {
            this.text = text;
        }
    }

    private final Object bean;
    private final Method invocable;
    private final List<Argument> arguments = new ArrayList<>();
    private Type body = byte[].class;

    /** Throws {@link IllegalArgumentException} for a method that cannot be a handler with these arguments. */
    HandlerMethod(Object bean, Class<?> type, Method method, Set<Argument> offered) {
        requireBlocking(type, method);
        if (Modifier.isStatic(method.getModifiers())) {
            throw new IllegalArgumentException("expected a method of the bean, but it is static");
        }
        // It would run on the proxy itself: without its advice, and with fields that are null.
        if (AopUtils.isCglibProxy(bean) && (method.getModifiers() & (Modifier.FINAL | Modifier.PRIVATE)) != 0) {
            throw new IllegalArgumentException("expected a method that its proxy can override, but it is final or private");
        }
        for (int i = 0; i < method.getParameterCount(); i++) {
            Argument argument = argument(method.getParameterTypes()[i]);
            if (!offered.contains(argument) || arguments.contains(argument)) {
                List<String> expected = offered.stream().sorted().map(each -> each.text).toList();
                throw new IllegalArgumentException("expected at most one each of " + expected + " as parameters, but parameter "
                        + (i + 1) + " is " + argument.text + (arguments.contains(argument) ? " too" : ""));
            }
            arguments.add(argument);
            if (argument == Argument.BODY) {
                body = GenericTypeResolver.resolveType(method.getGenericParameterTypes()[i], type);
            }
        }
        this.bean = bean;
        invocable = AopUtils.selectInvocableMethod(method, bean.getClass());
        ReflectionUtils.makeAccessible(invocable);
    }

    /** A method that returns before its work is done would have its message acked too early. */
    private static void requireBlocking(Class<?> type, Method method) {
        Class<?> result = method.getReturnType();
        String found = null;
        if (KotlinDetector.isSuspendingFunction(method)) {
            found = "it is a suspending function; use runBlocking";
        } else if (AnnotatedElementUtils.hasAnnotation(method, Async.class)
                || AnnotatedElementUtils.hasAnnotation(type, Async.class)) {
            found = "it is @Async";
        } else if (Future.class.isAssignableFrom(result)
                || CompletionStage.class.isAssignableFrom(result)
                || ReactiveAdapterRegistry.getSharedInstance().getAdapter(result) != null) {
            found = "it returns a " + result.getSimpleName();
        }
        if (found != null) {
            throw new IllegalArgumentException("expected a method that returns when its work is done, but " + found);
        }
    }

    private static Argument argument(Class<?> type) {
        if (type == Task.class) {
            return Argument.TASK;
        } else if (type == Call.class) {
            return Argument.CALL;
        } else if (type == Connection.class) {
            return Argument.CONNECTION;
        } else if (type.getPackageName().equals(Task.class.getPackageName())) {
            throw new IllegalArgumentException("expected a body of your own type, but a parameter is a " + type.getName());
        }
        return Argument.BODY;
    }

    /** The type of the body. A method without one gets bytes, which always decode. */
    TypeRef<Object> body() {
        return TypeRef.ofType(body);
    }

    boolean takes(Argument argument) {
        return arguments.contains(argument);
    }

    @Nullable Object call(@Nullable Object body, Task task, @Nullable Call call, @Nullable Connection db) throws Exception {
        Object[] values = new Object[arguments.size()];
        for (int i = 0; i < values.length; i++) {
            values[i] = switch (arguments.get(i)) {
                case BODY -> body;
                case TASK -> task;
                case CALL -> call;
                case CONNECTION -> db;
            };
        }
        try {
            // A client of the application's own lacks the hook.
            return LogContext.around(task, () -> invocable.invoke(bean, values));
        } catch (InvocationTargetException thrown) {
            ReflectionUtils.rethrowException(thrown.getTargetException());
            throw thrown;
        }
    }
}
