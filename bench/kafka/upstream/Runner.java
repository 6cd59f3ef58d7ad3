import java.io.*;
import java.lang.reflect.*;
import java.nio.file.Files;
import java.util.*;
import java.util.concurrent.*;
import java.util.stream.*;
import org.apache.kafka.common.test.ClusterInstance;
import org.apache.kafka.common.test.api.ClusterConfig;
import org.apache.kafka.common.test.junit.ClusterTestExtensions;
import org.junit.jupiter.api.*;
import org.junit.jupiter.api.extension.*;
import org.junit.jupiter.api.io.TempDir;
import org.opentest4j.TestAbortedException;

/** `list CLASS...` prints the cluster tests. `run [ESKER]` runs each test that standard input names, and prints its result. */
public class Runner {
    static final int TIMEOUT_SECONDS = 240;

    public static void main(String[] args) throws Exception {
        PrintStream out = System.out, err = System.err;
        Thread.currentThread().setUncaughtExceptionHandler((thread, e) -> {
            e.printStackTrace(err);
            Runtime.getRuntime().halt(1);
        });
        System.setOut(new PrintStream(OutputStream.nullOutputStream()));
        System.setErr(System.out);
        if (args[0].equals("list")) {
            for (String type : List.of(args).subList(1, args.length)) tests(type).keySet().forEach(name -> out.println(type + "#" + name));
            return;
        }
        String esker = args.length > 1 ? args[1] : null;
        if (esker != null) net.bytebuddy.agent.ByteBuddyAgent.install().addTransformer(new Rewriter());
        for (Scanner names = new Scanner(System.in); names.hasNext(); ) {
            String[] name = names.next().split("#");
            out.println(report(Class.forName(name[0]), tests(name[0]).get(name[1]), esker));
        }
        Runtime.getRuntime().halt(0);
    }

    static Map<String, Method> tests(String type) throws Exception {
        Map<String, Method> tests = new TreeMap<>();
        for (Method method : Class.forName(type, false, Runner.class.getClassLoader()).getDeclaredMethods()) {
            var annotations = Stream.of(method.getAnnotations()).map(each -> each.annotationType().getSimpleName());
            if (annotations.anyMatch(name -> name.matches("Cluster(Tests?|Template)")) && !method.isAnnotationPresent(Disabled.class))
                tests.put(method.getName(), method);
        }
        return tests;
    }

    static String report(Class<?> type, Method test, String esker) {
        long began = System.nanoTime();
        String result = "passed", detail = "";
        Cluster.missing = null;
        try {
            if (esker == null) onKafka(type, test); else onEsker(type, test, esker);
        } catch (Throwable e) {
            while (e instanceof InvocationTargetException) e = e.getCause();
            result = Cluster.missing != null || e instanceof TestAbortedException ? "inapplicable" : "FAIL";
            detail = Cluster.missing != null ? "needs " + Cluster.missing : describe(e);
        }
        return result + "\t" + (System.nanoTime() - began) / 1_000_000_000 + "\t" + detail;
    }

    static String describe(Throwable e) {
        Throwable root = e;
        while (root.getCause() != null) root = root.getCause();
        var lines = Stream.of(e.getStackTrace()).filter(frame -> frame.getClassName().endsWith("Test")).limit(3)
            .map(StackTraceElement::getLineNumber).toList();
        String text = ("at lines " + lines + ": " + e + (root == e ? "" : " / " + root)).replaceAll("\\s+", " ");
        return text.substring(0, Math.min(text.length(), 8000));
    }

    /** One for each broker configuration of the test. */
    static List<TestTemplateInvocationContext> contexts(Class<?> type, Method test) {
        ExtensionContext context = Reflection.proxy(ExtensionContext.class, (self, method, args) -> switch (method.getName()) {
            case "getRequiredTestClass" -> type;
            case "getRequiredTestMethod" -> test;
            default -> Optional.empty();
        });
        return new ClusterTestExtensions().provideTestTemplateInvocationContexts(context).toList();
    }

    static void onKafka(Class<?> type, Method test) throws Throwable {
        ClusterInstance kafka = null;
        for (Extension extension : contexts(type, test).get(0).getAdditionalExtensions()) {
            if (extension instanceof BeforeEachCallback before) before.beforeEach(null);
            if (extension instanceof ParameterResolver resolver) kafka = (ClusterInstance) resolver.resolveParameter(null, null);
        }
        try {
            call(type, test, kafka);
        } finally {
            kafka.stop();
        }
    }

    /** Uses the first configuration that Esker can provide. */
    static void onEsker(Class<?> type, Method test, String esker) throws Throwable {
        for (var context : contexts(type, test)) {
            ClusterConfig config = (ClusterConfig) Reflection.field(context, "clusterConfig").get(context);
            Cluster.missing = Cluster.unavailable(config);
            if (Cluster.missing != null) continue;
            try (Server server = new Server(esker, config)) {
                StandIns.server = server;
                StandIns.test = test.getName();
                try {
                    call(type, test, Reflection.proxy(ClusterInstance.class, new Cluster(server, config)));
                } finally {
                    if (server.hasCrashed()) {
                        Cluster.missing = null;
                        throw new AssertionError("Esker crashed: " + server.log());
                    }
                }
                return;
            }
        }
        throw new TestAbortedException();
    }

    static Object[] arguments(Executable target, Method test, ClusterInstance cluster) {
        TestInfo info = Reflection.proxy(TestInfo.class,
            (self, method, args) -> method.getName().equals("getDisplayName") ? test.getName() : Optional.of(test));
        target.setAccessible(true);
        return Stream.of(target.getParameterTypes()).map(type -> type == TestInfo.class ? info : cluster).toArray();
    }

    static void call(Class<?> type, Method test, ClusterInstance cluster) throws Throwable {
        List<Method> all = new ArrayList<>();
        for (Class<?> each = type; each != null; each = each.getSuperclass()) all.addAll(0, List.of(each.getDeclaredMethods()));
        FutureTask<Object> task = new FutureTask<>(() -> {
            Constructor<?> constructor = type.getDeclaredConstructors()[0];
            Object instance = constructor.newInstance(arguments(constructor, test, cluster));
            for (Field field : type.getDeclaredFields())
                if (field.isAnnotationPresent(TempDir.class)) Reflection.field(instance, field.getName()).set(instance, Files.createTempDirectory(""));
            try {
                for (Method m : all) if (m.isAnnotationPresent(BeforeEach.class)) m.invoke(instance, arguments(m, test, cluster));
                return test.invoke(instance, arguments(test, test, cluster));
            } finally {
                for (Method m : all) if (m.isAnnotationPresent(AfterEach.class)) m.invoke(instance, arguments(m, test, cluster));
            }
        });
        Thread thread = new Thread(task);
        thread.start();
        try {
            task.get(TIMEOUT_SECONDS, TimeUnit.SECONDS);
        } catch (ExecutionException e) {
            throw e.getCause();
        } catch (TimeoutException e) {
            e.setStackTrace(thread.getStackTrace());
            thread.interrupt();
            throw e;
        }
    }
}
