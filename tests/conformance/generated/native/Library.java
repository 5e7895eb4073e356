import org.openapitools.client.ApiClient;

/** The JDK's client with Jackson. */
class Library {
    static ApiClient client(String url) {
        ApiClient client = new ApiClient();
        client.updateBaseUri(url);
        return client;
    }
}
