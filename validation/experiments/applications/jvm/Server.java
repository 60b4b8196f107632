// An application server on the JDK's HTTP server, with a fixed thread pool.
//
// Usage: java Server.java HOST PORT THREADS
//
// The header `X-Work: CPU_MS,WAIT_MS` says what a request needs. The handler computes for half of
// the CPU time, sleeps, and computes for the other half. A request without it is a health check.

import com.sun.net.httpserver.HttpExchange;
import com.sun.net.httpserver.HttpServer;
import java.io.IOException;
import java.lang.management.ManagementFactory;
import java.lang.management.ThreadMXBean;
import java.net.InetSocketAddress;
import java.util.TreeMap;
import java.util.concurrent.Executors;
import java.util.concurrent.locks.LockSupport;

public class Server {
    private static final ThreadMXBean THREADS = ManagementFactory.getThreadMXBean();
    /** Receives every result, so that the compiler cannot remove the work. */
    private static volatile int checksum;

    public static void main(String[] args) throws IOException {
        var address = new InetSocketAddress(args[0], Integer.parseInt(args[1]));
        var server = HttpServer.create(address, 1024);
        server.setExecutor(Executors.newFixedThreadPool(Integer.parseInt(args[2])));
        server.createContext("/", Server::handle);
        server.start();
    }

    private static void handle(HttpExchange exchange) throws IOException {
        String work = exchange.getRequestHeaders().getFirst("X-Work");
        if (work != null) {
            String[] times = work.split(",");
            double cpuMs = Double.parseDouble(times[0]);
            compute(cpuMs / 2);
            LockSupport.parkNanos((long) (Double.parseDouble(times[1]) * 1e6));
            compute(cpuMs / 2);
        }
        exchange.sendResponseHeaders(200, -1);
        exchange.close();
    }

    /** Uses this much CPU time. It allocates throughout, so the garbage collector runs too. */
    private static void compute(double ms) {
        long endNs = THREADS.getCurrentThreadCpuTime() + (long) (ms * 1e6);
        while (THREADS.getCurrentThreadCpuTime() < endNs) {
            var fields = new TreeMap<String, Integer>();
            for (int i = 0; i < 200; i++) {
                fields.put("field" + (i * 7919 + checksum) % 1000, i);
            }
            checksum = fields.toString().hashCode() & 0xffff;
        }
    }
}
