import java.io.BufferedReader;
import java.io.InputStreamReader;
import java.util.ArrayList;
import java.util.List;
import java.util.concurrent.Callable;
import java.util.concurrent.atomic.AtomicInteger;
import org.apache.curator.framework.CuratorFramework;
import org.apache.curator.framework.CuratorFrameworkFactory;
import org.apache.curator.framework.recipes.cache.CuratorCache;
import org.apache.curator.framework.recipes.leader.LeaderLatch;
import org.apache.curator.framework.recipes.locks.InterProcessMutex;
import org.apache.curator.framework.state.ConnectionState;
import org.apache.curator.retry.RetryForever;
import org.apache.zookeeper.CreateMode;

/** Runs Curator's lock, leader latch and cache. Checks them for each input line, and echoes the line. */
public class Recipes {
    static final int CLIENTS = 3;
    static final AtomicInteger holders = new AtomicInteger();
    static final AtomicInteger acquisitions = new AtomicInteger();

    static void require(boolean condition, String failure) {
        if (!condition) {
            System.out.println(failure);
            Runtime.getRuntime().halt(1);
        }
    }

    static void await(String what, Callable<Boolean> condition) throws Exception {
        long deadline = System.nanoTime() + 60_000_000_000L;
        while (!condition.call()) {
            require(System.nanoTime() < deadline, "waited 60 s for " + what);
            Thread.sleep(50);
        }
    }

    static void contend(InterProcessMutex lock) {
        try {
            while (true) {
                lock.acquire();
                require(holders.incrementAndGet() == 1, "the lock has two holders");
                Thread.sleep(20);
                holders.decrementAndGet();
                acquisitions.incrementAndGet();
                lock.release();
            }
        } catch (Exception error) {
            require(false, "the lock failed: " + error);
        }
    }

    public static void main(String[] arguments) throws Exception {
        List<CuratorFramework> clients = new ArrayList<>();
        List<LeaderLatch> latches = new ArrayList<>();
        for (int index = 0; index < CLIENTS; index++) {
            var client = CuratorFrameworkFactory.newClient(arguments[0], 30_000, 30_000, new RetryForever(200));
            client.getConnectionStateListenable()
                .addListener((source, state) -> require(state != ConnectionState.LOST, "a session expired"));
            client.start();
            client.create().creatingParentsIfNeeded().withMode(CreateMode.EPHEMERAL).forPath("/curator/up/" + index);
            clients.add(client);
            latches.add(new LeaderLatch(client, "/curator/latch"));
            latches.get(index).start();
            new Thread(() -> contend(new InterProcessMutex(client, "/curator/lock"))).start();
        }
        var cache = CuratorCache.build(clients.get(0), "/curator/cache");
        cache.start();
        var input = new BufferedReader(new InputStreamReader(System.in));
        for (String line; (line = input.readLine()) != null; ) {
            int before = acquisitions.get();
            await("20 acquisitions", () -> acquisitions.get() >= before + 20);

            await("one leader", () -> latches.stream().filter(LeaderLatch::hasLeadership).count() == 1);
            int leader = latches.indexOf(latches.stream().filter(LeaderLatch::hasLeadership).findAny().orElseThrow());
            latches.get(leader).close();
            await("a successor", () -> latches.stream().filter(LeaderLatch::hasLeadership).count() == 1);
            latches.set(leader, new LeaderLatch(clients.get(leader), "/curator/latch"));
            latches.get(leader).start();

            var writer = clients.get(1);
            String path = "/curator/cache/" + line;
            writer.create().idempotent().creatingParentsIfNeeded().forPath(path, new byte[1]);
            await("the cached node", () -> cache.get(path).isPresent());
            writer.setData().forPath(path, new byte[2]);
            await("the cached data", () -> cache.get(path).orElseThrow().getData().length == 2);
            writer.delete().quietly().forPath(path);
            await("the cached deletion", () -> cache.get(path).isEmpty());

            require(writer.getChildren().forPath("/curator/up").size() == CLIENTS, "an ephemeral node is lost");
            System.out.println(line);
        }
        Runtime.getRuntime().halt(0);
    }
}
