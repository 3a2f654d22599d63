import java.util.List;
import java.util.Scanner;
import java.util.concurrent.Semaphore;
import java.util.concurrent.TimeUnit;
import org.apache.zookeeper.CreateMode;
import org.apache.zookeeper.KeeperException;
import org.apache.zookeeper.Watcher.Event.EventType;
import org.apache.zookeeper.ZooDefs;
import org.apache.zookeeper.ZooKeeper;
import org.apache.zookeeper.data.ACL;
import org.apache.zookeeper.data.Id;

/** Signs in as the SASL user `java`. For each line, it checks its private node and its watch, and echoes the line. */
public class Sasl {
    public static void main(String[] arguments) throws Exception {
        Semaphore changes = new Semaphore(0);
        ZooKeeper client = new ZooKeeper(arguments[0], 30_000, event -> {
            if (event.getType() == EventType.NodeDataChanged) changes.release();
        });
        client.create("/java", null, ZooDefs.Ids.CREATOR_ALL_ACL, CreateMode.EPHEMERAL);
        List<ACL> acl = client.getACL("/java", null);
        if (!acl.equals(List.of(new ACL(ZooDefs.Perms.ALL, new Id("sasl", "java"))))) throw new AssertionError(acl);
        client.getData("/java", true, null);
        for (Scanner lines = new Scanner(System.in); lines.hasNextLine(); ) {
            String line = lines.nextLine();
            while (true) {
                try {
                    client.setData("/java", null, -1);
                    break;
                } catch (KeeperException.ConnectionLossException retried) {
                    // The next call waits for the next connection.
                }
            }
            if (!changes.tryAcquire(30, TimeUnit.SECONDS)) throw new AssertionError("the watch was lost");
            client.getData("/java", true, null);
            System.out.println(line);
        }
    }
}
