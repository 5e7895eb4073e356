import com.google.gson.ToNumberPolicy;
import org.openapitools.client.ApiClient;
import org.openapitools.client.JSON;

/** The generator's default library, with the line of the manual. */
class Library {
    static ApiClient client(String url) {
        ApiClient client = new ApiClient().setBasePath(url).setReadTimeout(60_000);
        JSON.setGson(JSON.getGson().newBuilder().setObjectToNumberStrategy(ToNumberPolicy.BIG_DECIMAL).serializeNulls().create());
        return client;
    }
}
