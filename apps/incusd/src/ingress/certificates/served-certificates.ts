/** What the proxy needs to know about certificates. */
import { parseDomains } from '@incus/api/ingress/domains.js';
import { hostNameError } from '@incus/api/ingress/route-config.js';
import { hostsBeingOrdered } from '@incus/db/repositories/ingress/acme-orders.repository.js';
import { readServerConfig } from '@incus/db/repositories/server/server-config.repository.js';
import { findAcmeAccount } from '@incus/db/repositories/ingress/acme-account.repository.js';
import type { View } from '@incus/db/store/store.js';
import type { Choice } from './certificate-choice.js';

/** An expiry counts when the leader has marked it, so a member's wrong clock takes no site down. */
export const servingChoice = (caUrl: string, nowMs: number): Choice => ({
  caUrl,
  nowMs,
  mayBeValid: (one) => one.expiresMs <= nowMs && one.unusedSinceMs === null,
});

/** The proxy answers HTTP-01 with `TOKEN.THUMBPRINT` for hosts without a route, and for those of {@link orderedHosts}. */
export const accountThumbprint = (view: View): string | undefined => findAcmeAccount(view)?.thumbprint;

/** `acme.domain` uses the same account. The challenges of other hosts go to their backends. */
export const orderedHosts = (view: View): string[] =>
  [...hostsBeingOrdered(view), ...parseDomains(readServerConfig(view)['acme.domain'])].filter((host) => hostNameError(host) === undefined);
