import java.nio.file.Files;
import java.util.List;
import java.util.Map;
import org.openapitools.client.ApiException;
import org.openapitools.client.api.DefaultApi;

/** Calls every route. generated_test.go has the arguments and the expected output. */
public class Routes {
    public static void main(String[] args) throws Exception {
        var api = new DefaultApi(Library.client(args[0]));
        boolean hasProofs = args[1].equals("true");
        show("openapi", api.openapi().get("openapi"));
        show("listApplications", api.listApplications().get(0).getApplication());
        var transfer = Map.of("transfer", Map.of("from", "acme", "to", "globex", "amount", 30));
        show("dryRun", api.call("bank", transfer, null, true, null, null).getWrites().get(0).getKey());
        var paid = api.call("bank", transfer, hasProofs ? "quick" : null, null, "order-7", null);
        show("call", paid.getReply());
        show("repeated", api.call("bank", transfer, null, null, "order-7", null).getRepeated());
        show("null", api.call("invoices", Map.of("accept", List.of()), null, null, null, null).getReply() == null);
        try {
            api.call("bank", Map.of(), null, null, null, null);
        } catch (ApiException refusal) {
            show("refused", refusal.getCode());
        }
        show("query", api.query("bank", Map.of("balance", "acme"), null, null).getReply());
        show("events", Files.readString(api.events("invoices", "0", null, null, false).toPath()).contains("configured"));
        var envelope = api.wrap("bids/", "7", 150, null);
        show("wrap", !envelope.getSealed().isEmpty());
        show("open", ((Map<?, ?>) api.open(envelope, null)).get("$opened"));
        var change = api.history("bank/accounts/acme", null, null, null).getVersions().get(0);
        show("history", paid.getPosition().equals(change.getHeight() + "/" + change.getIndex()));
        show("block", api.block(paid.getHeight(), null, null).getTimestampMs().equals(change.getTimestampMs()));
        if (hasProofs) {
            show("verify", api.verify(paid.getReceipt(), null, null).getOrganization());
            var receipt = api.receipt(change.getHeight(), change.getIndex(), null);
            show("receipt", api.verify(receipt, null, List.of()).getProven());
            show("endorse", api.verify(api.endorse(receipt), "quorum", null).getProven());
            show("proof", api.verify(api.proof("bank/accounts/acme"), null, null).getValue());
        }
    }

    static void show(String step, Object result) {
        System.out.println(step + " " + result);
    }
}
