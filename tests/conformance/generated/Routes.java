import java.nio.file.Files;
import java.util.List;
import java.util.Map;
import org.openapitools.client.ApiException;
import org.openapitools.client.api.DefaultApi;
import org.openapitools.client.model.EntryValue;
import org.openapitools.client.model.Reply;

/** Calls every route. generated_test.go has the arguments and the expected output. */
public class Routes {
    public static void main(String[] args) throws Exception {
        var api = new DefaultApi(Library.client(args[0]));
        boolean hasProofs = args[1].equals("true");
        show("openapi", api.openapi().get("openapi"));
        show("listApplications", api.listApplications().get(0).getApplication());
        var transfer = Map.of("transfer", Map.of("from", "acme", "to", "globex", "amount", 30));
        show("dryRun", call(api, "bank", transfer, null, true, null).getWrites().get(0).getKey());
        var paid = call(api, "bank", transfer, hasProofs ? "quick" : null, null, "order-7");
        show("call", paid.getReply());
        show("repeated", call(api, "bank", transfer, null, null, "order-7").getRepeated());
        show("lookup", api.lookup("bank", "order-7", null, null).getReply());
        show("null", call(api, "invoices", Map.of("accept", List.of()), null, null, null).getReply() == null);
        try {
            call(api, "bank", Map.of(), null, null, null);
        } catch (ApiException refusal) {
            show("refused", refusal.getCode());
        }
        show("query", api.query("bank", Map.of("balance", "acme"), null, null, null, null, null, null, null, null).getReply());
        show("events", Files.readString(api.events("invoices", "0", null, null, false, null, null).toPath()).contains("configured"));
        var envelope = api.wrap("bids/", "7", 150, null);
        show("wrap", !envelope.getSealed().isEmpty());
        show("open", ((Map<?, ?>) api.open(envelope, null)).get("$opened"));
        var change = api.history("bank/accounts/acme", null, null, null).getVersions().get(0);
        show("history", paid.getPosition().equals(change.getHeight() + "/" + change.getIndex()));
        show("block", api.block(paid.getHeight(), null, null).getTimestampMs().equals(change.getTimestampMs()));
        show("keys", api.keys("bank/accounts/acme", null, null, null, null, null).getEntries().get(0).getValue());
        show("changes", api.changes("bank/accounts/acme", null, "block:" + paid.getHeight(), null, null, null, null, null).getChanges().get(0).getChange());
        show("putEntry", api.putEntry("price", new EntryValue().value("410"), null, "*", null, null).getVersion());
        var entry = api.getEntry("price", null, null);
        show("getEntry", entry.getValue());
        show("deleteEntry", api.deleteEntry("price", entry.getEtag(), null, null).getDeleted());
        if (hasProofs) {
            show("verify", api.verify(paid.getReceipt(), null, null).getOrganization());
            var receipt = api.receipt(change.getHeight(), change.getIndex(), null, null, null, null, null, null);
            show("receipt", api.verify(receipt, null, List.of()).getProven());
            show("endorse", api.verify(api.endorse(receipt), "quorum", null).getProven());
            show("proof", api.verify(api.proof("bank/accounts/acme", null, null, null, null), null, null).getValue());
            show("extract", api.extract("bank/accounts/acme", null, "now", null, null, null, null, null, null, null, null, null).length() > 0);
        }
    }

    static Reply call(DefaultApi api, String name, Object body, String receipt, Boolean dryRun, String idempotencyKey) throws ApiException {
        return api.call(name, body, receipt, dryRun, idempotencyKey, null, null, null, null, null, null);
    }

    static void show(String step, Object result) {
        System.out.println(step + " " + result);
    }
}
