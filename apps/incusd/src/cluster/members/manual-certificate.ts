import { invalid } from '@incus/base/fault.js';
import { serverConfigNow } from '@incus/db/repositories/server/server-config.repository.js';
import type { Store } from '@incus/db/store/store.js';

/** The next check of the ACME certificate would undo a replacement by hand. @throws Fault `invalid` */
export function refuseWhileAcmeIsOn(store: Store): void {
  if (/[^\s,]/.test(serverConfigNow(store)['acme.domain'] ?? ''))
    throw invalid('The certificate is managed by ACME. To use your own, first run: incus config unset acme.domain');
}
