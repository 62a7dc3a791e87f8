import type { ProxySettings } from '@incus/client/web/proxy.js';
import { ServiceClient } from '@incus/client/web/service-client.js';
import { globalConfigNow } from '@incus/db/repositories/server/server-config.repository.js';
import type { Store } from '@incus/db/store/store.js';
import { VERSION } from './version.js';

export const USER_AGENT = `Incus ${VERSION}`;

/** `core.proxy_*`. For keys that are unset, the web client falls back to the environment. */
export function configuredProxies(store: Store): ProxySettings {
  const config = globalConfigNow(store);
  return {
    http: config.text('core.proxy_http'),
    https: config.text('core.proxy_https'),
    ignoreHosts: config.text('core.proxy_ignore_hosts'),
  };
}

/** The daemon calls every outside service with such a client. @param authority PEM of CAs that replace those of the system. */
export const serviceClient = (store: Store, authority = ''): ServiceClient =>
  new ServiceClient({ authority, userAgent: USER_AGENT, proxies: () => configuredProxies(store) });
