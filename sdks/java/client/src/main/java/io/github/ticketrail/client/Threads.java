package io.github.ticketrail.client;

import java.util.concurrent.ExecutorService;
import java.util.concurrent.SynchronousQueue;
import java.util.concurrent.ThreadFactory;
import java.util.concurrent.ThreadPoolExecutor;
import java.util.concurrent.TimeUnit;
import java.util.concurrent.atomic.AtomicLong;

/** Makes threads that inherit no thread local: an inherited value is one object, which all jobs would share. */
final class Threads {
    private Threads() {}

    /** Numbered platform threads, with the caller's context class loader. */
    static ThreadFactory daemons(String prefix) {
        AtomicLong count = new AtomicLong();
        return withCallersLoader(work -> daemon(prefix + count.incrementAndGet(), work));
    }

    static Thread daemon(String name, Runnable work) {
        Thread thread = Thread.ofPlatform().name(name).daemon().inheritInheritableThreadLocals(false).unstarted(work);
        thread.setContextClassLoader(Thread.currentThread().getContextClassLoader());
        return thread;
    }

    /** Any caller may create such a thread, so it inherits neither a priority nor a class loader. */
    @SuppressWarnings("ThreadPriorityCheck") // A shared thread must not inherit the priority of the caller that starts it.
    static ThreadFactory shared(String name) {
        return work -> {
            Thread thread = daemon(name, work);
            thread.setPriority(Thread.NORM_PRIORITY);
            thread.setContextClassLoader(Threads.class.getClassLoader());
            return thread;
        };
    }

    /** An unbounded pool, since its users limit their tasks. It drops those that come after its shutdown. */
    static ExecutorService pool(ThreadFactory threads) {
        return new ThreadPoolExecutor(0, Integer.MAX_VALUE, 1, TimeUnit.MINUTES, new SynchronousQueue<>(), threads,
                new ThreadPoolExecutor.DiscardPolicy());
    }

    /** A thread that inherits no thread locals does not inherit the class loader either. */
    static ThreadFactory withCallersLoader(ThreadFactory threads) {
        ClassLoader loader = Thread.currentThread().getContextClassLoader();
        return work -> {
            Thread thread = threads.newThread(work);
            thread.setContextClassLoader(loader);
            return thread;
        };
    }
}
