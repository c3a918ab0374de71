package weir.compat;

import java.util.List;
import java.util.Map;
import java.util.Set;
import javax.security.auth.callback.Callback;
import javax.security.auth.callback.UnsupportedCallbackException;
import javax.security.auth.login.AppConfigurationEntry;
import org.apache.kafka.common.security.auth.AuthenticateCallbackHandler;
import org.apache.kafka.common.security.oauthbearer.OAuthBearerToken;
import org.apache.kafka.common.security.oauthbearer.OAuthBearerTokenCallback;

/** Hands the client the token that stands as the password in its JAAS text. Clients before 3.1 have nothing that fetches one. */
public final class GivenToken implements AuthenticateCallbackHandler {
    private static final long DAY_MILLIS = 86_400_000;

    private record Token(String value, String principalName, Set<String> scope, Long startTimeMs, long lifetimeMs)
            implements OAuthBearerToken {}

    private Map<String, ?> options;

    /** Is made by the client, by its name. */
    public GivenToken() {}

    @Override
    public void configure(Map<String, ?> configs, String mechanism, List<AppConfigurationEntry> entries) {
        options = entries.get(0).getOptions();
    }

    @Override
    public void handle(Callback[] callbacks) throws UnsupportedCallbackException {
        for (Callback callback : callbacks) {
            if (!(callback instanceof OAuthBearerTokenCallback wanted)) {
                throw new UnsupportedCallbackException(callback);
            }
            long now = System.currentTimeMillis();
            wanted.token(new Token((String) options.get("password"), (String) options.get("username"), Set.of(), now, now + DAY_MILLIS));
        }
    }

    @Override
    public void close() {}
}
