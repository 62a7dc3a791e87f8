import type { Server } from '@incus/api/server/server.js';
import { isSecretServerKey } from '@incus/api/server/server-config-keys.js';

/** Incus 7.0 hides these. It shows addresses that can hold a credential, such as those of proxies and webhooks. */
const HIDDEN_BY_INCUS = /(key|cert|hmac|password|secret|token)$|^(acme\.eab\.kid|acme\.provider\.environment|oidc\.client\.id)$/;

/** For bug reports. */
export function withoutSecrets(server: Server): Server & { readonly api_extensions_count: number } {
  const config = Object.entries(server.config ?? {}).map(([key, value]): [string, string] => [
    key,
    value !== '' && (HIDDEN_BY_INCUS.test(key) || isSecretServerKey(key)) ? 'SENSITIVE' : value,
  ]);
  return {
    ...server,
    config: Object.fromEntries(config),
    api_extensions_count: server.api_extensions.length,
    environment: { ...server.environment, certificate: '' },
  };
}
